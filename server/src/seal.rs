//! Seals the files of a server that stops (`docs/design/0041-a-restart-of-everything.md`).

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_core::applies::Abilities;
use codis_core::identity::{INFO_FIELD, Seal};
use codis_runtime::peer::{Fields, Peer};
use redis::Value;

use crate::data::DataFiles;

/// The name of the file in the state directory.
const FILE: &str = "seal";
/// About 30 years, so that no step of the clock ends the pause.
const PAUSE_MILLIS: &str = "1000000000000";
/// Redis postpones a write to its file for up to 2 s.
const FLUSH_MAX: Duration = Duration::from_millis(2500);
/// The bytes at the end of each file that a seal covers.
const CHECKED: u64 = 4096;
/// Each one lengthens the server's path.
const SEALS_MAX: usize = 4;

/// The file with the seals of one server.
#[derive(Clone, Debug)]
pub(crate) struct SealFile(PathBuf);

impl SealFile {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self(state_dir.join(FILE))
    }

    /// Returns the seals, if they describe these files.
    pub(crate) fn read(&self, files: &DataFiles) -> Vec<Seal> {
        let read = || {
            let text = fs::read_to_string(&self.0).ok()?;
            let (seals, described) = text.split_once('\n')?;
            (described == describe(&files.parts().ok()?).ok()?.1).then(|| Seal::all_in(seals))
        };
        read().unwrap_or_default()
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Removes the seals. They would pass for an old disk's once the sentinels name a later run.
    pub(crate) fn remove(&self) -> io::Result<()> {
        fs::remove_file(&self.0)?;
        sync_parent(&self.0)
    }

    /// Syncs and seals the files of a server whose report from [`pause`] is `info`.
    pub(crate) fn write(&self, files: &DataFiles, info: &Fields) -> anyhow::Result<()> {
        let seals = seals(info)?;
        let bytes = |name| info.get(name).and_then(|it| it.parse::<u64>().ok());
        let buffered = bytes("aof_buffer_length").context("it has no append-only file")?;
        let (parts, deadline) = (files.parts()?, Instant::now() + FLUSH_MAX);
        let mut expected = bytes("aof_current_size").unwrap_or(0) + buffered;
        if let (Some(0), [base, _, ..]) = (bytes("aof_base_size"), &parts[..]) {
            // A new server does not count its first base, which has no keys.
            expected += base.metadata()?.len();
        }
        while buffered > 0 && describe(&parts)?.0 < expected && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        let (size, described) = describe(&parts)?;
        ensure!(
            size == expected,
            "its files have {size} bytes, and it has written {expected}"
        );
        for part in &parts {
            let synced = File::open(part)
                .and_then(|it| it.sync_all())
                .and_then(|()| sync_parent(part));
            synced.with_context(|| format!("sync {}", part.display()))?;
        }
        self.store(&seals, &described)
    }

    /// Makes the `seals` of files describe them again, after they were repaired.
    pub(crate) fn renew(&self, files: &DataFiles, seals: &[Seal]) -> anyhow::Result<()> {
        self.store(seals, &describe(&files.parts()?)?.1)
    }

    fn store(&self, seals: &[Seal], described: &str) -> anyhow::Result<()> {
        let seals = Vec::from_iter(seals.iter().map(Seal::to_string)).join("/");
        let store = || {
            let mut file = File::create(&self.0)?;
            file.write_all(format!("{seals}\n{described}").as_bytes())?;
            file.sync_all().and_then(|()| sync_parent(&self.0))
        };
        store().with_context(|| format!("write {}", self.0.display()))
    }
}

fn sync_parent(file: &Path) -> io::Result<()> {
    File::open(file.with_file_name("."))?.sync_all()
}

/// Returns the size of the files, and a text that changes with their content.
fn describe(parts: &[PathBuf]) -> io::Result<(u64, String)> {
    let (mut total, mut text) = (0, String::new());
    for part in parts {
        let file = File::open(part)?;
        let size = file.metadata()?.len();
        let mut end = vec![0; size.min(CHECKED) as usize];
        file.read_exact_at(&mut end, size.saturating_sub(CHECKED))?;
        let name = part.file_name().unwrap_or_default().display();
        text += &format!("{name} {size} {:08x}\n", crc32fast::hash(&end));
        total += size;
    }
    Ok((total, text + "end\n"))
}

/// Makes the server run no further command, so that only a signal can stop it. Returns its last
/// `INFO`, or `None` if it refuses the pause.
pub(crate) async fn pause(server: &mut Peer) -> anyhow::Result<Option<Fields>> {
    // No transaction, because a full server refuses that. The settings are optional.
    let mut commands = redis::pipe();
    commands.cmd("CONFIG").arg(&["SET", "save", ""]);
    commands
        .cmd("CONFIG")
        .arg(&["SET", "auto-aof-rewrite-percentage", "0"]);
    commands
        .cmd("CLIENT")
        .arg(&["PAUSE", PAUSE_MILLIS, "WRITE"]);
    commands.cmd("INFO");
    commands.cmd("CLIENT").arg(&["PAUSE", PAUSE_MILLIS, "ALL"]);
    let [.., Value::Okay, info, Value::Okay] = &server.call_all(&commands).await?[..] else {
        return Ok(None);
    };
    let text: String = redis::from_redis_value_ref(info)?;
    let fields = text.lines().filter_map(|it| it.split_once(':'));
    Ok(Some(
        fields
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    ))
}

/// Returns the runs whose data a server has, oldest first.
fn seals(info: &Fields) -> anyhow::Result<Vec<Seal>> {
    let field = |name: &str| info.get(name).map(String::as_str);
    let is = |name, value| field(name) == Some(value);
    let [run_id, history, before] =
        ["run_id", "master_replid", "master_replid2"].map(|it| field(it).unwrap_or_default());
    let is_pristine = Seal::is_pristine(field);
    let mut seals = Seal::all_in(
        field(INFO_FIELD)
            .filter(|_| is_pristine)
            .unwrap_or_default(),
    );
    if Abilities::read(field).skipped > 0 {
        bail!("it has skipped a command");
    } else if field("master_failover_state").is_some_and(|it| it != "no-failover") {
        // In Redis 6.2, its end would end the pause.
        bail!("it is in a hand-over");
    } else if !is("aof_last_write_status", "ok") {
        bail!("it has failed to write its file");
    } else if is("role", "master") || is("repl_backlog_active", "1") {
        // A replica has no backlog before its first sync, and after a sync has dropped its data.
        seals.extend(Seal::new(run_id, history, before));
    }
    ensure!(!seals.is_empty(), "it has not completed a sync");
    Ok(seals.split_off(seals.len().saturating_sub(SEALS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed_runs(fields: &str) -> String {
        let common = "run_id:new master_replid:h master_replid2:000 aof_last_write_status:ok \
                      config_file:/sealed-old-g-0/../redis.conf role:slave";
        let all = common
            .split(' ')
            .chain(fields.split(' '))
            .filter_map(|it| it.split_once(':'));
        let seals = seals(
            &all.map(|(name, value)| (name.into(), value.into()))
                .collect(),
        );
        Vec::from_iter(seals.into_iter().flatten().map(|it| it.run_id)).join(" ")
    }

    #[test]
    fn a_run_is_sealed_if_it_is_intact_and_keeps_earlier_seals_until_it_syncs() {
        let parked = "master_host:127.0.0.1 master_port:1 master_link_down_since_seconds:-1";
        for (fields, runs) in [
            ("role:master", "old new"),
            ("role:master master_replid2:a", "new"),
            ("repl_backlog_active:1", "new"),
            (parked, "old"),
            ("role:master total_net_repl_input_bytes:9", "new"),
            ("role:master master_failover_state:waiting-for-sync", ""),
            ("repl_backlog_active:0", ""),
            ("repl_backlog_active:1 unexpected_error_replies:1", ""),
            ("role:master aof_last_write_status:err", ""),
        ] {
            assert_eq!(sealed_runs(fields), runs, "{fields}");
        }
    }
}
