//! The folder or the bucket that has the backups. Names are relative to it.

mod bucket;
mod folder;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use bucket::Bucket;
use codis_runtime::secret::check_address;

const S3: &str = "s3://";

/// A place for backups. It displays as its absolute name.
pub struct Target {
    name: String,
    store: Store,
}

enum Store {
    Folder(PathBuf),
    Bucket(Bucket),
}

/// The contents of one folder.
#[derive(Debug, Default)]
pub struct Listing {
    pub folders: BTreeSet<String>,
    /// With their sizes.
    pub files: BTreeMap<String, u64>,
}

/// Receives the bytes of a file in order.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> io::Result<()>;

/// Returns the name by which the dashboard knows a target.
pub fn name_of(text: &str) -> anyhow::Result<String> {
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
    pub fn open(text: &str) -> anyhow::Result<Self> {
        let name = name_of(text)?;
        let store = match name.strip_prefix(S3) {
            Some(path) => {
                Store::Bucket(Bucket::open(path).with_context(|| format!("open {name}"))?)
            }
            None => Store::Folder(PathBuf::from(&name)),
        };
        Ok(Self { name, store })
    }

    /// Returns its path, if it is a folder.
    pub fn folder(&self) -> Option<&Path> {
        match &self.store {
            Store::Folder(path) => Some(path),
            Store::Bucket(_) => None,
        }
    }

    /// Lists a folder. One that does not exist is empty.
    pub async fn list(&self, dir: &str) -> anyhow::Result<Listing> {
        let listed = match &self.store {
            Store::Folder(root) => folder::list(&root.join(dir)).map_err(Into::into),
            Store::Bucket(bucket) => bucket.list(dir).await,
        };
        listed.with_context(|| format!("list {self}/{dir}"))
    }

    /// Reads a file. Returns false if it does not exist.
    pub async fn fetch(&self, name: &str, sink: Sink<'_>) -> anyhow::Result<bool> {
        let fetched = match &self.store {
            Store::Folder(root) => folder::fetch(&root.join(name), sink)
                .await
                .map_err(Into::into),
            Store::Bucket(bucket) => bucket.fetch(name, sink).await,
        };
        fetched.with_context(|| format!("copy {self}/{name}"))
    }

    /// Returns a small file, if it exists.
    pub async fn read(&self, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
        let mut all = Vec::new();
        let exists = self
            .fetch(name, &mut |it| io::Write::write_all(&mut all, it))
            .await?;
        Ok(exists.then_some(all))
    }

    /// Stores a local file durably.
    pub async fn put(&self, name: &str, local: &Path) -> anyhow::Result<()> {
        let stored = match &self.store {
            Store::Folder(root) => {
                let (local, path) = (local.to_owned(), root.join(name));
                aside(move || folder::put(&local, &path)).await
            }
            Store::Bucket(bucket) => bucket.put(name, local).await,
        };
        stored.with_context(|| format!("write {self}/{name}"))
    }

    /// Stores a small file atomically. Returns false if the name has other contents.
    pub async fn create(&self, name: &str, bytes: &[u8]) -> anyhow::Result<bool> {
        let created = match &self.store {
            Store::Folder(root) => {
                let (bytes, path) = (bytes.to_owned(), root.join(name));
                aside(move || folder::create(&bytes, &path)).await
            }
            Store::Bucket(bucket) => bucket.create(name, bytes).await,
        };
        // An earlier attempt may have succeeded without an answer.
        Ok(created.with_context(|| format!("write {self}/{name}"))?
            || self.read(name).await?.is_some_and(|it| it == bytes))
    }

    /// Deletes a file, or a folder with all its contents.
    pub async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let removed = match &self.store {
            Store::Folder(root) => {
                let path = root.join(name);
                aside(move || folder::remove(&path)).await
            }
            Store::Bucket(bucket) => bucket.remove(name).await,
        };
        removed.with_context(|| format!("delete {self}/{name}"))
    }
}

/// Runs slow work on another thread, so that the streams are still read.
pub async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    Ok(tokio::task::spawn_blocking(work).await??)
}
