//! Process setup: the limit of open files, and daemonizing.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, setsid};

/// Descriptors reserved for links, files and scripts.
const DESCRIPTORS_RESERVED: usize = 512;

/// The environment variable that marks the daemonized child.
const DETACHED: &str = "CODIS_SENTINEL_DETACHED";

/// Raises the limit of open files if possible. Returns how many clients fit, at most `wanted`.
pub(super) fn room_for(wanted: usize) -> usize {
    let needed = (wanted + DESCRIPTORS_RESERVED) as u64;
    let limit = getrlimit(Resource::Nofile);
    let mut current = limit.current.unwrap_or(u64::MAX);
    if current < needed {
        let raised = limit.maximum.map_or(needed, |maximum| maximum.min(needed));
        let request = Rlimit {
            current: Some(raised),
            maximum: limit.maximum,
        };
        if setrlimit(Resource::Nofile, request).is_ok() {
            current = raised;
        }
    }
    let room = usize::try_from(current).unwrap_or(usize::MAX);
    wanted.min(room.saturating_sub(DESCRIPTORS_RESERVED).max(1))
}

/// Returns true in the daemonized child, and starts a new session there.
pub(super) fn is_detached() -> bool {
    let detached = std::env::var_os(DETACHED).is_some();
    if detached {
        // This fails only if the process is already a group leader, which is harmless.
        let _ = setsid();
    }
    detached
}

/// Starts this program again in the background, in its original working directory.
pub(super) fn detach(words: &[String], place: &Path) -> io::Result<()> {
    Command::new(std::env::current_exe()?)
        .args(words)
        .current_dir(place)
        .env(DETACHED, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_room_for_a_few_clients_at_least() {
        assert_eq!(room_for(3), 3);
        assert!(room_for(1 << 40) >= 1);
    }
}
