//! Puts the files of a segment into the target, and then its index.

use std::collections::BTreeMap;

use anyhow::ensure;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::index::{self, File, Index, RECORDS, SUMS};
use super::product::Taken;
use super::spool::{Piece, digest_of, digest_of_file};
use super::target::{Target, aside};

/// The files that are stored at once.
const FILES_AT_ONCE: usize = 4;

/// The end of one backup.
pub struct Writer {
    pub id: String,
    /// The number of the last index, and that index.
    pub number: u64,
    pub last: Index,
}

impl Writer {
    /// Stores a new backup. `manifest` has its cut.
    pub async fn begin(
        target: &Target,
        mut manifest: Index,
        records: &serde_json::Value,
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
        let (id, (bytes, sha256)) = (index::id(time_ms), digest_of(&records));
        let stored = async {
            manifest.files = vec![File {
                name: RECORDS.to_owned(),
                bytes,
                sha256,
                part: None,
            }];
            manifest.files.extend(put(target, (&id, ""), pieces).await?);
            manifest.bytes = manifest.files.iter().map(|it| it.bytes).sum();
            let encoded = manifest.encode()?;
            let sums = manifest
                .files
                .iter()
                .map(|it| format!("{}  {}\n", it.sha256, it.name));
            let own = format!("{}  {}\n", digest_of(&encoded).1, index::MANIFEST);
            let sums: String = sums.chain([own]).collect();
            ensure!(
                target
                    .create(&format!("{id}/{SUMS}"), sums.as_bytes())
                    .await?,
                Taken
            );
            ensure!(
                target
                    .create(&format!("{id}/{}", index::MANIFEST), &encoded)
                    .await?,
                Taken
            );
            Ok(())
        };
        if let Err(error) = stored.await {
            // If this fails too, `prune` deletes the files.
            let _ = super::prune::delete(target, &id).await;
            return Err(error);
        }
        Ok(Self {
            id,
            number: 0,
            last: manifest,
        })
    }

    /// Appends a segment. After an error it may be called again with the same one.
    pub async fn append(
        &mut self,
        target: &Target,
        process: &str,
        mut index: Index,
        pieces: &[Piece],
    ) -> anyhow::Result<()> {
        let number = self.number + 1;
        index.files = put(
            target,
            (&self.id, &format!("log/{number:08}-{process}-")),
            pieces,
        )
        .await?;
        index.bytes += index.files.iter().map(|it| it.bytes).sum::<u64>();
        let name = format!("{}/{}", self.id, index::name(number));
        ensure!(target.create(&name, &index.encode()?).await?, Taken);
        (self.number, self.last) = (number, index);
        Ok(())
    }
}

/// Stores files under names that sort in the order in which a server loads them.
async fn put(
    target: &Target,
    (id, prefix): (&str, &str),
    pieces: &[Piece],
) -> anyhow::Result<Vec<File>> {
    let mut counts = BTreeMap::new();
    let named = pieces.iter().map(|piece| {
        let group = piece.part.group;
        let count: &mut u32 = counts.entry(group).or_default();
        *count += u32::from(piece.part.keys.is_none());
        match piece.part.keys {
            Some(_) => (format!("{prefix}group-{group}.rdb"), piece),
            None => (format!("{prefix}group-{group}.{count}.aof"), piece),
        }
    });
    let put = async |(name, piece): (String, &Piece)| {
        let path = piece.path.to_path_buf();
        let (bytes, sha256) = match piece.digest.clone() {
            Some(digest) => digest,
            None => aside(move || digest_of_file(&path)).await?,
        };
        target.put(&format!("{id}/{name}"), &piece.path).await?;
        anyhow::Ok(File {
            name,
            bytes,
            sha256,
            part: Some(piece.part.clone()),
        })
    };
    stream::iter(named)
        .map(put)
        .buffered(FILES_AT_ONCE)
        .try_collect()
        .await
}
