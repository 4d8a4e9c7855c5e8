//! Puts a new backup, and then its segments, into the target.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, ensure};
use codis_backup::digest::digest_of;
use codis_backup::index::{self, File, Index, MANIFEST, Part, RECORDS, SUMS};
use codis_backup::log::{Archive, Segments};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use tempfile::TempPath;

use super::archive::{Builder, Merger};
use super::catalog::{self, Damaged};
use super::product::Taken;
use super::spool::{Piece, Spool, digest_of_file};
use super::target::{CLEAN_UP_MAX, READS_AT_ONCE, Target, aside};

/// The files that are stored at once.
const FILES_AT_ONCE: usize = 4;

/// The end of one backup.
#[derive(Clone)]
pub(crate) struct Writer {
    pub id: String,
    pub manifest: Index,
    /// The number of the last segment, and its index.
    pub number: u64,
    pub last: Index,
}

/// A segment in the spool.
pub(crate) struct Segment {
    index: Index,
    archive: TempPath,
    /// The records, by name. They are outside the archive.
    others: Vec<(String, TempPath)>,
    /// They count against the limit of the spool until the segment is stored.
    _streams: Vec<Piece>,
}

impl Writer {
    /// Stores a new backup. `manifest` has its cut.
    pub(super) async fn begin(
        target: &Target,
        mut manifest: Index,
        records: &Value,
        pieces: &[Piece],
    ) -> anyhow::Result<Self> {
        // The first file claims the name. Another backup may have the same second and records.
        let mut records = records.clone();
        records["backup"] = format!("{:016x}", codis_runtime::identity::random()?).into();
        let (records, mut time_ms) = (codis_core::json::encode(&records), manifest.start_ms());
        while !target
            .create(&format!("{}/{RECORDS}", index::id(time_ms)), &records)
            .await?
        {
            time_ms += 1000;
        }
        let id = index::id(time_ms);
        manifest.add_file(File::new(RECORDS.to_owned(), digest_of(&records), None));
        let stored = async {
            put(target, &id, pieces)
                .await?
                .into_iter()
                .for_each(|it| manifest.add_file(it));
            let encoded = manifest.encode()?;
            let sums = manifest
                .files
                .iter()
                .map(|it| format!("{}  {}\n", it.sha256, it.name));
            let sums: String = sums
                .chain([format!("{}  {MANIFEST}\n", digest_of(&encoded).1)])
                .collect();
            for (name, bytes) in [(SUMS, sums.as_bytes()), (MANIFEST, &encoded)] {
                ensure!(target.create(&format!("{id}/{name}"), bytes).await?, Taken);
            }
            Ok(())
        };
        if let Err(error) = stored.await {
            // If this fails too, `prune` deletes the files.
            let _ = tokio::time::timeout(CLEAN_UP_MAX, super::prune::delete(target, &id)).await;
            return Err(error);
        }
        let stored = catalog::open(target, &id, &format!("{id}/")).await?;
        ensure!(
            stored.is_some_and(|it| it.is_intact()),
            "files of {target}/{id} were deleted while it was written"
        );
        Ok(Self {
            id,
            number: 0,
            last: manifest.clone(),
            manifest,
        })
    }

    /// Returns the name of a later file without its extension.
    pub(crate) fn stem(&self, Part { group, base, .. }: &Part) -> String {
        match self
            .manifest
            .tails
            .get(group)
            .is_some_and(|first| first.base == *base)
        {
            true => format!("group-{group}"),
            false => format!("snapshot-{base}.group-{group}"),
        }
    }

    /// Compresses the next segment. The snapshots among `pieces` must be in the target. `records`
    /// is `None` if they have not changed.
    pub(crate) async fn prepare(
        &self,
        spool: &Spool,
        mut index: Index,
        pieces: Vec<Piece>,
        records: Option<&Value>,
    ) -> anyhow::Result<Segment> {
        let (number, mut others) = (self.number + 1, Vec::new());
        if let Some(bytes) = records.map(codis_core::json::encode) {
            let (digest, path) = (digest_of(&bytes), spool.file()?.1);
            let name = format!("records/{number:08}-{}.json", &digest.1[..8]);
            fs::write(&path, bytes)?;
            index.add_file(File::new(name.clone(), digest, None));
            index.records = Some(name.clone());
            others.push((name, path));
        }
        let mut streams: BTreeMap<String, Vec<Piece>> = BTreeMap::new();
        for piece in pieces {
            let stem = self.stem(&piece.part);
            if piece.part.keys.is_none() {
                streams
                    .entry(format!("{stem}.aof.gz"))
                    .or_default()
                    .push(piece);
                continue;
            }
            let file = describe(format!("{stem}.rdb"), &piece).await?;
            index
                .snapshots
                .push((number, file.name.clone(), file.bytes));
            index.add_file(file);
        }
        let (mut builder, (output, archive)) = (Builder::new(index, spool.path()), spool.file()?);
        aside(move || {
            for (name, pieces) in &streams {
                let mut part = pieces[0].part.clone();
                part.end = pieces[pieces.len() - 1].part.end;
                let inputs: Result<Vec<_>, _> =
                    pieces.iter().map(|it| fs::File::open(&it.path)).collect();
                builder.add(name.clone(), Some(part), inputs?)?;
            }
            let _streams = streams.into_values().flatten().collect();
            Ok(Segment {
                index: builder.finish(output)?,
                archive,
                others,
                _streams,
            })
        })
        .await
    }

    /// Stores a segment. After an error it may be called again with the same one.
    pub(super) async fn append(
        &mut self,
        target: &Target,
        segment: &Segment,
    ) -> anyhow::Result<()> {
        let (id, number) = (&self.id, self.number + 1);
        for (name, path) in &segment.others {
            target.put(&format!("{id}/{name}"), path).await?;
        }
        let name = format!("{id}/{}", Archive::name_of(number, number));
        ensure!(target.create_from(&name, &segment.archive).await?, Taken);
        (self.number, self.last) = (number, segment.index.next());
        Ok(())
    }
}

/// Merges the archives that are due, and deletes those that an earlier call has merged.
pub(crate) async fn merge(target: &Target, id: &str, segments: &Segments) -> anyhow::Result<()> {
    let name = |it: &Archive| format!("{id}/{}", it.name);
    if let run @ [first, .., last] = segments.to_merge() {
        let read =
            async |name: String| anyhow::Ok((target.require(&name, 0..u64::MAX).await?, name));
        let (mut all, mut merger) = (
            stream::iter(run)
                .map(name)
                .map(read)
                .buffered(READS_AT_ONCE),
            Merger::default(),
        );
        while let Some((bytes, name)) = all.try_next().await? {
            merger
                .add(&bytes)
                .map_err(|it| Damaged::of(target, &name, it))?;
        }
        let (name, bytes) = (
            format!("{id}/{}", Archive::name_of(first.first, last.last)),
            merger.finish()?,
        );
        target.create(&name, &bytes).await?;
        if target.require(&name, 0..u64::MAX).await? != bytes {
            target.remove(&name).await?;
            anyhow::bail!("{target}/{name} was not stored as it was sent");
        }
    }
    let deleted = stream::iter(&segments.merged).map(async |it| target.remove(&name(it)).await);
    let deleted = deleted.buffer_unordered(FILES_AT_ONCE).try_collect().await;
    deleted.context("merged segments stay in the target")
}

async fn describe(name: String, piece: &Piece) -> anyhow::Result<File> {
    let path = piece.path.to_path_buf();
    let digest = match piece.digest.clone() {
        Some(digest) => digest,
        None => aside(move || digest_of_file(&path)).await?,
    };
    Ok(File::new(name, digest, Some(piece.part.clone())))
}

/// Stores files under names that sort in the order in which a server loads them.
async fn put(target: &Target, id: &str, pieces: &[Piece]) -> anyhow::Result<Vec<File>> {
    let mut counts = BTreeMap::new();
    let named = pieces.iter().map(|piece| {
        let group = piece.part.group;
        let count: &mut u32 = counts.entry(group).or_default();
        *count += u32::from(piece.part.keys.is_none());
        match piece.part.keys {
            Some(_) => (format!("group-{group}.rdb"), piece),
            None => (format!("group-{group}.{count}.aof"), piece),
        }
    });
    let put = async |(name, piece): (String, &Piece)| {
        target.put(&format!("{id}/{name}"), &piece.path).await?;
        describe(name, piece).await
    };
    stream::iter(named)
        .map(put)
        .buffered(FILES_AT_ONCE)
        .try_collect()
        .await
}

#[cfg(test)]
mod tests;
