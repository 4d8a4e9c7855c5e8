//! Checks the files of a group, and loads them up to a cut into a temporary server.

use std::fs;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use codis_runtime::peer::Peer;
use redis::{Value, cmd};
use tempfile::TempDir;

use super::catalog::{Backup, Damaged};
use super::index::{File, Index, Place};
use super::replay;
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

/// What leads to a place.
pub struct Needed<'a> {
    /// Each with the number of its bytes that are needed. The first is the snapshot.
    pub files: Vec<(&'a File, u64)>,
    /// The cuts, as [`replay::copy`] takes them.
    times: Vec<(u64, i64)>,
}

pub fn needed<'a>(indexes: &'a [Index], group: u32, place: &Place) -> anyhow::Result<Needed<'a>> {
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
    let times = indexes.iter().flat_map(|it| &it.cuts).filter_map(|cut| {
        let earlier = cut.groups.get(&group).filter(|it| it.base == place.base)?;
        Some((place.offset.checked_sub(earlier.offset)?, cut.time_ms))
    });
    Ok(Needed {
        files: needed,
        times: times.collect(),
    })
}

impl Staged {
    pub async fn new(
        from @ (target, backup): (&Target, &Backup),
        Needed { files, times }: &Needed<'_>,
        spool: &Spool,
    ) -> anyhow::Result<Self> {
        let first = files.first().map_or("", |it| &it.0.name);
        let name = format!("{}{first}", backup.prefix);
        if let ([(file, _)], Some(folder)) = (&files[..], target.folder()) {
            copy(from, file, 0, &mut io::sink()).await?;
            return Ok(Self {
                data: Data::Snapshot(folder.join(&name)),
                name,
            });
        }
        let folder = private_folder(spool.path(), "group-")?;
        let prepare = async {
            let mut log = fs::File::create(folder.path().join(APPEND_ONLY))?;
            let mut stream = tempfile::tempfile_in(folder.path())?;
            for (place, (file, len)) in files.iter().enumerate() {
                let output = if place == 0 { &mut log } else { &mut stream };
                copy(from, file, *len, output).await?;
            }
            let len = stream.stream_position()?;
            stream.rewind()?;
            replay::copy((stream, len), times, &mut BufWriter::new(log))
        };
        let context = || format!("prepare {name} in {} (see TMPDIR)", spool.path().display());
        prepare.await.with_context(context)?;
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
        if let Some(count) = failed
            && !has_bloom_filters(&loaded).await?
        {
            anyhow::bail!(
                "{count} commands after {} have failed in the temporary server: put a redis-server \
                 or valkey-server of the product's version first in PATH",
                self.name
            );
        }
        Source::of_loaded(&self.name, loaded).await
    }
}

/// A master also replicates the commands that a full Bloom filter has refused.
async fn has_bloom_filters(server: &files::Loaded) -> anyhow::Result<bool> {
    let mut peer = Peer::connect_as(&server.addr, &server.login, Duration::from_secs(30)).await?;
    let found: Vec<Value> = peer.call(cmd("COMMAND").arg("INFO").arg("BF.ADD")).await?;
    Ok(found != [Value::Nil])
}
