//! Measures the files, memory and disk space of this process, so that a shortage is reported before
//! it causes an outage.

mod disk_probe;
mod memory;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

pub use codis_core::api::{Limited, Usage};
pub use disk_probe::{disk_sickness, probe_disk};
pub use memory::measure as measure_memory;

const MEASURE_EVERY: Duration = Duration::from_secs(2);

static LAST: Mutex<Vec<Usage>> = Mutex::new(Vec::new());

/// Measures in a thread of its own, since a disk may hang. `written` has a file or a directory on
/// each disk that the process writes to.
pub fn watch(written: Vec<PathBuf>) {
    let run = move || {
        loop {
            let disks = written.iter().filter_map(|it| disk(it));
            let fullest = disks.min_by_key(|it| (!it.is_low(), it.free()));
            let all = Vec::from_iter([files(), memory::usage(), fullest].into_iter().flatten());
            *LAST.lock().unwrap_or_else(PoisonError::into_inner) = all;
            thread::sleep(MEASURE_EVERY);
        }
    };
    if let Err(error) = thread::Builder::new().name("usage".to_owned()).spawn(run) {
        tracing::warn!(%error, "a lack of files, memory or disk space will not be reported");
    }
}

/// Returns the last measurement of [`watch`].
pub fn last() -> Vec<Usage> {
    LAST.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Returns the use of the disk that has `path`, or would have it.
pub fn disk(path: &Path) -> Option<Usage> {
    let path = std::path::absolute(path).ok()?;
    let figures = path
        .ancestors()
        .find_map(|it| rustix::fs::statvfs(it).ok())?;
    let bytes = |blocks: u64| blocks.saturating_mul(figures.f_frsize);
    let (free, size) = (bytes(figures.f_bavail), bytes(figures.f_blocks));
    Some(Usage::with_free(Limited::Disk, free, size))
}

/// Returns the present limit of open files.
pub fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

fn files() -> Option<Usage> {
    const OPEN: &str = "/proc/self/fd";
    let limit = files_max();
    // Since Linux 6.2 the size is the number of entries.
    let used = match fs::metadata(OPEN).ok()?.len() {
        0 => match fs::read_dir(OPEN) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => limit,
            entries => entries.ok()?.count() as u64,
        },
        count => count,
    };
    let of = Limited::Files;
    Some(Usage { of, used, limit })
}
