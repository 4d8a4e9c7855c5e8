//! Keeps a state directory to one server, because its `redis.conf` holds one role, and likewise
//! the files that a server loads.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use crate::operator::Operator;
use crate::state::{State, create_dir};

/// The locked file. A sentinel locks its state directory itself, and may share it with a server.
const LOCK: &str = ".codis-server.lock";
/// How long the lock may outlive a server that has exited.
const RELEASE_MAX: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(10);
const ADVICE: &str = "give each server its own directory with --state-dir";

/// Locks the state directory until the returned file is closed.
pub(crate) fn lock(dir: &Path) -> anyhow::Result<File> {
    create_dir(dir)?;
    let held = format!("a running server keeps its role in {}", dir.display());
    acquire(&dir.join(LOCK), &held, ADVICE)
}

/// Locks the name of the files that the server will load at its next start, if it writes any. Two
/// servers would overwrite the data of each other there.
pub(crate) fn lock_data(
    operator: &Operator,
    state_dir: &Path,
    is_appending: bool,
) -> anyhow::Result<Option<File>> {
    let dir = state_dir.join(operator.dir().map_or(Path::new(""), |(own, _)| own));
    let value = |name, default| operator.value(&[name]).unwrap_or(default);
    let (name, setting) = if is_appending {
        let parts = value("appenddirname", "appendonlydir");
        let name = value("appendfilename", "appendonly.aof");
        (format!("{parts}/{name}"), "appendfilename")
    } else {
        (operator.snapshot_name().to_owned(), "dbfilename")
    };
    // The server itself reports a missing directory.
    if !dir.is_dir() || (!is_appending && !operator.saves()) {
        return Ok(None);
    }
    let held = format!("a running server writes {}", dir.join(&name).display());
    let advice = format!("give each server its own dir or {setting}");
    let path = dir.join(format!(".codis-server.{}.lock", name.replace('/', ".")));
    acquire(&path, &held, &advice).map(Some)
}

/// Locks a file. `held` and `advice` make the error if another server has it.
fn acquire(path: &Path, held: &str, advice: &str) -> anyhow::Result<File> {
    // Another user may have created the file.
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => File::create(path),
        opened => opened,
    };
    let file = file.with_context(|| {
        let path = path.display();
        format!("open {path}: its directory needs free space and the server's user as owner")
    })?;
    let deadline = Instant::now() + RELEASE_MAX;
    // Any other error comes from a file system without locks, where only `check` protects.
    while let Err(TryLockError::WouldBlock) = file.try_lock() {
        ensure!(
            Instant::now() < deadline,
            "{held}: stop that server, or {advice}"
        );
        thread::sleep(POLL);
    }
    Ok(file)
}

/// Fails if the state is that of another server: one with another address, and with another
/// settings file or snapshot. A server may change its address, or both of the others.
pub(crate) fn check(state: &State, operator: &Operator) -> anyhow::Result<()> {
    let Some(last) = state.last_settings() else {
        return Ok(());
    };
    let is_other_file = (last.file.canonicalize().ok())
        .is_some_and(|file| Some(file) != operator.file.canonicalize().ok());
    if let Ok(address) = last.endpoint()
        && address != operator.endpoint()?
        && (is_other_file || last.snapshot_name() != operator.snapshot_name())
    {
        bail!(
            "{} has the role of another server ({address}; settings in {}): {ADVICE}, or remove \
             that file if this server replaces the other",
            state.file().display(),
            last.file.display()
        );
    }
    Ok(())
}
