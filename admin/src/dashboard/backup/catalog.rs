//! Finds the backups in a target.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::index::{self, Index, MANIFEST, SEGMENTS};
use super::legacy;
use super::target::Target;

/// The indexes or backups that are read at once.
const READS_AT_ONCE: usize = 16;

/// A complete backup.
pub struct Backup {
    pub id: String,
    /// What its names start with: `ID/`, or nothing if the target is this backup.
    pub prefix: String,
    pub manifest: Index,
    /// The last index before any that is missing, and its number.
    pub last: Index,
    pub number: u64,
    /// The number of an index that is missing.
    pub hole: Option<u64>,
}

/// A file of a backup is damaged or missing. Other errors say nothing about the backup.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Damaged(pub String);

impl Damaged {
    pub fn missing(target: &Target, name: &str) -> Self {
        Self(format!("{target}/{name} is missing"))
    }

    pub fn of(target: &Target, name: &str, why: impl std::fmt::Display) -> Self {
        Self(format!("{target}/{name} is damaged: {why}"))
    }
}

/// Returns the names of all backups, complete or not, oldest first.
pub async fn ids(target: &Target) -> anyhow::Result<Vec<String>> {
    let folders = target.list("").await?.folders.into_iter();
    Ok(folders.filter(|it| index::time_of(it).is_some()).collect())
}

/// Returns the complete backups by id, oldest first. Some may be damaged, or of a newer format.
pub async fn all(target: &Target) -> anyhow::Result<Vec<(String, anyhow::Result<Backup>)>> {
    let mut places = Vec::from_iter(
        ids(target)
            .await?
            .into_iter()
            .map(|id| (format!("{id}/"), id)),
    );
    if places.is_empty() {
        let name = target
            .to_string()
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_owned();
        places.push((String::new(), name));
    }
    let read = async |(prefix, id): (String, String)| match open(target, &id, prefix).await {
        Err(error) if !error.is::<Damaged>() && !error.is::<index::Newer>() => Err(error),
        opened => Ok(opened.transpose().map(|it| (id, it))),
    };
    let all: Vec<_> = stream::iter(places)
        .map(read)
        .buffered(READS_AT_ONCE)
        .try_collect()
        .await?;
    Ok(all.into_iter().flatten().collect())
}

/// Like [`all`], but only the backup with this id if there is one, and at least one.
pub async fn some(
    target: &Target,
    id: Option<&str>,
) -> anyhow::Result<Vec<(String, anyhow::Result<Backup>)>> {
    let mut found = all(target).await?;
    found.retain(|it| id.is_none_or(|id| id == it.0));
    if found.is_empty() {
        let mut ids = ids(target).await?.into_iter();
        match (ids.rfind(|it| id.is_none_or(|id| id == it)), id) {
            (Some(id), _) => {
                bail!("{target}/{id}/{MANIFEST} is missing, so that backup is incomplete")
            }
            (None, Some(id)) => bail!("{target} has no backup {id}: see codis-admin backup list"),
            (None, None) => bail!("{target} has no backup: check its name"),
        }
    }
    Ok(found)
}

/// Returns true if the manifest of a backup is known to be gone.
pub async fn is_deleted(target: &Target, id: &str) -> bool {
    target
        .read(&format!("{id}/{MANIFEST}"))
        .await
        .is_ok_and(|it| it.is_none())
}

async fn open(target: &Target, id: &str, prefix: String) -> anyhow::Result<Option<Backup>> {
    let listing = target.list(&prefix).await?;
    let manifest = match listing.files.contains_key(MANIFEST) {
        true => read(target, &prefix, 0).await?,
        // Segments follow the manifest, and `prune` deletes the checksums before it.
        false
            if listing.files.contains_key(index::SUMS) && listing.folders.contains("segments") =>
        {
            bail!(Damaged::missing(target, &format!("{prefix}{MANIFEST}")))
        }
        false => match legacy::manifest(target, id, &prefix, &listing).await? {
            Some(manifest) => manifest,
            None => return Ok(None),
        },
    };
    for file in &manifest.files {
        let name = format!("{prefix}{}", file.name);
        let size = listing
            .files
            .get(&file.name)
            .ok_or_else(|| Damaged::missing(target, &name))?;
        ensure!(
            *size == file.bytes,
            Damaged::of(target, &name, "its size is wrong")
        );
    }
    let mut numbers = BTreeSet::new();
    if !manifest.tails.is_empty() {
        let names = target
            .list(&format!("{prefix}{SEGMENTS}"))
            .await?
            .files
            .into_keys();
        numbers.extend(names.filter_map(|it| it.strip_suffix(".json")?.parse::<u64>().ok()));
    }
    let mut number = (1..)
        .take_while(|it| numbers.contains(it))
        .last()
        .unwrap_or(0);
    let mut last = manifest.clone();
    // The times before a damaged index can still be restored.
    while number > 0 {
        match read(target, &prefix, number).await {
            Err(error) if error.is::<Damaged>() => number -= 1,
            index => {
                last = index?;
                break;
            }
        }
    }
    let hole = (numbers.last() > Some(&number)).then_some(number + 1);
    Ok(Some(Backup {
        id: id.to_owned(),
        prefix,
        manifest,
        last,
        number,
        hole,
    }))
}

pub async fn read(target: &Target, prefix: &str, number: u64) -> anyhow::Result<Index> {
    let name = format!("{prefix}{}", index::name(number));
    let bytes = target
        .read(&name)
        .await?
        .ok_or_else(|| Damaged::missing(target, &name))?;
    match Index::decode(&bytes) {
        Err(error) if !error.is::<index::Newer>() => bail!(Damaged::of(target, &name, error)),
        index => index.with_context(|| format!("read {target}/{name}")),
    }
}

impl Backup {
    /// Returns the indexes up to the first that reaches `time_ms`, or all.
    pub async fn indexes(&self, target: &Target, time_ms: i64) -> anyhow::Result<Vec<Index>> {
        let read = |number| read(target, &self.prefix, number);
        let mut later = stream::iter(1..=self.number)
            .map(read)
            .buffered(READS_AT_ONCE);
        let mut all = vec![self.manifest.clone()];
        while all.last().is_some_and(|it| it.end_ms() < time_ms)
            && let Some(index) = later.next().await
        {
            all.push(index?);
        }
        Ok(all)
    }
}
