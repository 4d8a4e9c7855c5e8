//! Stores the last checkpoint of each master (`docs/design/0065-checkpoints.md`).
//!
//! They have a file of their own, because they change constantly and no vote may wait for them.
//! Each stays true however old it is, so a missing line only removes evidence.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use codis_runtime::file;
use codis_sentinel_proto::Machine;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use crate::log::Log;
use crate::state::Store;

/// The shortest time between two writes.
const WRITE_EVERY: Duration = Duration::from_secs(5);

/// The file with the checkpoints.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    path: PathBuf,
    written: String,
    next_at: Instant,
    /// The last write, which returns true if it has failed.
    write: Option<JoinHandle<bool>>,
    has_failed: bool,
    log: Log,
}

impl Checkpoints {
    /// Reads the file, if it exists, and passes its checkpoints to the machine.
    pub(crate) fn restore(store: &Store, machine: &mut Machine, log: &Log) -> Self {
        let path = store.beside("sentinel-checkpoints", "checkpoints");
        let written = fs::read_to_string(&path).unwrap_or_default();
        for (announced, name) in written.lines().filter_map(|it| it.split_once(' ')) {
            if let Ok(announced) = announced.parse() {
                machine.restore_checkpoint(name, announced);
            }
        }
        Self {
            path,
            written,
            next_at: Instant::now(),
            write: None,
            has_failed: false,
            log: log.clone(),
        }
    }

    /// Starts a write, if one is due and the machine has other checkpoints.
    pub(crate) async fn save(&mut self, machine: &Machine) {
        let is_writing = self.write.as_ref().is_some_and(|it| !it.is_finished());
        if is_writing || Instant::now() < self.next_at {
            return;
        }
        self.next_at = Instant::now() + WRITE_EVERY;
        if let Some(write) = self.write.take() {
            self.has_failed = write.await.unwrap_or(true);
        }
        let lines = machine.checkpoints();
        let text = String::from_iter(lines.map(|(name, it)| format!("{it} {name}\n")));
        if text == self.written && !self.has_failed {
            return;
        }
        self.written.clone_from(&text);
        let (path, log, is_reported) = (self.path.clone(), self.log.clone(), self.has_failed);
        self.write = Some(spawn_blocking(move || {
            let written = file::replace(&path, text.as_bytes(), file::SHARED, |_| Ok(()));
            if let (Err(error), false) = (&written, is_reported) {
                log.warning(&format!("Cannot write {}: {error}", path.display()));
            }
            written.is_err()
        }));
    }
}
