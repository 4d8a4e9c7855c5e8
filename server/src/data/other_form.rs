//! Data in the form that the server does not load: a snapshot under `appendonly yes`, or
//! append-only files under `appendonly no`. The server would ignore it, and open without it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, ensure};

use super::{CHECKSUM, CRC, DataFiles, is_manifest, names_in};
use crate::local::{REWRITE_PREFIX, first_writes};
use crate::operator::Operator;

/// Snapshots whose header sorts before this one have no checksum.
const FIRST_CHECKED: &[u8; 9] = b"REDIS0005";

impl DataFiles {
    /// Makes the snapshot the first append-only file, if there is none or only an older empty one.
    /// The server would otherwise start empty, and overwrite the snapshot with its next save.
    ///
    /// # Errors
    /// The snapshot is damaged, or cannot be copied.
    pub(crate) fn adopt_snapshot(&mut self, operator: &Operator) -> anyhow::Result<()> {
        let other = Self::of_form(operator, &self.dir, false)?;
        // A file that is moved here keeps its time of modification, but not that of change.
        let arrived = other.latest(|it| (it.ctime(), it.ctime_nsec()));
        let is_newer = arrived >= self.modified();
        if !self.is_appended || self.has_data() || !other.has_data() || !is_newer {
            return Ok(());
        }
        let snapshot = self.dir.join(&other.files[0]);
        // Every version loads a single append-only file that begins with a snapshot.
        let name = operator.value(&["appendfilename"]);
        let name = PathBuf::from(name.unwrap_or("appendonly.aof"));
        let (file, partial) = (self.dir.join(&name), self.dir.join(".snapshot.partial"));
        let (from, to) = (snapshot.display(), file.display());
        ensure!(
            is_whole(&snapshot).with_context(|| format!("read {from}"))?,
            "{from} is truncated or damaged: replace it, or move it away to start without its data"
        );
        let copy = || {
            let mut copied = File::create(&partial)?;
            io::copy(&mut File::open(&snapshot)?, &mut copied)?;
            copied.sync_all()?;
            let mut empty = self.files.iter();
            empty.try_for_each(|it| fs::remove_file(self.dir.join(it)))?;
            fs::rename(&partial, &file)
        };
        let copied = copy().inspect_err(|_| drop(fs::remove_file(&partial)));
        copied.with_context(|| {
            format!(
                "copy {from} to {to}, since `appendonly yes` loads no snapshot: free some disk \
                 space, or move the snapshot away to start without its data"
            )
        })?;
        tracing::info!("no append-only file has data: {from} is copied to {to} and loaded");
        self.files = vec![name];
        Ok(())
    }

    /// Fails if the server would ignore append-only files that are newer than its snapshot.
    pub(crate) fn check_no_newer_log(&self, operator: &Operator) -> anyhow::Result<()> {
        let log = Self::of_form(operator, &self.dir, true)?;
        ensure!(
            self.is_appended || !log.has_data() || log.modified() <= self.modified(),
            "the latest data in {} is in append-only files, which `appendonly no` does not load: \
             set `appendonly yes` in {}, or move these files away to start without their data",
            self.dir.display(),
            operator.file.display()
        );
        Ok(())
    }

    /// Returns true if the server has crashed before it had written its first append-only file,
    /// as after a full sync. Its files then lack everything since that sync.
    pub(crate) fn are_outdated(&self, operator: &Operator) -> bool {
        let is_newer = |file: &Path| {
            let time = fs::metadata(file)
                .ok()
                .map(|it| (it.mtime(), it.mtime_nsec()));
            time > self.modified()
        };
        // Redis 6.2 has no such file. During any other rewrite, it continues to append.
        let names = names_in(&self.dir).unwrap_or_default().into_iter();
        let mut rewrites = names.filter(|it| it.starts_with(REWRITE_PREFIX));
        let has_one_file = self
            .files
            .iter()
            .all(|it| it.parent() == Some(Path::new("")));
        let is_cut_short = has_one_file
            && is_newer(&self.dir.join(&self.snapshot))
            && rewrites.any(|it| is_newer(&self.dir.join(it)));
        self.is_appended
            && self.has_data()
            && (is_cut_short || is_newer(&first_writes(operator, &self.dir)))
    }

    /// Marks outdated files as current, because the server opens with them as a master.
    pub(crate) fn accept(&self) -> io::Result<()> {
        let touch = |it| File::open(self.dir.join(it))?.set_modified(SystemTime::now());
        self.files.iter().try_for_each(touch)
    }

    fn modified(&self) -> Option<(i64, i64)> {
        self.latest(|it| (it.mtime(), it.mtime_nsec()))
    }

    fn latest(&self, time: impl Fn(fs::Metadata) -> (i64, i64)) -> Option<(i64, i64)> {
        // Redis 8 writes its manifest after the final snapshot.
        let files = self.files.iter().filter(|it| !is_manifest(it));
        let found = files.map(|it| fs::metadata(self.dir.join(it)));
        found.flatten().map(time).max()
    }
}

/// Returns true if a snapshot has its end mark and the right checksum.
fn is_whole(snapshot: &Path) -> io::Result<bool> {
    let file = File::open(snapshot)?;
    let (length, mut header, mut end) = (file.metadata()?.len(), [0; 9], [0; 1 + CHECKSUM]);
    if length < (header.len() + end.len()) as u64 {
        return Ok(false);
    }
    file.read_exact_at(&mut header, 0)?;
    file.read_exact_at(&mut end, length - (1 + CHECKSUM) as u64)?;
    let [mark, stored @ ..] = end;
    let stored = u64::from_le_bytes(stored);
    // A server with `rdbchecksum no` writes 0.
    if header.starts_with(b"REDIS") && header < *FIRST_CHECKED || (mark, stored) == (0xff, 0) {
        return Ok(true);
    }
    let (mut rest, mut digest) = (file.take(length - CHECKSUM as u64), CRC.digest());
    let mut buffer = vec![0; 1 << 20];
    while let count @ 1.. = rest.read(&mut buffer)? {
        digest.update(&buffer[..count]);
    }
    Ok(digest.finalize() == stored)
}
