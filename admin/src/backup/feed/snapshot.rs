//! Takes the snapshot of a feed.

use std::convert::Infallible;
use std::fs::File;
use std::io::Write as _;

use anyhow::{Context as _, bail, ensure};
use codis_backup::digest::Hashing;
use codis_backup::history::History;
use codis_core::api::Sources;
use codis_core::resp::encode_command;
use codis_transfer::{Download, stream_database};
use futures_util::future::try_join;

use super::{Probe, Reader};

impl Reader {
    /// Receives a snapshot, and meanwhile the stream after it.
    pub(super) async fn record(&self, attempt: usize) -> anyhow::Result<Infallible> {
        let turn = self.shared.forks.acquire().await?;
        let room = self.shared.spool.room()?;
        let (download, probe) = self.fork(attempt).await?;
        let (id, start) = (download.position.id.clone(), download.position.offset);
        self.tape().history = Some(History::new(id, start));
        let addr = probe.peer.addr().to_owned();
        let save = async {
            let _turn = turn;
            self.save(download, &probe, room).await
        };
        let ((), never) = try_join(save, self.follow(Some(addr))).await?;
        Ok(never)
    }

    /// Makes a replica fork, or else the master.
    async fn fork(&self, attempt: usize) -> anyhow::Result<(Download, Probe)> {
        let is_known = |it: &Sources| !it.history.is_empty();
        if !is_known(&self.sources()) {
            let mut groups = self.shared.groups.subscribe();
            let known = groups.wait_for(|all| all.get(&self.group).is_some_and(is_known));
            // The attempt below names the cause.
            let _ = tokio::time::timeout(super::ANSWER_MAX, known).await;
        }
        let Sources {
            history,
            master,
            mut replicas,
            ..
        } = self.sources();
        replicas.push(master);
        let skipped = attempt / 2 % replicas.len();
        replicas.rotate_left(skipped);
        let mut failures = Vec::new();
        for addr in replicas {
            let request = async {
                let probe = self.probe(&addr).await?;
                let report = &probe.report;
                let is_current =
                    report.at.stream == history && (report.is_master || report.is_linked);
                ensure!(is_current, "{addr} is not in sync with the master");
                Ok((Download::request(&addr, &self.shared.login).await?, probe))
            };
            match request.await {
                Err(error) => failures.push(format!("{error:#}")),
                begun => return begun,
            }
        }
        bail!("no server sends a snapshot: {}", failures.join("; "))
    }

    async fn save(&self, download: Download, probe: &Probe, room: u64) -> anyhow::Result<()> {
        let (offset, addr) = (download.position.offset, probe.peer.addr());
        let (mut snapshot, file) = self.piece(offset)?;
        self.tape().receiving = Some((addr.to_owned(), file.try_clone()?));
        let saved = download.save(Hashing::new(file)).await;
        let is_exhausted = saved.is_err() && self.shared.spool.room().is_err();
        self.shared
            .spool
            .note_snapshot(is_exhausted.then_some(room));
        let cannot_save = probe
            .fields
            .get("rdb_last_bgsave_status")
            .is_some_and(|it| it == "err");
        ensure!(
            saved.is_ok() || !cannot_save,
            "{addr} cannot save to its disk: free some space, or set `repl-diskless-sync yes`"
        );
        let spool = self.shared.spool.path().display();
        snapshot.digest = Some(
            saved
                .with_context(|| format!("save a snapshot in {spool}"))?
                .finish(),
        );
        let databases = probe.fields.iter().filter(|it| it.0.starts_with("db"));
        let keys = |line: &str| {
            line.strip_prefix("keys=")?
                .split(',')
                .next()?
                .parse::<u64>()
                .ok()
        };
        snapshot.part.keys = Some(databases.filter_map(|it| keys(it.1)).sum());
        let db = stream_database(File::open(&snapshot.path)?)?;
        ensure!(
            db.is_some() || probe.report.is_master,
            "the snapshot of {addr} names no database"
        );
        let mut pieces = vec![snapshot];
        if let Some(db @ 1..) = db {
            let ((select, mut file), mut command) = (self.piece(offset)?, Vec::new());
            encode_command(&mut command, &["SELECT", &db.to_string()]);
            file.write_all(&command)?;
            pieces.push(select);
        }
        let mut tape = self.tape();
        (tape.complete, tape.has_snapshot) = (pieces, true);
        Ok(())
    }
}
