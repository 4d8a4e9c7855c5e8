//! A target in S3.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::AmazonS3;
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    Error, GetOptions, GetRange, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload,
};
use tokio::sync::Semaphore;

use super::retry::{Retries, status_of};
use super::{Listing, settings};

/// The size of one upload, and how many are in flight.
pub(crate) const PART_BYTES: u64 = 8 << 20;
const PARTS_AT_ONCE: usize = 4;
/// S3 accepts 10,000 parts.
const PARTS_MAX: u64 = 9000;
const DELETES_AT_ONCE: usize = 16;
/// The end of the name of a file that has the id of an unfinished upload.
const UPLOAD: &str = ".upload";

pub(crate) struct Bucket {
    store: PrefixStore<AmazonS3>,
    pub retries: Retries,
    /// The store can refuse a write to a name that exists.
    is_conditional: Cell<bool>,
    parts: Semaphore,
    /// The ids of this process's unfinished uploads.
    uploads: RefCell<BTreeMap<String, String>>,
}

/// Takes a missing object for `None`.
fn found<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(Error::NotFound { .. }) => Ok(None),
        other => other.map(Some),
    }
}

impl Bucket {
    /// Opens `BUCKET/PREFIX`.
    pub(super) fn open(path: &str) -> anyhow::Result<Self> {
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        Ok(Self {
            store: PrefixStore::new(settings::open(bucket)?, Path::parse(prefix)?),
            retries: Retries::default(),
            is_conditional: Cell::new(false),
            parts: Semaphore::new(PARTS_AT_ONCE),
            uploads: RefCell::default(),
        })
    }

    pub(super) async fn list(&self, dir: &str) -> anyhow::Result<Listing> {
        let dir = Path::from(dir);
        let listed = self
            .retries
            .run(0, async |_| {
                self.store.list_with_delimiter(Some(&dir)).await
            })
            .await?;
        let name = |path: &Path| path.filename().map(str::to_owned);
        let files = listed.objects.iter();
        Ok(Listing {
            folders: listed.common_prefixes.iter().filter_map(name).collect(),
            files: files
                .filter_map(|it| Some((name(&it.location)?, it.size)))
                .collect(),
        })
    }

    /// Each attempt continues where the last one has ended.
    pub(super) async fn read(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let (path, mut all) = (Path::from(name), Vec::new());
        let get = async |progress: &dyn Fn()| {
            let range = match (range.start + all.len() as u64, range.end) {
                (0, u64::MAX) => None,
                (start, u64::MAX) => Some(GetRange::Offset(start)),
                (start, end) if start < end => Some(GetRange::Bounded(start..end)),
                _ => return Ok(true),
            };
            let options = GetOptions {
                range,
                ..GetOptions::default()
            };
            let mut body = match self.store.get_opts(&path, options).await {
                Err(Error::NotFound { .. }) => return Ok(false),
                // The object ends before the range.
                Err(error) if status_of(&error) == Some(416) => return Ok(true),
                response => response?.into_stream(),
            };
            while let Some(bytes) = body.try_next().await? {
                all.extend_from_slice(&bytes);
                progress();
            }
            Ok(true)
        };
        let exists = self.retries.run(0, get).await?;
        Ok(exists.then_some(all))
    }

    async fn write(&self, name: &str, bytes: Vec<u8>) -> anyhow::Result<()> {
        let (path, len, bytes) = (Path::from(name), bytes.len(), PutPayload::from(bytes));
        self.retries
            .run(len, async |_| {
                self.store.put(&path, bytes.clone()).await.map(drop)
            })
            .await
    }

    pub(super) async fn put(&self, name: &str, local: &std::path::Path) -> anyhow::Result<()> {
        let file = std::fs::File::open(local)?;
        let (path, size) = (Path::from(name), file.metadata()?.len());
        if size <= PART_BYTES {
            return self.write(name, tokio::fs::read(local).await?).await;
        }
        let id = self
            .retries
            .run(0, async |_| self.store.create_multipart(&path).await)
            .await?;
        self.uploads
            .borrow_mut()
            .insert(name.to_owned(), id.clone());
        let part_bytes = PART_BYTES.max(size / PARTS_MAX);
        let send = async |number: u64| {
            let (_turn, start) = (self.parts.acquire().await?, number * part_bytes);
            let mut bytes = vec![0; part_bytes.min(size - start).try_into()?];
            file.read_exact_at(&mut bytes, start)?;
            let (number, len, bytes) = (number.try_into()?, bytes.len(), PutPayload::from(bytes));
            self.retries
                .run(len, async |_| {
                    self.store.put_part(&path, &id, number, bytes.clone()).await
                })
                .await
        };
        let upload = async {
            self.write(&format!("{name}{UPLOAD}"), id.clone().into())
                .await?;
            let parts = stream::iter(0..size.div_ceil(part_bytes)).map(send);
            let parts: Vec<_> = parts.buffered(PARTS_AT_ONCE).try_collect().await?;
            let complete = async |_: &dyn Fn()| match self
                .store
                .complete_multipart(&path, &id, parts.clone())
                .await
            {
                // An earlier attempt may have succeeded without an answer.
                Err(_) if self.store.head(&path).await.is_ok_and(|it| it.size == size) => Ok(()),
                outcome => outcome.map(drop),
            };
            self.retries.run(0, complete).await
        };
        let outcome = upload.await;
        self.end_upload(name, outcome.is_err().then_some(&id)).await;
        outcome
    }

    /// Aborts an upload if it has an id, and deletes its note. If that fails, `prune` repeats it.
    async fn end_upload(&self, name: &str, id: Option<&String>) {
        let end = async {
            if let Some(id) = id {
                found(self.store.abort_multipart(&name.into(), id).await)?;
            }
            self.store.delete(&format!("{name}{UPLOAD}").into()).await
        };
        let _ = tokio::time::timeout(super::CLEAN_UP_MAX, end).await;
        self.uploads.borrow_mut().remove(name);
    }

    pub(crate) async fn abort_own_uploads(&self) {
        for (name, id) in self.uploads.take() {
            self.end_upload(&name, Some(&id)).await;
        }
    }

    /// Finds out whether the store refuses to create this name, which exists.
    pub(crate) async fn test_conditions(&self, name: &str) {
        self.is_conditional.set(true);
        let is_refused = self
            .create(name, b"probe")
            .await
            .is_ok_and(|is_new| !is_new);
        self.is_conditional.set(is_refused);
    }

    async fn exists(&self, name: &str) -> anyhow::Result<bool> {
        Ok(self.read(name, 0..1).await?.is_some())
    }

    pub(super) async fn create(&self, name: &str, bytes: &[u8]) -> anyhow::Result<bool> {
        if !self.is_conditional.get() {
            return match self.exists(name).await? {
                true => Ok(false),
                false => self.write(name, bytes.to_vec()).await.map(|()| true),
            };
        }
        let (path, payload) = (Path::from(name), PutPayload::from(bytes.to_vec()));
        let create = async |_: &dyn Fn()| match self
            .store
            .put_opts(&path, payload.clone(), PutMode::Create.into())
            .await
        {
            Err(error @ Error::AlreadyExists { .. }) if status_of(&error) != Some(409) => Ok(false),
            created => created.map(|_| true),
        };
        self.retries.run(bytes.len(), create).await
    }

    async fn delete(&self, path: &Path) -> anyhow::Result<()> {
        self.retries
            .run(0, async |_| found(self.store.delete(path).await).map(drop))
            .await
    }

    pub(super) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let path = Path::from(name);
        if !name.ends_with('/') {
            return self.delete(&path).await;
        }
        let list = async |progress: &dyn Fn()| {
            let all = self.store.list(Some(&path)).inspect(|_| progress());
            all.map_ok(|it| it.location).try_collect::<Vec<_>>().await
        };
        let delete = async |path: Path| {
            if let Some(name) = path.as_ref().strip_suffix(UPLOAD)
                && let Some(id) = self.read(path.as_ref(), 0..u64::MAX).await?
            {
                self.end_upload(name, Some(&String::from_utf8_lossy(&id).into()))
                    .await;
            }
            self.delete(&path).await
        };
        let all = stream::iter(self.retries.run(0, list).await?);
        all.map(delete)
            .buffer_unordered(DELETES_AT_ONCE)
            .try_collect()
            .await
    }
}
