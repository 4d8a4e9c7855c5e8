//! A directory as the store, in the layout of Codis 3.2:
//!
//! ```text
//! {root}/data/<path>   one file for each record
//! {root}/temp/         a directory for each process that writes, with records being written
//! {root}/data.lck      flock(LOCK_EX) by any process that reads or writes, Codis 3.2 included
//! {root}/queue.lck     flock(LOCK_EX) by processes of Codis HA that wait for data.lck
//! {root}/takeover.lck  flock(LOCK_EX) by the process that takes the store over from a stalled one
//! {root}/journal       the commit of several records that is being applied
//! {root}/locks/        one file for each lock that a process of Codis HA holds or held
//! ```
//!
//! It differs from Codis 3.2 in three ways. Processes queue for the store, whereas Codis 3.2 fails
//! immediately. A record is on disk before an operation reports success: file synced, renamed into
//! place, directory synced. And a lock ends with its process, or with its lease when the process
//! hangs. A process that stalls while it holds the store loses it after a few seconds, and can
//! change nothing afterwards.
//!
//! All operations block, so they run on other threads: one per store, which locks it for each
//! operation in turn, and others that first sync the values to disk.

mod commit;
mod entry;
mod lease;
mod note;
mod operations;
mod oslock;
mod staging;
mod store_guard;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codis_runtime::usage::{self, Usage};
use tokio::task;

use super::watch::Notifier;
use super::{
    Backend, Coordinator, Ephemeral, Error, Expected, Guard, Lock, LockError, OpenError, SESSION,
    Shared, Takeover, Watch, Write, check_commit, check_value, path,
};
use commit::Request;
use lease::Sightings;
use operations::OperationQueue;
use store_guard::StoreGuard;
use tree::{Look, Tree};

/// The names, flags and help of this backend.
pub(super) const BACKEND: Backend = Backend {
    names: &["filesystem", "fs"],
    value: "ROOT",
    help: "Directory to use as the coordinator",
    user: None,
    has_sessions: false,
    open: |addr, _auth, lease| {
        Box::pin(async move {
            if addr.is_empty() {
                let reason = "the root directory of the store is needed";
                return Err(OpenError::address("filesystem", addr, reason));
            }
            let store = FileSystem::open_with(addr, lease).await?;
            Ok(Arc::new(store) as Shared)
        })
    },
};

/// How long the operation at the head of the queue waits for Codis 3.2 to unlock the store.
pub(crate) const BUSY_WAIT_MAX: Duration = Duration::from_secs(20);
/// How often a watched path is polled.
const WATCH_PERIOD: Duration = Duration::from_millis(500);
/// How long a destructor waits for its turn. It is short because it may block a runtime thread.
const ABANDON_WAIT_MAX: Duration = Duration::from_millis(500);

/// A store in a directory. Clones share it.
#[derive(Clone, Debug)]
pub struct FileSystem {
    operations: Arc<OperationQueue>,
    sightings: Arc<Sightings>,
    lease: Duration,
    root: Arc<Path>,
}

impl FileSystem {
    /// Returns true if the store in `root` has anything at or below `path`, without opening it.
    pub fn has(root: impl AsRef<Path>, path: &str) -> bool {
        Tree::has(root.as_ref(), path)
    }

    /// Opens the store in `root`, creating it if necessary. The locks of a hung process expire
    /// after [`SESSION`].
    ///
    /// # Errors
    /// The directories cannot be created, or the commit of a dead process cannot be completed.
    pub async fn open(root: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(root, SESSION).await
    }

    /// Like [`FileSystem::open`], but the locks of a hung process expire after `lease`.
    ///
    /// # Errors
    /// As [`FileSystem::open`].
    pub async fn open_with(root: impl AsRef<Path>, lease: Duration) -> Result<Self, Error> {
        let root = root.as_ref().to_owned();
        let shared = Arc::from(root.as_path());
        let start = move || {
            let tree = Tree::open(&root, lease)?;
            OperationQueue::start(tree).map_err(io_error("start a thread for", &root))
        };
        Ok(Self {
            operations: Arc::new(blocking(start).await?),
            sightings: Arc::default(),
            lease,
            root: shared,
        })
    }

    /// Runs `operation` with the store locked.
    async fn run_locked<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&StoreGuard<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.operations.run(operation).await
    }

    /// Runs `read` with the store locked, and checks afterwards that it saw a consistent snapshot.
    async fn read_locked<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Tree) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.run_locked(move |locked| {
            let seen = read(locked)?;
            locked.check()?;
            Ok(seen)
        })
        .await
    }

    async fn change(
        &self,
        operation: &'static str,
        writes: &[Write<'_>],
        guards: &[Guard<'_>],
    ) -> Result<(), Error> {
        check_commit(writes, guards)?;
        let request = Request::of(operation, writes, guards);
        let tree = self.operations.tree().clone();
        let commit = blocking(move || request.stage(&tree)).await?;
        self.run_locked(move |locked| commit.run(locked)).await
    }

    async fn change_one(
        &self,
        operation: &'static str,
        path: &str,
        expected: Expected<'_>,
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        let write = Write {
            path,
            expected,
            value,
        };
        self.change(operation, &[write], &[]).await
    }
}

#[async_trait]
impl Coordinator for FileSystem {
    async fn usage(&self) -> Option<Usage> {
        let root = self.root.clone();
        blocking(move || Ok(usage::disk(&root))).await.ok()?
    }

    async fn create(&self, path: &str, value: &[u8]) -> Result<(), Error> {
        self.change_one("create", path, Expected::Missing, Some(value))
            .await
    }

    async fn update(&self, path: &str, value: &[u8]) -> Result<(), Error> {
        self.change_one("update", path, Expected::Anything, Some(value))
            .await
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.change_one("delete", path, Expected::Anything, None)
            .await
    }

    async fn read(&self, path: &str) -> Result<Option<Vec<u8>>, Error> {
        path::check(path)?;
        let path = path.to_owned();
        self.read_locked(move |tree| tree.read(&path)).await
    }

    async fn list(&self, path: &str) -> Result<Vec<String>, Error> {
        path::check(path)?;
        let path = path.to_owned();
        self.read_locked(move |tree| tree.list(&path)).await
    }

    async fn read_dir(&self, path: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
        path::check(path)?;
        let path = path.to_owned();
        self.read_locked(move |tree| tree.read_dir(&path)).await
    }

    async fn commit(&self, writes: &[Write<'_>], guards: &[Guard<'_>]) -> Result<(), Error> {
        self.change("commit", writes, guards).await
    }

    async fn lock(&self, path: &str, value: &[u8], takeover: Takeover) -> Result<Lock, LockError> {
        path::check(path)?;
        check_value(path, value)?;
        let (name, value) = (path.to_owned(), value.to_vec());
        let store = self.clone();
        self.prepare(path).await?;
        let taken = self
            .run_locked(move |locked| Ok(lease::take(store, locked, name, value, takeover)))
            .await?;
        Ok(Lock::new(path, taken?.keep()))
    }

    /// Unsupported: nothing would delete the record of a killed process.
    async fn create_ephemeral(
        &self,
        path: &str,
        _value: &[u8],
        _replacing: Option<&[u8]>,
    ) -> Result<Ephemeral, Error> {
        path::check(path)?;
        Err(Error::Unsupported {
            operation: "create ephemeral",
            path: path.to_owned(),
        })
    }

    async fn watch(&self, path: &str) -> Result<Watch, Error> {
        path::check(path)?;
        let (store, path) = (self.clone(), path.to_owned());
        let seen = store.look(&path).await?;
        Ok(Watch::spawn(|notifier| store.compare(path, seen, notifier)))
    }
}

impl FileSystem {
    /// Creates the staging directory and reads the holder of the lock at `path`. This comes before
    /// locking the store, which may take a while.
    async fn prepare(&self, path: &str) -> Result<(), Error> {
        let (store, path) = (self.clone(), path.to_owned());
        blocking(move || {
            let tree = store.operations.tree();
            tree.staging.prepare()?;
            store.sightings.look(tree, &path);
            Ok(())
        })
        .await
    }

    /// Returns the current state of a path, without locking the store.
    async fn look(&self, path: &str) -> Result<Look, Error> {
        let (tree, path) = (self.operations.tree().clone(), path.to_owned());
        blocking(move || {
            let looked = tree.look(&path);
            looked.map_err(io_error("look up", Path::new(&path)))
        })
        .await
    }

    /// Polls the path and signals each change. A failed read is retried at the next poll.
    async fn compare(self, path: String, mut seen: Look, notifier: Notifier) {
        loop {
            tokio::time::sleep(WATCH_PERIOD).await;
            if let Ok(now) = self.look(&path).await
                && now != seen
            {
                seen = now;
                notifier.notify();
            }
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(failed) => Err(Error::Io {
            operation: "run",
            file: PathBuf::new(),
            source: std::io::Error::other(failed),
        }),
    }
}

/// The error for a store whose thread has ended, which happens only when the process exits.
fn gone() -> Error {
    Error::Io {
        operation: "enter",
        file: PathBuf::new(),
        source: std::io::Error::other("the store's thread has exited"),
    }
}

fn io_error<'a>(
    operation: &'static str,
    file: &'a Path,
) -> impl FnOnce(std::io::Error) -> Error + 'a {
    move |source| Error::Io {
        operation,
        file: file.to_owned(),
        source,
    }
}

/// Makes renames, creations and deletions in `dir` survive a power failure.
fn sync_dir(dir: &Path) -> Result<(), Error> {
    fs::File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(io_error("sync", dir))
}
