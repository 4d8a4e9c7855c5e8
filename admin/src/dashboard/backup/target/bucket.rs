//! A target in S3.

use std::env;
use std::time::Duration;

use anyhow::ensure;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, Error, ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig,
    WriteMultipart,
};
use tokio::io::AsyncReadExt as _;

use super::{Listing, Sink};

/// Allows the credentials of a cloud's metadata service.
const METADATA: &str = "CODIS_BACKUP_METADATA_CREDENTIALS";
/// The size of one request, and how many of one file are in flight.
const PART_BYTES: u64 = 8 << 20;
const PARTS_AT_ONCE: usize = 2;
/// S3 accepts 10,000 parts.
const PARTS_MAX: u64 = 9000;

pub struct Bucket(PrefixStore<AmazonS3>);

impl Bucket {
    /// Opens `BUCKET/PREFIX`.
    pub fn open(path: &str) -> anyhow::Result<Self> {
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        let has = |key| {
            builder
                .get_config_value(&key)
                .is_some_and(|it| !it.is_empty())
        };
        ensure!(
            has(Key::AccessKeyId)
                || has(Key::WebIdentityTokenFile) && has(Key::RoleArn)
                || env::var(METADATA).is_ok_and(|it| it == "yes"),
            "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {METADATA}=yes \
             for those of this machine"
        );
        let endpoints = ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"];
        if endpoints
            .iter()
            .any(|it| env::var(it).is_ok_and(|it| it.starts_with("http://")))
        {
            builder = builder.with_config(Key::Client(ClientConfigKey::AllowHttp), "true");
        }
        let retry = RetryConfig {
            max_retries: 5,
            retry_timeout: Duration::from_secs(30),
            ..RetryConfig::default()
        };
        // An error means that it is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let store = builder.with_retry(retry).build()?;
        Ok(Self(PrefixStore::new(store, Path::parse(prefix)?)))
    }

    pub async fn list(&self, dir: &str) -> anyhow::Result<Listing> {
        let listed = self.0.list_with_delimiter(Some(&dir.into())).await?;
        let name = |path: &Path| path.filename().map(str::to_owned);
        let files = listed.objects.iter();
        Ok(Listing {
            folders: listed.common_prefixes.iter().filter_map(name).collect(),
            files: files
                .filter_map(|it| Some((name(&it.location)?, it.size)))
                .collect(),
        })
    }

    pub async fn fetch(&self, name: &str, sink: Sink<'_>) -> anyhow::Result<bool> {
        let path = Path::from(name);
        let size = match self.0.head(&path).await {
            Err(Error::NotFound { .. }) => return Ok(false),
            head => head?.size,
        };
        let starts = (0..size.div_ceil(PART_BYTES)).map(|it| it * PART_BYTES);
        let get = |start| self.0.get_range(&path, start..size.min(start + PART_BYTES));
        let mut parts = stream::iter(starts).map(get).buffered(2 * PARTS_AT_ONCE);
        while let Some(part) = parts.next().await {
            sink(&part?)?;
        }
        Ok(true)
    }

    pub async fn put(&self, name: &str, local: &std::path::Path) -> anyhow::Result<()> {
        let mut file = tokio::fs::File::open(local).await?;
        let (path, size) = (Path::from(name), file.metadata().await?.len());
        if size <= PART_BYTES {
            self.0
                .put(&path, tokio::fs::read(local).await?.into())
                .await?;
            return Ok(());
        }
        let part_bytes = PART_BYTES.max(size / PARTS_MAX).try_into()?;
        let mut upload =
            WriteMultipart::new_with_chunk_size(self.0.put_multipart(&path).await?, part_bytes);
        let mut chunk = vec![0; 1 << 20];
        let sent = async {
            while let len @ 1.. = file.read(&mut chunk).await? {
                upload.wait_for_capacity(PARTS_AT_ONCE).await?;
                upload.write(&chunk[..len]);
            }
            anyhow::Ok(())
        };
        if let Err(error) = sent.await {
            // The first error has the cause.
            let _ = upload.abort().await;
            return Err(error);
        }
        upload.finish().await?;
        Ok(())
    }

    pub async fn create(&self, name: &str, bytes: &[u8]) -> anyhow::Result<bool> {
        let (path, bytes) = (Path::from(name), bytes.to_vec().into());
        match self.0.put_opts(&path, bytes, PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. }) => Ok(false),
            created => Ok(created.map(|_| true)?),
        }
    }

    pub async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let path = Path::from(name);
        if name.ends_with('/') {
            let all = self.0.list(Some(&path)).map_ok(|it| it.location).boxed();
            self.0.delete_stream(all).try_collect::<Vec<_>>().await?;
            return Ok(());
        }
        match self.0.delete(&path).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }
}
