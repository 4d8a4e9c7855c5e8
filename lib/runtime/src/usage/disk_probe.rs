//! Finds out that a disk is sick before the process needs it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use codis_core::sickness::Sickness;
use rustix::fs::{Mode, OFlags};

const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The pause after a bad result.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
const SLOW_FROM: Duration = Duration::from_secs(1);
const HANGS_FROM: Duration = Duration::from_secs(15);

static PROBES: Mutex<Probes> = Mutex::new(Probes {
    running_since: None,
    last: [None; 3],
});

struct Probes {
    running_since: Option<Instant>,
    last: [Option<Sickness>; 3],
}

fn probes() -> MutexGuard<'static, Probes> {
    PROBES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts a thread that keeps writing and syncing a small file in `dir`.
pub fn probe_disk(dir: PathBuf) {
    let run = move || {
        let mut found = None;
        loop {
            thread::sleep(found.map_or(PROBE_EVERY, |_| REPEAT_AFTER));
            let began = *probes().running_since.insert(Instant::now());
            found = match write(&dir) {
                Ok(()) => (began.elapsed() >= SLOW_FROM).then_some(Sickness::DiskSlow),
                Err(error) => {
                    let sickness = sickness_of(&error, &dir);
                    if sickness.is_some() && sickness != found {
                        tracing::warn!(%error, "cannot write to {}", dir.display());
                    }
                    sickness
                }
            };
            let mut probes = probes();
            (probes.running_since, probes.last) = (None, [probes.last[1], probes.last[2], found]);
        }
    };
    if let Err(error) = thread::Builder::new()
        .name("disk-probe".to_owned())
        .spawn(run)
    {
        tracing::warn!(%error, "a sick disk will not be reported");
    }
}

/// A lack of free bytes or of open files has its own finding.
fn sickness_of(error: &io::Error, dir: &Path) -> Option<Sickness> {
    if error.kind() != ErrorKind::StorageFull {
        return (error.raw_os_error() != Some(libc::EMFILE)).then_some(Sickness::DiskFails);
    }
    if super::disk(dir).is_some_and(super::Usage::is_low) {
        return None;
    }
    // Some file systems have no limit of inodes, and report none.
    match rustix::fs::statvfs(dir) {
        Ok(figures) if figures.f_files > 0 && figures.f_favail == 0 => Some(Sickness::NoInodes),
        _ => Some(Sickness::DiskFails),
    }
}

/// Returns what all recent writes of [`probe_disk`] have shown.
pub fn disk_sickness() -> Option<Sickness> {
    let probes = probes();
    match probes.running_since {
        Some(since) if since.elapsed() >= HANGS_FROM => Some(Sickness::DiskHangs),
        _ => probes.last.into_iter().min()?,
    }
}

fn write(dir: &Path) -> io::Result<()> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let mut file = match rustix::fs::open(dir, flags, Mode::WUSR) {
        Ok(file) => File::from(file),
        // Not every file system has files without a name.
        Err(_) => {
            let path = dir.join(format!(".probe-{}", std::process::id()));
            File::create(&path).and_then(|file| fs::remove_file(path).map(|()| file))?
        }
    };
    file.write_all(b"probe")?;
    file.sync_data()
}
