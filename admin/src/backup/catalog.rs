//! Reads the catalog of a target.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use codis_backup::catalog::{Backup, Catalog, Unusable};
use codis_backup::index::{self, Index, Invalid, MANIFEST, RELEASED, SEGMENTS, SUMS};
use codis_backup::log::{Archive, Segments};
use futures_util::{StreamExt as _, stream};

use super::target::{Listing, READS_AT_ONCE, Target};
use super::{archive, legacy, report};

/// Most indexes end within this many bytes of their archives.
const HEAD_BYTES: u64 = 16 * 1024;
/// The folder of the streams in format 1.
const LOG: &str = "log/";

/// A file of a backup is damaged or missing. Other errors say nothing about the backup.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Damaged(pub String);

impl Damaged {
    pub(crate) fn missing(target: &Target, name: &str) -> Self {
        Self(format!("{target}/{name} is missing"))
    }

    pub(super) fn of(target: &Target, name: &str, why: impl std::fmt::Display) -> Self {
        Self(format!("{target}/{name} is damaged: {why}"))
    }
}

/// The backups whose segments are read. The others end at their manifests.
#[derive(Clone, Copy)]
pub(crate) enum Depth<'a> {
    All,
    /// The last followed backup of each owner.
    Newest,
    One(&'a str),
}

/// Returns the names of all backups, complete or not.
pub(crate) async fn ids(target: &Target) -> anyhow::Result<Vec<String>> {
    let folders = target.list("").await?.folders.into_iter();
    Ok(folders.filter(|it| index::time_of(it).is_some()).collect())
}

pub(crate) async fn read(target: &Target, depth: Depth<'_>) -> anyhow::Result<Catalog> {
    let mut places = Vec::from_iter(
        ids(target)
            .await?
            .into_iter()
            .map(|id| (format!("{id}/"), id)),
    );
    if places.is_empty() {
        let name = target.to_string();
        places.push((
            String::new(),
            name.rsplit('/').next().unwrap_or_default().to_owned(),
        ));
    }
    let (mut found, mut failed, mut incomplete) = (Vec::new(), Vec::new(), Vec::new());
    let begin =
        async |(prefix, id): (String, String)| (open(target, &id, &prefix).await, id, prefix);
    let mut opened = stream::iter(places).map(begin).buffered(READS_AT_ONCE);
    while let Some((outcome, id, prefix)) = opened.next().await {
        match outcome {
            Ok(Some(backup)) => found.push(backup),
            Ok(None) => incomplete.extend((!prefix.is_empty()).then_some(id)),
            Err(error) => failed.push((id, prefix, error)),
        }
    }
    found.sort_by_key(|it| std::cmp::Reverse((it.manifest.generation, it.end)));
    let (mut owners, mut backups) = (BTreeSet::new(), Vec::new());
    let extend = |mut backup: Backup| {
        let is_wanted = backup.is_followed()
            && match depth {
                Depth::All => true,
                Depth::Newest => owners.insert(backup.owner().to_owned()),
                Depth::One(id) => backup.id == id,
            };
        async move {
            match is_wanted {
                true => (read_segments(target, &mut backup).await, backup),
                false => (Ok(()), backup),
            }
        }
    };
    let mut extended = stream::iter(found).map(extend).buffered(READS_AT_ONCE);
    while let Some((outcome, backup)) = extended.next().await {
        match outcome {
            Ok(()) => backups.push(backup),
            Err(error) => failed.push((backup.id, backup.prefix, error)),
        }
    }
    let unusable = stream::iter(failed)
        .map(|it| describe(target, it))
        .buffered(READS_AT_ONCE);
    Ok(Catalog::new(backups, unusable.collect().await, incomplete))
}

pub(crate) async fn describe(
    target: &Target,
    (id, prefix, error): (String, String, anyhow::Error),
) -> Unusable {
    let mut unusable = Unusable::default();
    (unusable.id, unusable.error) = (id, format!("{error:#}"));
    (unusable.is_damaged, unusable.is_newer) = (error.is::<Damaged>(), is_newer(&error));
    unusable.is_released = target
        .list(&prefix)
        .await
        .is_ok_and(|it| it.files.contains_key(RELEASED));
    unusable.segments = segments(target, &prefix).await.map_or(0, |it| it.count());
    unusable
}

pub(crate) fn warn_of_unusable(catalog: &Catalog) {
    for Unusable { id, error, .. } in &catalog.unusable {
        report(format_args!("warning: backup {id} is skipped: {error}"));
    }
}

fn is_newer(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Invalid::Newer(_)))
}

/// Reads the manifest of a backup, and checks the sizes of its files. Returns `None` if the backup
/// is incomplete.
pub(crate) async fn open(
    target: &Target,
    id: &str,
    prefix: &str,
) -> anyhow::Result<Option<Backup>> {
    let mut listing = target.list(prefix).await?;
    let manifest = match listing.files.contains_key(MANIFEST) {
        true => read_index(target, prefix, None).await?,
        // Segments follow the manifest, and `prune` deletes the checksums before it.
        false if listing.files.contains_key(SUMS) && listing.folders.contains("segments") => {
            bail!(Damaged::missing(target, &format!("{prefix}{MANIFEST}")))
        }
        false => match legacy::manifest(target, id, prefix, &listing).await? {
            Some(manifest) => manifest,
            None => return Ok(None),
        },
    };
    // A listing may miss files that are written meanwhile.
    if manifest
        .files
        .iter()
        .any(|it| !listing.files.contains_key(&it.name))
    {
        listing = target.list(prefix).await?;
    }
    let mut backup = Backup::new(id.to_owned(), prefix.to_owned(), manifest);
    backup.is_released = listing.files.contains_key(RELEASED);
    backup.damage = backup.manifest.files.iter().find_map(|file| {
        let name = format!("{prefix}{}", file.name);
        match listing.files.get(&file.name) {
            None => Some(Damaged::missing(target, &name).0),
            Some(size) => {
                (*size != file.bytes).then(|| Damaged::of(target, &name, "its size is wrong").0)
            }
        }
    });
    Ok(Some(backup))
}

pub(crate) async fn segments(target: &Target, prefix: &str) -> anyhow::Result<Segments> {
    let list = async || {
        anyhow::Ok(Segments::of(
            &target.list(&format!("{prefix}{SEGMENTS}")).await?.files,
        ))
    };
    match list().await? {
        // A listing may miss both a merged archive and its parts.
        first if first.beyond.is_some() => list().await,
        first => Ok(first),
    }
}

/// Finds the last segment that can be restored.
pub(crate) async fn read_segments(target: &Target, backup: &mut Backup) -> anyhow::Result<()> {
    backup.segments = segments(target, &backup.prefix).await?;
    if let Some(beyond) = &backup.segments.beyond {
        let number = backup.segments.count() + 1;
        backup.hole = Some(match beyond.is_tar() {
            true => format!("{SEGMENTS}{number:08}-*.tar"),
            false => format!("{SEGMENTS}{number:08}.json"),
        });
        let last = read_index(target, &backup.prefix, Some(beyond)).await;
        backup.end = last.map_or(backup.end, |it| it.end());
    }
    while let Some(archive) = backup.segments.usable.last() {
        let (number, name) = match read_index(target, &backup.prefix, Some(archive)).await {
            Err(error) if error.is::<Damaged>() => (archive.first, archive.name.clone()),
            index => {
                let index = index?;
                backup.end = backup.end.max(index.end());
                let Some(missing) = first_missing(target, backup, &index).await? else {
                    backup.last = index;
                    break;
                };
                missing
            }
        };
        backup.segments.end_before(number);
        backup.hole = Some(name);
    }
    Ok(())
}

/// Returns the first segment whose file outside the archives is missing, and that file.
async fn first_missing(
    target: &Target,
    backup: &Backup,
    last: &Index,
) -> anyhow::Result<Option<(u64, String)>> {
    let lacks = |listing: &Listing, name: &str, bytes| listing.files.get(name) != Some(&bytes);
    if last.format > 1 {
        if last.snapshots.is_empty() {
            return Ok(None);
        }
        let listing = target.list(&backup.prefix).await?;
        let missing = last
            .snapshots
            .iter()
            .find(|it| lacks(&listing, &it.1, it.2));
        return Ok(missing.map(|it| (it.0, it.1.clone())));
    }
    let listing = target.list(&format!("{}{LOG}", backup.prefix)).await?;
    let listed = listing
        .files
        .range(..format!("{:08}", backup.segments.count() + 1));
    if backup.manifest.bytes + listed.map(|it| it.1).sum::<u64>() == last.bytes {
        return Ok(None);
    }
    let read = async |it| (it, read_index(target, &backup.prefix, Some(it)).await);
    let mut all = stream::iter(&backup.segments.usable)
        .map(read)
        .buffered(READS_AT_ONCE);
    while let Some((archive, index)) = all.next().await {
        let mut files = match index {
            Err(error) if error.is::<Damaged>() => {
                return Ok(Some((archive.first, archive.name.clone())));
            }
            index => index?.files.into_iter(),
        };
        if let Some(file) =
            files.find(|it| lacks(&listing, it.name.trim_start_matches(LOG), it.bytes))
        {
            return Ok(Some((archive.first, file.name)));
        }
    }
    Ok(None)
}

/// Reads the index of an archive, or else the manifest.
pub(crate) async fn read_index(
    target: &Target,
    prefix: &str,
    of: Option<&Archive>,
) -> anyhow::Result<Index> {
    let name = format!("{prefix}{}", of.map_or(MANIFEST, |it| &it.name));
    let head = async |len| target.require(&name, 0..len).await;
    let decoded = match of.filter(|it| it.is_tar()) {
        None => Index::decode(&head(u64::MAX).await?).map_err(Into::into),
        Some(of) => {
            let mut bytes = head(HEAD_BYTES.min(of.bytes)).await?;
            if let Some(end) =
                archive::index_end(&bytes).filter(|it| (HEAD_BYTES..of.bytes).contains(it))
            {
                bytes = head(end).await?;
            }
            archive::index(&of.name, &bytes)
        }
    };
    match decoded {
        Err(error) if !is_newer(&error) => bail!(Damaged::of(target, &name, error)),
        index => index.with_context(|| format!("read {target}/{name}")),
    }
}
