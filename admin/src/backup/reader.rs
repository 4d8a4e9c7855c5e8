//! Reads the indexes, the cuts and the files of a backup, several requests at a time.

use std::cell::RefCell;
use std::io::{self, Write as _};
use std::rc::Rc;

use anyhow::{Context as _, ensure};
use codis_backup::catalog::Backup;
use codis_backup::digest::Hashing;
use codis_backup::index::{File, Place, Point};
use codis_backup::log::{self, Archive, Chunk, Moment};
use flate2::write::MultiGzDecoder;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::archive::CUTS;
use super::catalog::{self, Damaged};
use super::target::{READS_AT_ONCE, Target};

const RANGE_BYTES: u64 = 2 << 20;
/// Decompressed at once. The result may be a thousand times as large.
const COMPRESSED_BYTES: usize = 16 * 1024;

/// Checks files, and passes the given number of plain bytes of each to `sink`.
pub(crate) async fn read_files(
    (target, prefix): (&Target, &str),
    files: &[(File, u64)],
    mut sink: impl AsyncFnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let object = |file: &File| {
        format!(
            "{prefix}{}",
            file.location.as_ref().map_or(&file.name, |it| &it.0)
        )
    };
    let count = |file: &File| file.bytes.div_ceil(RANGE_BYTES).max(1);
    let fetch = async |(file, number): (&File, u64)| {
        let offset = file.location.as_ref().map_or(0, |it| it.1);
        let [start, end] = [number, number + 1].map(|it| offset + file.bytes.min(it * RANGE_BYTES));
        target.require(&object(file), start..end).await
    };
    let ranges = files
        .iter()
        .flat_map(|(file, _)| (0..count(file)).map(move |it| (file, it)));
    let mut fetched = stream::iter(ranges).map(fetch).buffered(READS_AT_ONCE);
    for (file, len) in files {
        let damaged = |why: &dyn std::fmt::Display| Damaged::of(target, &object(file), why);
        let (mut hashing, mut left) = (Some(Hashing::new(io::sink())), *len);
        let mut decoder = file
            .plain_bytes
            .filter(|_| left > 0)
            .map(|_| MultiGzDecoder::new(Vec::new()));
        let mut pass = async |bytes: &[u8]| {
            let wanted = &bytes[..bytes.len().min(left.try_into().unwrap_or(usize::MAX))];
            left -= wanted.len() as u64;
            sink(wanted).await
        };
        for number in 1..=count(file) {
            let bytes = fetched.try_next().await?.unwrap_or_default();
            hashing
                .as_mut()
                .map(|it| it.write_all(&bytes))
                .transpose()?;
            if let Some(hashing) = hashing.take_if(|_| number == count(file)) {
                let is_intact = file.sha256.is_empty() || hashing.finish().1 == file.sha256;
                ensure!(is_intact, damaged(&"its checksum is wrong"));
            }
            let Some(decoder) = &mut decoder else {
                pass(&bytes).await?;
                continue;
            };
            for part in bytes.chunks(COMPRESSED_BYTES) {
                decoder
                    .write_all(part)
                    .and_then(|()| decoder.flush())
                    .map_err(|it| damaged(&it))?;
                pass(&std::mem::take(decoder.get_mut())).await?;
            }
        }
        ensure!(left == 0, damaged(&"it is truncated"));
    }
    Ok(())
}

/// Compares files with their checksums.
pub(crate) async fn check<'a>(
    from: (&Target, &str),
    files: impl IntoIterator<Item = &'a File>,
) -> anyhow::Result<()> {
    let files = Vec::from_iter(files.into_iter().map(|it| (it.clone(), 0)));
    read_files(from, &files, async |_| Ok(())).await
}

/// A backup up to a moment.
pub(crate) struct Reader<'a> {
    pub target: &'a Target,
    pub backup: &'a Backup,
    /// It also reads the segments after that moment.
    pub reads_to_end: bool,
    moment: Moment,
    archives: RefCell<Vec<Archive>>,
    chunks: RefCell<Option<Rc<[Chunk]>>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(target: &'a Target, backup: &'a Backup, moment: Moment) -> Self {
        Self {
            target,
            backup,
            reads_to_end: false,
            moment,
            archives: backup.segments.usable.clone().into(),
            chunks: RefCell::default(),
        }
    }

    pub(super) fn folder(&self) -> (&'a Target, &'a str) {
        (self.target, &self.backup.prefix)
    }

    /// Runs `read` on the indexes. It is repeated if it fails after the follower has merged some.
    pub(crate) async fn with_chunks<T>(
        &self,
        mut read: impl AsyncFnMut(&[Chunk]) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        loop {
            let known = self.archives.borrow().clone();
            let error = match async { read(&self.chunks(&known).await?).await }.await {
                Err(error) if error.is::<Damaged>() => error,
                outcome => return outcome,
            };
            let now = catalog::segments(self.target, &self.backup.prefix).await?;
            if now.count() < self.backup.segments.count() || now.usable.starts_with(&known) {
                return Err(error);
            }
            self.archives.replace(now.usable);
            self.chunks.take();
        }
    }

    async fn chunks(&self, archives: &[Archive]) -> anyhow::Result<Rc<[Chunk]>> {
        if let Some(known) = &*self.chunks.borrow() {
            return Ok(known.clone());
        }
        let read = async |archive: &Archive| {
            let index =
                catalog::read_index(self.target, &self.backup.prefix, Some(archive)).await?;
            anyhow::Ok(Chunk::new(Some(archive.clone()), index))
        };
        let mut later = stream::iter(archives).map(read).buffered(READS_AT_ONCE);
        let mut all = vec![Chunk::new(None, self.backup.manifest.clone())];
        while (self.reads_to_end || all.last().is_some_and(|it| it.end < self.moment))
            && let Some(chunk) = later.try_next().await?
        {
            all.push(chunk);
        }
        Ok(self.chunks.borrow_mut().insert(all.into()).clone())
    }

    async fn cuts(&self, chunk: &Chunk) -> anyhow::Result<Vec<Point>> {
        let Some(archive) = &chunk.archive else {
            return Ok(self.backup.manifest.cuts.clone());
        };
        let Some(file) = chunk.files.iter().find(|it| it.name == CUTS) else {
            return Ok(
                catalog::read_index(self.target, &self.backup.prefix, Some(archive))
                    .await?
                    .cuts,
            );
        };
        let (files, mut lines) = ([(file.clone(), file.plain_bytes.unwrap_or(0))], Vec::new());
        read_files(self.folder(), &files, async |it| Ok(lines.write_all(it)?)).await?;
        Ok(serde_json::Deserializer::from_slice(&lines)
            .into_iter()
            .collect::<Result<_, _>>()?)
    }

    /// Returns the cut of its moment.
    pub(crate) async fn cut(&self) -> anyhow::Result<Point> {
        let find = async |chunks: &[Chunk]| {
            let mut cuts = Vec::new();
            for chunk in log::around(chunks, self.moment) {
                cuts.extend(self.cuts(chunk).await?);
            }
            log::cut_at(&cuts, self.moment)
                .cloned()
                .context("the backup has no cut for that time")
        };
        self.with_chunks(find).await
    }

    /// Folds all cuts in order.
    pub(crate) async fn fold_cuts<T: Default>(
        &self,
        add: impl Fn(&mut T, Point),
    ) -> anyhow::Result<T> {
        let fold = async |chunks: &[Chunk]| {
            let mut all = stream::iter(chunks)
                .map(|it| self.cuts(it))
                .buffered(READS_AT_ONCE / 4);
            let mut folded = T::default();
            while let Some(cuts) = all.try_next().await? {
                cuts.into_iter().for_each(|it| add(&mut folded, it));
            }
            Ok(folded)
        };
        self.with_chunks(fold).await
    }

    /// Returns what [`log::needed`] does.
    pub(crate) async fn needed(
        &self,
        group: u32,
        place: &Place,
    ) -> anyhow::Result<Vec<(File, u64)>> {
        self.with_chunks(async |it| Ok(log::needed(it, group, place)?))
            .await
    }

    /// Passes the stream from a snapshot to a place to `sink`.
    pub(crate) async fn stream(
        &self,
        (group, place): (u32, &Place),
        mut sink: impl AsyncFnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut passed = 0;
        let read = async |chunks: &[Chunk]| {
            let (needed, mut skipped) = (log::needed(chunks, group, place)?, passed);
            let mut files = &needed[1..];
            // The last file that was passed may not have reached its checksum.
            while let [(_, len), rest @ ..] = files
                && *len < skipped
            {
                (files, skipped) = (rest, skipped - len);
            }
            let pass = async |bytes: &[u8]| {
                let (old, new) = bytes.split_at(skipped.min(bytes.len() as u64) as usize);
                (skipped, passed) = (skipped - old.len() as u64, passed + new.len() as u64);
                sink(new).await
            };
            read_files(self.folder(), files, pass).await
        };
        self.with_chunks(read).await
    }
}
