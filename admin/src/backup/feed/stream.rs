//! Reads the stream of a feed from the best server that can continue it.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_backup::history::{History, Reach};
use codis_runtime::peer::Peer;
use codis_transfer::{Position, ReplicationStream};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Probe, Reader};

/// How often the server is checked, and the connection kept alive.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(200);
/// After the end of a connection, another master is used only after this time. It may have been
/// replaced, and have writes that its successor lacks.
const MASTER_AFTER: Duration = Duration::from_secs(2);
/// The fields of a master that a follower would harm: it would count for
/// `min-replicas-to-write`, or delay a stop.
const SENSITIVE: [&str; 2] = ["min_slaves_good_slaves", "shutdown_in_milliseconds"];

struct Attached {
    stream: ReplicationStream,
    peer: Peer,
    /// It was a replica after the stream began. A promotion would close the stream.
    is_replica: bool,
}

/// No server has the next bytes.
#[derive(Debug, thiserror::Error)]
#[error(
    "its master has restarted, or no longer has the writes since the last ones that were saved"
)]
struct Lost;

impl Probe {
    /// Returns true if a follower at this offset should not stay connected.
    fn is_sensitive(&self, offset: u64) -> bool {
        let is_sensitive = SENSITIVE.iter().any(|it| self.fields.contains_key(*it));
        self.report.is_master && is_sensitive && self.report.at.offset <= offset
    }
}

impl Reader {
    fn history(&self) -> anyhow::Result<History> {
        self.tape()
            .history
            .clone()
            .context("the stream has no start")
    }

    /// Reads the stream until it has a gap. `first` has just made the snapshot.
    pub(super) async fn follow(&self, first: Option<String>) -> anyhow::Result<Infallible> {
        let (mut current, mut lost) = (None, None);
        if let Some(addr) = first {
            // Its backlog may be small, and the dashboard may not know its replication id yet.
            let id = self.history()?.id;
            let attach = async { self.attach(self.probe(&addr).await?, &id).await };
            current = attach.await.ok().flatten();
        }
        loop {
            match self.choose(current.as_ref(), lost.as_ref()).await {
                Ok(better) => current = better.or(current),
                Err(error) if error.is::<Lost>() => return Err(error),
                Err(error) => self.tape().trouble = format!("{error:#}"),
            }
            let Some(attached) = current.take() else {
                sleep(RETRY).await;
                continue;
            };
            self.tape().trouble.clear();
            let addr = attached.peer.addr().to_owned();
            match self.read(attached).await {
                Ok(kept) => current = kept,
                Err(error) => {
                    self.tape().trouble = format!("{error:#}");
                    lost = Some((addr, Instant::now()));
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Connects to a server that is better than the current one, if there is any.
    async fn choose(
        &self,
        current: Option<&Attached>,
        lost: Option<&(String, Instant)>,
    ) -> anyhow::Result<Option<Attached>> {
        if self.lacks_room() {
            self.tape().active_at = Some(Instant::now().into());
            bail!("the spool has reached --spool-max");
        }
        let (sources, mut failures) = (self.sources(), Vec::new());
        let own = current.map(|it| it.peer.addr());
        if sources.replicas.iter().any(|it| Some(&**it) == own) {
            return Ok(None);
        }
        let is_early =
            lost.is_some_and(|(addr, at)| *addr != sources.master && at.elapsed() < MASTER_AFTER);
        let master = Some(&sources.master).filter(|it| !is_early && Some(&***it) != own);
        for addr in sources.replicas.iter().chain(master) {
            let attach = async { self.attach(self.probe(addr).await?, &sources.history).await };
            match attach.await {
                Err(error) if error.is::<Lost>() && *addr != sources.master => {}
                Err(error) if !error.is::<Lost>() => failures.push(format!("{error:#}")),
                outcome => return outcome,
            }
        }
        ensure!(failures.is_empty(), failures.join("; "));
        Ok(None)
    }

    /// Continues the stream at a server, unless that has nothing new and should be left alone.
    async fn attach(&self, probe: Probe, current: &str) -> anyhow::Result<Option<Attached>> {
        let (mut history, addr) = (self.history()?, probe.peer.addr().to_owned());
        let oldest = probe.fields.get("repl_backlog_first_byte_offset");
        let oldest = oldest.and_then(|it| it.parse().ok()).unwrap_or(u64::MAX);
        match history.continues_at(&probe.report, oldest, current) {
            Reach::Never => bail!(Lost),
            Reach::Now => {}
            _ => bail!("{addr} is not in sync with the master"),
        }
        let position = Position {
            id: history.id.clone(),
            offset: history.offset,
        };
        history.adopt(&probe.report);
        if probe.is_sensitive(history.offset) && position.id == history.id {
            return Ok(None);
        }
        let stream = ReplicationStream::resume(&addr, &self.shared.login, position).await?;
        let Probe { peer, report, .. } = Probe::of(probe.peer).await?;
        let is_same = stream.position().id == history.id && report.at.stream == history.id;
        ensure!(is_same, "{addr} has changed its role");
        self.tape().history = Some(history);
        Ok(Some(Attached {
            stream,
            peer,
            is_replica: !report.is_master,
        }))
    }

    /// Reads for some time. Returns the connection unless it should end.
    async fn read(&self, attached: Attached) -> anyhow::Result<Option<Attached>> {
        let Attached {
            mut stream,
            peer,
            is_replica,
        } = attached;
        let until = Instant::now() + CHECK_EVERY;
        loop {
            let appended = stream.take_bytes(|bytes| self.append(bytes));
            appended.with_context(|| format!("write to {}", self.shared.spool.path().display()))?;
            if self.lacks_room() {
                return Ok(None);
            } else if Instant::now() >= until {
                break;
            }
            timeout_at(until, stream.fill()).await.unwrap_or(Ok(()))?;
        }
        match is_replica {
            true => stream.acknowledge().await?,
            false => stream.keep_alive().await?,
        }
        let probe = Probe::of(peer).await?;
        let is_welcome = !probe.is_sensitive(stream.position().offset);
        Ok(is_welcome.then_some(Attached {
            stream,
            peer: probe.peer,
            is_replica,
        }))
    }
}
