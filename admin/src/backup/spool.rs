//! A local folder for files on their way to or from a target.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;
use codis_backup::digest::{Digest, Hashing};
use codis_backup::index::Part;
use codis_core::buffers::MIB;
use codis_runtime::usage;
use tempfile::{NamedTempFile, TempDir, TempPath};

use super::target::Target;
use crate::import::files::private_folder;

/// The names of spools, and those of the timer of version 0.3.
const PREFIXES: [&str; 2] = [".incomplete.codis-", ".incomplete.timer-"];
/// The file systems that may be slow: NFS, CIFS, SMB2, FUSE and Ceph.
const REMOTE: [u32; 5] = [0x6969, 0xff53_4d42, 0xfe53_4d42, 0x6573_5546, 0x00c3_6400];

/// The folder is deleted with this value, or by the next command if this process is killed.
pub(crate) struct Spool {
    folder: TempDir,
    _lock: File,
    /// The bytes of streams in it, and their limit.
    used: Arc<AtomicU64>,
    limit: u64,
    /// The free bytes that have not sufficed for the last snapshot.
    too_few: AtomicU64,
}

impl Spool {
    /// Creates one in the directory for temporary files.
    pub(crate) fn temporary(limit: u64) -> anyhow::Result<Self> {
        Self::new(&temporary_dir(), limit)
    }

    /// Creates one for writing to a target. In a local folder, the files then need no copy.
    pub(crate) fn near(target: &Target, limit: u64) -> anyhow::Result<Self> {
        let Some(folder) = target.prepare()? else {
            return Self::temporary(limit);
        };
        match REMOTE.contains(&(rustix::fs::statfs(folder)?.f_type as u32)) {
            true => Self::temporary(limit),
            false => Self::new(folder, limit),
        }
    }

    fn new(parent: &Path, limit: u64) -> anyhow::Result<Self> {
        remove_abandoned(parent);
        loop {
            let folder = private_folder(parent, PREFIXES[0])?;
            // Another command may take it for abandoned until it is locked.
            let lock = File::open(folder.path()).and_then(|it| it.lock().map(|()| it));
            if folder.path().exists() {
                let _lock = lock.with_context(|| format!("lock {}", folder.path().display()))?;
                return Ok(Self {
                    folder,
                    _lock,
                    used: Arc::default(),
                    limit,
                    too_few: AtomicU64::new(0),
                });
            }
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn file(&self) -> io::Result<(File, TempPath)> {
        Ok(NamedTempFile::new_in(self.path())?.into_parts())
    }

    /// Creates its folder again, in case that was deleted with the target.
    pub(crate) fn recreate(&self) -> anyhow::Result<()> {
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.path());
        created.with_context(|| format!("create {}", self.path().display()))
    }

    /// Returns the free bytes of its disk, unless a snapshot is known not to fit.
    pub(crate) fn room(&self) -> anyhow::Result<u64> {
        let free = usage::disk(self.path()).map_or(u64::MAX, |it| it.free());
        let too_few = self.too_few.load(Ordering::Relaxed);
        anyhow::ensure!(
            free > too_few.saturating_add(too_few / 10 + MIB),
            "the disk of {} has no room for a snapshot: free some space there",
            self.path().display()
        );
        Ok(free)
    }

    /// Records the room that a snapshot has exhausted; `None` if it has fitted.
    pub(crate) fn note_snapshot(&self, exhausted: Option<u64>) {
        self.too_few
            .store(exhausted.unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.limit
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.limit / 2
    }

    pub(crate) fn charge(&self) -> Charge {
        Charge(self.used.clone(), 0)
    }
}

/// Returns the directory for temporary files. `/tmp` is often in memory.
pub(crate) fn temporary_dir() -> PathBuf {
    let chosen = std::env::var_os("TMPDIR").filter(|it| !it.is_empty());
    chosen.map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// Deletes the spools of processes that were killed.
pub(crate) fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_spool = PREFIXES
            .iter()
            .any(|it| entry.file_name().to_string_lossy().starts_with(it));
        if is_spool
            && entry.file_type().is_ok_and(|it| it.is_dir())
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            // It may belong to another user.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Counts bytes against the limit of a spool until it is dropped.
pub(crate) struct Charge(Arc<AtomicU64>, u64);

impl Charge {
    pub(crate) fn add(&mut self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        self.1 += bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// A complete file in the spool.
pub(crate) struct Piece {
    pub path: TempPath,
    pub part: Part,
    /// Its size and its checksum, if they were computed while it was written.
    pub digest: Option<Digest>,
    pub charge: Charge,
}

pub(crate) fn digest_of_file(path: &Path) -> io::Result<Digest> {
    let mut hashing = Hashing::new(io::sink());
    io::copy(
        &mut BufReader::with_capacity(1 << 20, File::open(path)?),
        &mut hashing,
    )?;
    Ok(hashing.finish())
}
