//! Checks the files of a group, and loads them up to a cut into a temporary server.

use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use super::catalog::{Backup, Damaged};
use super::index::{File, Index, Place};
use super::spool::{Hashing, Spool};
use super::target::Target;
use crate::dashboard::import::files::{self, APPEND_ONLY, Format, private_folder};
use crate::dashboard::import::sources::{self, Source};

/// The data of a group, whose checksums are right.
pub struct Staged {
    name: String,
    data: Data,
}

enum Data {
    /// A snapshot in the target.
    Snapshot(PathBuf),
    /// A folder with one append-only file. A server expires no key while it loads that, so each
    /// command finds the keys that it found at the master.
    Log(TempDir),
}

/// Checks a file, and writes its first `len` bytes.
pub async fn copy(
    (target, backup): (&Target, &Backup),
    file: &File,
    mut len: u64,
    output: &mut impl io::Write,
) -> anyhow::Result<()> {
    let (name, mut hashing) = (
        format!("{}{}", backup.prefix, file.name),
        Hashing::new(io::sink()),
    );
    let mut sink = |bytes: &[u8]| {
        let wanted = &bytes[..bytes.len().min(len.try_into().unwrap_or(usize::MAX))];
        len -= wanted.len() as u64;
        output
            .write_all(wanted)
            .and_then(|()| hashing.write_all(bytes))
    };
    ensure!(
        target.fetch(&name, &mut sink).await?,
        Damaged::missing(target, &name)
    );
    let is_intact = file.sha256.is_empty() || hashing.finish().1 == file.sha256;
    ensure!(
        is_intact,
        Damaged::of(target, &name, "its checksum is wrong")
    );
    Ok(())
}

/// Returns the files that lead to a place, each with the number of its bytes that are needed.
pub fn files<'a>(
    indexes: &'a [Index],
    group: u32,
    place: &Place,
) -> anyhow::Result<Vec<(&'a File, u64)>> {
    let (mut needed, mut offset) = (Vec::new(), None);
    for file in indexes.iter().flat_map(|it| &it.files) {
        let Some(part) = file
            .part
            .as_ref()
            .filter(|it| it.group == group && it.base == place.base)
        else {
            continue;
        };
        if offset.is_some() && part.start >= place.offset {
            break;
        }
        let follows = offset.map_or(part.keys.is_some(), |it| it == part.start);
        ensure!(
            follows,
            Damaged(format!("the file before {} is not listed", file.name))
        );
        needed.push((
            file,
            file.bytes
                .saturating_sub(part.end.saturating_sub(place.offset)),
        ));
        offset = Some(part.end);
    }
    ensure!(
        offset >= Some(place.offset),
        Damaged(format!("the files of group {group} end before the cut"))
    );
    Ok(needed)
}

impl Staged {
    pub async fn new(
        from @ (target, backup): (&Target, &Backup),
        files: &[(&File, u64)],
        spool: &Spool,
    ) -> anyhow::Result<Self> {
        let first = files.first().map_or("", |it| &it.0.name);
        let name = format!("{}{first}", backup.prefix);
        if let ([(file, _)], Some(folder)) = (files, target.folder()) {
            copy(from, file, 0, &mut io::sink()).await?;
            return Ok(Self {
                data: Data::Snapshot(folder.join(&name)),
                name,
            });
        }
        let folder = private_folder(spool.path(), "group-")?;
        let mut log = fs::File::create(folder.path().join(APPEND_ONLY))?;
        for (file, len) in files {
            let copied = copy(from, file, *len, &mut log).await;
            copied.with_context(|| {
                format!("prepare {name} in {} (see TMPDIR)", spool.path().display())
            })?;
        }
        Ok(Self {
            name,
            data: Data::Log(folder),
        })
    }

    pub async fn load(self) -> anyhow::Result<Source> {
        let loaded = match self.data {
            Data::Snapshot(path) => files::load(&path).await?,
            Data::Log(folder) => files::serve(folder, Format::AppendOnly, &self.name).await?,
        };
        let info = sources::info(&loaded.addr, &loaded.login).await?;
        let failed = info.get("unexpected_error_replies").filter(|it| *it != "0");
        // A master also replicates the commands that a full Bloom filter has refused.
        let has_modules = info.contains_key("module");
        if let Some(count) = failed.filter(|_| !has_modules) {
            anyhow::bail!(
                "{count} commands after {} have failed in the temporary server: put a redis-server \
                 or valkey-server of the product's version first in PATH",
                self.name
            );
        }
        Source::of_loaded(&self.name, loaded).await
    }
}
