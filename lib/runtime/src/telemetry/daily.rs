//! The log file. It has the date in its name, and is reopened on request.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use tracing_appender::rolling::{RollingFileAppender, Rotation};

use super::Error;

static MUST_REOPEN: AtomicBool = AtomicBool::new(false);

/// Makes the next line go to a file of the usual name, in case the open one was moved.
pub(crate) fn reopen() {
    MUST_REOPEN.store(true, Ordering::SeqCst);
    tracing::info!("received SIGHUP, reopening the log");
}

/// `FILE.YYYY-MM-DD`.
pub(super) struct DailyFile {
    path: PathBuf,
    appender: RollingFileAppender,
}

impl DailyFile {
    /// Opens it, and creates its parent directories.
    pub(super) fn open(file: &Path) -> Result<Self, Error> {
        let not_a_file = || Error::NotAFile(file.to_owned());
        let name = file.file_name().ok_or_else(not_a_file)?;
        if file.is_dir() || file.as_os_str().to_string_lossy().ends_with('/') {
            return Err(not_a_file());
        }
        let dir = match file.parent() {
            Some(dir) if !dir.as_os_str().is_empty() => dir,
            _ => Path::new("."),
        };
        let failed = |source| Error::Directory {
            dir: dir.to_owned(),
            source,
        };
        fs::create_dir_all(dir).map_err(failed)?;
        let appender = RollingFileAppender::builder()
            .rotation(Rotation::DAILY)
            .filename_prefix(name.to_string_lossy())
            .build(dir)
            .map_err(|error| failed(io::Error::other(error)))?;
        let path = file.to_owned();
        Ok(Self { path, appender })
    }
}

impl Write for DailyFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if MUST_REOPEN.swap(false, Ordering::SeqCst) {
            match Self::open(&self.path) {
                Ok(reopened) => *self = reopened,
                Err(error) => tracing::error!("cannot reopen the log, using the old file: {error}"),
            }
        }
        self.appender.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.appender.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_file_is_replaced_on_request() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = DailyFile::open(&dir.path().join("log")).unwrap();
        let path = fs::read_dir(&dir).unwrap().next().unwrap().unwrap().path();
        let moved = dir.path().join("moved");
        fs::rename(&path, &moved).unwrap();
        log.write_all(b"old").unwrap();
        reopen();
        log.write_all(b"new").unwrap();
        assert_eq!(
            [moved, path].map(|it| fs::read_to_string(it).unwrap()),
            ["old", "new"]
        );
    }
}
