//! The folder or the bucket that has the backups. Names are relative to it.

mod bucket;
mod folder;
mod retry;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bucket::Bucket;
use codis_core::escape::shell_word;
use codis_runtime::secret::check_address;
use futures_util::FutureExt as _;

use super::catalog::Damaged;

/// The reads that one task has in flight.
pub(crate) const READS_AT_ONCE: usize = 32;
/// How long a command tries to delete what it has left unfinished.
pub(crate) const CLEAN_UP_MAX: Duration = Duration::from_secs(5);
/// Two archives are equal if these bytes are, because they have the checksum of the index.
const HEAD: Range<u64> = 0..1024;
const S3: &str = "s3://";

/// A place for backups. It displays as its absolute name.
pub(crate) struct Target {
    name: String,
    store: Store,
}

enum Store {
    Folder(PathBuf),
    Bucket(Box<Bucket>),
}

/// The contents of one folder.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub folders: BTreeSet<String>,
    /// With their sizes.
    pub files: BTreeMap<String, u64>,
}

/// Returns the name by which the dashboard knows a target.
pub(crate) fn name_of(text: &str) -> anyhow::Result<String> {
    if text.starts_with(S3) {
        check_address("the target", text.split('/').nth(2).unwrap_or_default())?;
        return Ok(text.trim_end_matches('/').to_owned());
    }
    ensure!(
        !text.contains("://") && !text.starts_with("s3:") && !text.is_empty(),
        "the target must be a folder, or s3://BUCKET/PREFIX"
    );
    let path: PathBuf = std::path::absolute(text)?.components().collect();
    Ok(path.to_string_lossy().into_owned())
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Target {
    pub(super) fn open(text: &str) -> anyhow::Result<Self> {
        let name = name_of(text)?;
        let store = match name.strip_prefix(S3) {
            Some(path) => Store::Bucket(
                Bucket::open(path)
                    .with_context(|| format!("open {name}"))?
                    .into(),
            ),
            None => Store::Folder(PathBuf::from(&name)),
        };
        Ok(Self { name, store })
    }

    /// Returns its path, if it is a folder.
    pub(super) fn folder(&self) -> Option<&Path> {
        match &self.store {
            Store::Folder(path) => Some(path),
            Store::Bucket(_) => None,
        }
    }

    /// Creates it, if it is a missing folder. Returns that folder if it may have this process's
    /// temporary files: its owner could replace those of root.
    pub(crate) fn prepare(&self) -> anyhow::Result<Option<&Path>> {
        let Some(path) = self.folder() else {
            return Ok(None);
        };
        let is_foreign = folder::prepare(path).with_context(|| format!("create {self}"))?;
        Ok((!is_foreign).then_some(path))
    }

    /// Lists a folder. One that does not exist is empty.
    pub(super) async fn list(&self, dir: &str) -> anyhow::Result<Listing> {
        let listed = match &self.store {
            Store::Folder(root) => folder::list(&root.join(dir)).map_err(Into::into),
            Store::Bucket(bucket) => bucket.list(dir).boxed_local().await,
        };
        listed.with_context(|| format!("list {self}/{dir}"))
    }

    /// Returns the start of a command for this target.
    pub(super) fn command(&self, verb: &str) -> String {
        format!("codis-admin backup {verb} {}", shell_word(&self.name))
    }

    /// Returns why requests are being retried, if they are.
    pub(crate) fn trouble(&self) -> Option<String> {
        Some(self.bucket()?.retries.trouble.borrow().clone()).filter(|it| !it.is_empty())
    }

    fn bucket(&self) -> Option<&Bucket> {
        match &self.store {
            Store::Folder(_) => None,
            Store::Bucket(bucket) => Some(bucket),
        }
    }

    /// Returns the bytes that a file has within a range, if it exists.
    async fn read_range(&self, name: &str, range: Range<u64>) -> anyhow::Result<Option<Vec<u8>>> {
        let read = match &self.store {
            Store::Folder(root) => {
                let path = root.join(name);
                aside(move || folder::read(&path, range)).await
            }
            Store::Bucket(bucket) => bucket.read(name, range).boxed_local().await,
        };
        read.with_context(|| format!("read {self}/{name}"))
    }

    /// Returns a small file, if it exists.
    pub(super) async fn read(&self, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
        self.read_range(name, 0..u64::MAX).await
    }

    /// Returns a range of a file that must exist.
    pub(crate) async fn require(&self, name: &str, range: Range<u64>) -> anyhow::Result<Vec<u8>> {
        Ok(self
            .read_range(name, range)
            .await?
            .ok_or_else(|| Damaged::missing(self, name))?)
    }

    /// Checks that files can be written and read.
    pub(super) async fn probe(&self) -> anyhow::Result<()> {
        let name = format!(".probe-{:016x}", codis_runtime::identity::random()?);
        self.create(&name, b"probe").await?;
        let read = self.require(&name, 0..u64::MAX).await;
        if let Some(bucket) = self.bucket() {
            bucket.test_conditions(&name).await;
        }
        // A writer needs no right to delete.
        let _ = self.remove(&name).await;
        read.map(drop)
    }

    /// Aborts the uploads that this process has not finished.
    pub(crate) async fn abort_uploads(&self) {
        if let Some(bucket) = self.bucket() {
            bucket.abort_own_uploads().await;
        }
    }

    /// Like [`Self::create`], for a local archive of any size.
    pub(crate) async fn create_from(&self, name: &str, local: &Path) -> anyhow::Result<bool> {
        if std::fs::metadata(local)?.len() <= bucket::PART_BYTES {
            return self.create(name, &std::fs::read(local)?).await;
        }
        if let Store::Folder(root) = &self.store {
            let (file, root, name) = (std::fs::File::open(local)?, root.clone(), name.to_owned());
            let context = format!("write {self}/{name}");
            aside(move || folder::create(file, &root, &name))
                .await
                .context(context)?;
        } else if self.read_range(name, HEAD).await?.is_none() {
            self.put(name, local).await?;
        }
        Ok(self.read_range(name, HEAD).await? == folder::read(local, HEAD)?)
    }

    /// Stores a local file durably.
    pub(super) async fn put(&self, name: &str, local: &Path) -> anyhow::Result<()> {
        let stored = match &self.store {
            Store::Folder(root) => {
                let (local, root, name) = (local.to_owned(), root.clone(), name.to_owned());
                aside(move || folder::put(&local, &root, &name)).await
            }
            Store::Bucket(bucket) => bucket.put(name, local).boxed_local().await,
        };
        stored.with_context(|| format!("write {self}/{name}"))
    }

    /// Stores a small file atomically. Returns false if the name has other contents.
    pub(super) async fn create(&self, name: &str, bytes: &[u8]) -> anyhow::Result<bool> {
        let created = match &self.store {
            Store::Folder(root) => {
                let (bytes, root, name) = (bytes.to_owned(), root.clone(), name.to_owned());
                aside(move || folder::create(&bytes[..], &root, &name)).await
            }
            Store::Bucket(bucket) => bucket.create(name, bytes).boxed_local().await,
        };
        // An earlier attempt may have succeeded without an answer.
        Ok(created.with_context(|| format!("write {self}/{name}"))?
            || self.read(name).await?.is_some_and(|it| it == bytes))
    }

    /// Deletes a file, or a folder with all its contents.
    pub(super) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let removed = match &self.store {
            Store::Folder(root) => {
                let (root, name) = (root.clone(), name.to_owned());
                aside(move || folder::remove(&root, &name)).await
            }
            Store::Bucket(bucket) => bucket.remove(name).boxed_local().await,
        };
        removed.with_context(|| format!("delete {self}/{name}"))
    }
}

/// Runs slow work on another thread, so that the streams are still read.
pub(crate) async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    Ok(tokio::task::spawn_blocking(work).await??)
}
