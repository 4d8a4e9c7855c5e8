//! What a process writes into the lock files that it holds, for operators and waiting processes.

use std::process;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The process that holds the lock of the store. Codis 3.2 writes only the first two fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LockOwner {
    pub now: String,
    pub pid: u32,
    /// The boot ID of the host.
    pub boot: String,
    /// The staging directory; empty for a process that only reads.
    #[serde(rename = "desk")]
    pub staging: String,
    /// Uniquely identifies this acquisition of the lock.
    pub entry: String,
}

impl LockOwner {
    /// Describes this process.
    pub(super) fn new(staging: &str, entry: String) -> Self {
        Self {
            now: codis_runtime::host::now_rfc3339(),
            pid: process::id(),
            boot: BOOT.clone(),
            staging: staging.to_owned(),
            entry,
        }
    }

    /// Parses a note that a process of Codis HA wrote on this host. For another host, neither the
    /// state of the process nor its latest writes are visible.
    pub(crate) fn of_this_host(note: &[u8]) -> Option<Self> {
        let owner: Self = serde_json::from_slice(note).ok()?;
        let is_here = !owner.entry.is_empty() && !BOOT.is_empty() && owner.boot == *BOOT;
        is_here.then_some(owner)
    }

    pub(super) fn text(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).unwrap_or_default()
    }
}

/// The boot ID that Linux reports; empty if unavailable.
static BOOT: LazyLock<String> = LazyLock::new(|| {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    id.map(|id| id.trim().to_owned()).unwrap_or_default()
});

/// The process that holds the lock of a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Beat {
    pub now: String,
    pub pid: u32,
    /// Uniquely identifies this acquisition of the lock.
    pub holder: String,
    /// Counts renewals.
    pub beat: u64,
    /// How long the lock outlives the last renewal.
    pub lease_ms: u64,
}

impl Beat {
    pub(super) fn first(holder: String, lease: Duration) -> Self {
        Self {
            now: codis_runtime::host::now_rfc3339(),
            pid: process::id(),
            holder,
            beat: 1,
            lease_ms: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX),
        }
    }

    pub(super) fn next(&self) -> Self {
        Self {
            now: codis_runtime::host::now_rfc3339(),
            beat: self.beat + 1,
            ..self.clone()
        }
    }

    /// Returns `None` for a note in another format, or an incomplete one.
    pub(super) fn parse(note: &[u8]) -> Option<Self> {
        let beat: Self = serde_json::from_slice(note).ok()?;
        (beat.lease_ms > 0).then_some(beat)
    }

    pub(super) fn text(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).unwrap_or_default()
    }
}

/// Formats a note as one line of an error message, with advice if its process is stopped.
pub(crate) fn shown(note: &[u8]) -> String {
    let owner: LockOwner = serde_json::from_slice(note).unwrap_or_default();
    let pid = owner.pid;
    if pid == 0 {
        let text = String::from_utf8_lossy(note);
        let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        return if line.is_empty() {
            "another process".to_owned()
        } else {
            line
        };
    }
    let since = owner.now;
    match is_stopped(pid) {
        true => {
            format!("process {pid} since {since} (on this host it is stopped: kill -CONT {pid})")
        }
        false => format!("process {pid} since {since}"),
    }
}

/// Returns true if Linux reports that a signal has stopped the process.
pub(crate) fn is_stopped(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
    state.is_some_and(|state| state.starts_with(['T', 't']))
}
