//! The directory that keeps the data, config and logs of what runs; one run at a time holds it.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use anyhow::Context as _;

/// A lock on a state directory, released when this is dropped or the process exits.
#[derive(Debug)]
pub struct Lock(#[allow(dead_code, reason = "the lock lives as long as the file is open")] File);

/// Locks the state directory, creating it if necessary.
///
/// # Errors
/// It is in use or cannot be written.
pub fn lock(state: &Path) -> Result<Lock, String> {
    let refuse = |what: &str, error: &dyn std::fmt::Display| {
        format!("state directory {}: {what}: {error}", state.display())
    };
    fs::create_dir_all(state).map_err(|e| refuse("cannot be created", &e))?;
    let file = File::create(state.join("lock")).map_err(|e| refuse("cannot be written", &e))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(format!(
            "state directory {} is used by a running cluster",
            state.display()
        )),
        Err(TryLockError::Error(error)) => Err(refuse("cannot be locked", &error)),
    }
}

/// Whether a running cluster holds the state directory.
pub(crate) fn is_in_use(state: &Path) -> bool {
    File::open(state.join("lock"))
        .is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

/// Removes the state directory of an earlier run, for one that starts from nothing. A directory
/// that does not look like one of ours is left alone.
///
/// # Errors
/// It is in use, holds something else, or cannot be removed.
pub fn clear(state: &Path) -> anyhow::Result<()> {
    if !state.exists() {
        return Ok(());
    }
    let mut entries = fs::read_dir(state)?;
    let ours = state.join("lock").is_file();
    if !ours && entries.next().is_some() {
        anyhow::bail!(
            "{} is neither empty nor the state directory of a cluster: not deleted",
            state.display()
        );
    }
    if is_in_use(state) {
        anyhow::bail!(
            "state directory {} is used by a running cluster",
            state.display()
        );
    }
    fs::remove_dir_all(state).with_context(|| format!("empty {}", state.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_directory_serves_one_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock(dir.path()).unwrap();
        let text = lock(dir.path()).unwrap_err();
        assert!(text.ends_with("is used by a running cluster"), "{text}");
        drop(held);
        assert!(lock(dir.path()).is_ok());
    }
}
