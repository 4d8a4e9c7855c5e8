//! Keeps a server that syncs each write from running out of disk space, where it would exit
//! (`docs/design/0061-torn-files-and-full-disks.md`).
//!
//! The *reserve* is allocated behind the end of the append-only file, so no rewrite and no other
//! process can take it. When little else is left, the server is made to refuse writes. Expiries,
//! and the writes in flight, then still fit. [`room`] decides.

mod room;

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use codis_core::sickness::REFUSING_REPLICAS;
use codis_runtime::peer::Peer;
use codis_runtime::usage;
use redis::cmd;
use rustix::fs::{FallocateFlags, fallocate};
use tokio::time::sleep;

use self::room::Room;
use crate::data::DataFiles;
use crate::local::Local;

/// The setting that refuses writes, but no read and no `PUBLISH`.
const SETTING: &str = "min-replicas-to-write";
/// With 0, that setting has no effect.
const LAG_SETTING: &str = "min-replicas-max-lag";
/// How often a refusal is checked, because an operator or the dashboard may change the setting.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A server that starts on a full disk uses up its reserve until the next connection succeeds.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// How often a server that does not sync each write is checked for a change of that.
const IDLE_PAUSE: Duration = Duration::from_secs(10);
/// More than a start writes.
const START_BYTES: u64 = 256 * 1024;

/// A running server.
pub(crate) struct Guard<'a> {
    pub(crate) pid: u32,
    /// The directory of its data.
    pub(crate) dir: &'a Path,
    pub(crate) syncs_each_write: &'a dyn Fn() -> bool,
    /// Finds its append-only files.
    pub(crate) files: &'a dyn Fn() -> Option<DataFiles>,
    /// Returns the server with its present passwords.
    pub(crate) local: &'a dyn Fn() -> anyhow::Result<Local>,
    /// Set while it should refuse writes.
    pub(crate) is_full: &'a AtomicBool,
}

impl Guard<'_> {
    /// Runs until the server exits.
    pub(crate) async fn run(&self) -> anyhow::Result<()> {
        while !(self.syncs_each_write)() {
            sleep(IDLE_PAUSE).await;
        }
        let (mut reserve, mut refusal) = (None::<Reserve>, Refusal::default());
        loop {
            // Closing a deleted file can take long, so the new reserve comes first.
            let replaced = self.follow(&mut reserve);
            let allocation = self.room(reserve.as_ref()).and_then(Room::allocation);
            if let Some((reserve, bytes)) = reserve.as_mut().zip(allocation) {
                reserve.extend(bytes);
            }
            // Only the allocation finds the blocks that the previous run has left.
            let Some(room) = self.room(reserve.as_ref()) else {
                sleep(CHECK_EVERY).await;
                continue;
            };
            let was_full = self.is_full.load(Ordering::Relaxed);
            let is_full = room.is_full(was_full);
            self.is_full.store(is_full, Ordering::Relaxed);
            if is_full != was_full || refusal.check_at.is_some_and(|it| it <= Instant::now()) {
                refusal.apply(self, is_full).await;
            }
            drop(replaced);
            sleep(room.pause()).await;
        }
    }

    fn room(&self, reserve: Option<&Reserve>) -> Option<Room> {
        usage::disk(self.dir).map(|disk| Room {
            size: disk.limit,
            free: disk.free(),
            held: reserve.map_or(0, Reserve::held),
        })
    }

    /// Moves the reserve to the file that the server appends to. Returns the previous one.
    fn follow(&self, reserve: &mut Option<Reserve>) -> Option<Reserve> {
        let path = (self.files)()?.appended_parts().ok()?.pop()?;
        let inode = path.metadata().ok()?.ino();
        if reserve.as_ref().is_some_and(|it| it.inode == inode) {
            return None;
        }
        let replaced = reserve.replace(Reserve::open(&path).ok()?)?;
        if let Err(error) = replaced.release() {
            tracing::warn!("an earlier append-only file keeps its reserve: {error}");
        }
        Some(replaced)
    }
}

/// Frees the reserve of the previous run if the disk has no room for the files of a start.
pub(crate) fn release_if_needed(dir: &Path, files: &DataFiles) {
    if usage::disk(dir).is_some_and(|it| it.free() < START_BYTES)
        && let Some(path) = files.appended_parts().ok().and_then(|mut it| it.pop())
        && let Err(error) = Reserve::open(&path).and_then(|it| it.release())
    {
        tracing::warn!("cannot free the reserve of {}: {error}", path.display());
    }
}

/// The blocks behind the end of an append-only file.
struct Reserve {
    file: File,
    inode: u64,
    /// The offset up to which they are allocated.
    end: u64,
}

impl Reserve {
    fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().write(true).open(path)?;
        let (inode, end) = (file.metadata()?.ino(), 0);
        Ok(Self { file, inode, end })
    }

    fn held(&self) -> u64 {
        let len = self.file.metadata().map_or(self.end, |it| it.len());
        self.end.saturating_sub(len)
    }

    /// Allocates `bytes` behind the end. Where that fails, the free space alone is the reserve.
    fn extend(&mut self, bytes: u64) {
        let allocate = |len| {
            fallocate(&self.file, FallocateFlags::KEEP_SIZE, len, bytes)?;
            Ok(len + bytes)
        };
        self.end = self.keeping_time(allocate).unwrap_or(self.end);
    }

    /// Frees the blocks. A concurrent write would be lost, so the server must have left the file.
    fn release(&self) -> io::Result<()> {
        match self.file.metadata()?.nlink() > 0 {
            true => self.keeping_time(|len| self.file.set_len(len)),
            false => Ok(()),
        }
    }

    /// Calls `change` with the size of the file. That must not look like a write, because the time
    /// of the last write shows the sentinels how recent the data is.
    fn keeping_time<T>(&self, change: impl FnOnce(u64) -> io::Result<T>) -> io::Result<T> {
        let before = self.file.metadata()?;
        let outcome = change(before.len());
        if self.file.metadata()?.modified()? == before.modified()? {
            return outcome;
        }
        self.file.set_modified(before.modified()?)?;
        if self.file.metadata()?.len() != before.len() {
            self.file.set_modified(SystemTime::now())?;
        }
        outcome
    }
}

/// The refusal of writes at the server.
#[derive(Default)]
struct Refusal {
    /// `None` while the server is known to accept writes.
    check_at: Option<Instant>,
    has_failed: bool,
}

impl Refusal {
    async fn apply(&mut self, guard: &Guard<'_>, is_full: bool) {
        let connect = async { anyhow::Ok((guard.local)()?.connect(Some(guard.pid)).await?.0) };
        let (outcome, pause) = match connect.await {
            Ok(peer) => (Self::set(peer, is_full).await, CHECK_EVERY),
            Err(error) => (Err(error), CONNECT_PAUSE),
        };
        let dir = guard.dir.display();
        match &outcome {
            Ok(false) => {}
            Ok(true) if is_full => tracing::error!(
                "the disk of {dir} has only its reserve left, so the server refuses writes with \
                 NOREPLICAS: free some space"
            ),
            Ok(true) => tracing::info!("the disk of {dir} has room, so the server accepts writes"),
            Err(_) if self.has_failed => {}
            Err(error) => tracing::error!(
                "cannot change {SETTING}, which keeps the server from exiting on the nearly full \
                 disk of {dir}: {error:#}"
            ),
        }
        self.has_failed = outcome.is_err();
        self.check_at = (is_full || self.has_failed).then(|| Instant::now() + pause);
    }

    /// Returns true if it has changed the setting. That keeps the previous value as a summand.
    async fn set(mut peer: Peer, is_full: bool) -> anyhow::Result<bool> {
        let present = setting(&mut peer, SETTING).await?;
        let own = present.checked_sub(REFUSING_REPLICAS).unwrap_or(present);
        let wanted = own + if is_full { REFUSING_REPLICAS } else { 0 };
        if wanted != present {
            peer.call::<()>(cmd("CONFIG").arg("SET").arg(SETTING).arg(wanted))
                .await?;
        }
        let has_effect = !is_full || setting(&mut peer, LAG_SETTING).await? > 0;
        ensure!(has_effect, "it has no effect with `{LAG_SETTING} 0`");
        Ok(wanted != present)
    }
}

async fn setting(server: &mut Peer, name: &str) -> anyhow::Result<u32> {
    let pair: Vec<String> = server.call(cmd("CONFIG").arg("GET").arg(name)).await?;
    let value = pair.get(1).and_then(|it| it.parse().ok());
    value.with_context(|| format!("the server has no {name}"))
}
