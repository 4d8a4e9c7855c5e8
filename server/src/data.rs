//! The data files of a server: whether they hold anything, and setting them aside.

mod commands;
mod damage;
mod other_form;
mod preamble;
mod repair;
mod seams;
mod tail;

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use crc::{CRC_64_REDIS, Crc, Table};

pub(crate) use self::repair::{RepairOptions, has_ambiguous_set};
pub(crate) use self::tail::repaired_at;
use crate::local::REWRITE_PREFIX;
use crate::operator::{Operator, SNAPSHOT_DEFAULT};

/// The directory, beside the data, with one numbered directory for each set of files.
const ASIDE: &str = "set-aside";
/// The directory, beside the data, with links to the files of a running server.
const HELD: &str = ".master-files";
/// The file that marks a set of [`DataFiles::set_aside_routinely`].
const ROUTINE: &str = ".routine";
/// How many sets are kept.
const SETS_MAX: usize = 2;
/// An upper bound on the size of a snapshot without keys.
const EMPTY_MAX: u64 = 1024;
/// The bytes of the checksum that ends a snapshot.
const CHECKSUM: usize = 8;
static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The end of append-only files. It only grows while a server uses them, also across rewrites.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// The sequence number of the last file.
    pub(crate) file: u64,
    /// The size of that file.
    pub(crate) bytes: u64,
}

/// The files that a server loads at its start.
#[derive(Debug)]
pub(crate) struct DataFiles {
    dir: PathBuf,
    /// Relative to `dir`.
    files: Vec<PathBuf>,
    /// They are append-only files, not a snapshot.
    is_appended: bool,
    /// The name of the snapshot, which distinguishes servers that share `dir`.
    snapshot: String,
}

impl DataFiles {
    /// Finds the data files. With `appendonly yes` a server ignores its snapshot.
    ///
    /// # Errors
    /// The directory of the append-only files cannot be read.
    pub(crate) fn find(operator: &Operator, state_dir: &Path) -> anyhow::Result<Self> {
        let setting = operator.value(&["appendonly"]).unwrap_or("no");
        Self::of_form(operator, state_dir, setting.eq_ignore_ascii_case("yes"))
    }

    /// Finds the append-only files or the snapshot, whatever `appendonly` says.
    pub(crate) fn of_form(
        operator: &Operator,
        state_dir: &Path,
        is_appended: bool,
    ) -> anyhow::Result<Self> {
        let dir = operator.data_dir(state_dir);
        let value = |name, default| operator.value(&[name]).unwrap_or(default);
        let mut files = Vec::new();
        if is_appended {
            let name = value("appendfilename", "appendonly.aof");
            let parts = Path::new(value("appenddirname", "appendonlydir"));
            files.push(PathBuf::from(name));
            let found = names_in(&dir.join(parts));
            let found = found.with_context(|| format!("read {}", dir.join(parts).display()))?;
            let own = found.iter().filter(|part| part.starts_with(name));
            files.extend(own.map(|part| parts.join(part)));
        } else {
            files.push(operator.snapshot_name().into());
        }
        files.retain(|file| dir.join(file).is_file());
        let dir = dir.to_owned();
        Ok(Self {
            dir,
            files,
            is_appended,
            snapshot: operator.snapshot_name().to_owned(),
        })
    }

    /// Returns the append-only files that the server loads, in that order.
    pub(crate) fn parts(&self) -> io::Result<Vec<PathBuf>> {
        let all = self
            .files
            .iter()
            .filter(|_| self.is_appended)
            .map(|it| self.dir.join(it));
        let Some(manifest) = all.clone().find(|it| is_manifest(it)) else {
            return Ok(all.collect());
        };
        let part = |line: &str| {
            let words = codis_core::lex::split_text(line)?;
            let value = |key| {
                words
                    .chunks_exact(2)
                    .find(|it| it[0] == key)
                    .map(|it| &it[1])
            };
            (value("type")? != "h").then_some(manifest.with_file_name(value("file")?))
        };
        Ok(fs::read_to_string(&manifest)?
            .lines()
            .filter_map(part)
            .collect())
    }

    /// Returns the parts that a server has appended to, which are all but the result of a rewrite.
    pub(crate) fn appended_parts(&self) -> io::Result<Vec<PathBuf>> {
        let mut parts = self.parts()?;
        parts.retain(|it| it.with_extension("").extension() != Some("base".as_ref()));
        Ok(parts)
    }

    /// Returns true for append-only files, and false for a snapshot.
    pub(crate) const fn is_appended(&self) -> bool {
        self.is_appended
    }

    /// Returns their end, if the last one has a name such as `appendonly.aof.7.incr.aof`.
    pub(crate) fn position(&self) -> Option<Position> {
        let last = self.parts().ok()?.pop()?;
        let (_, number) = last.to_str()?.strip_suffix(".incr.aof")?.rsplit_once('.')?;
        Some(Position {
            file: number.parse().ok()?,
            bytes: last.metadata().ok()?.len(),
        })
    }

    /// Whether the server will load any keys or commands.
    pub(crate) fn has_data(&self) -> bool {
        let mut files = self.files.iter().filter(|file| !is_manifest(file));
        files.any(|file| {
            let mut start = Vec::new();
            let file = File::open(self.dir.join(file));
            let read = file.and_then(|file| file.take(EMPTY_MAX).read_to_end(&mut start));
            // The server itself refuses to start with a file that cannot be read.
            read.is_err() || !(start.is_empty() || is_empty_snapshot(&start) == Some(true))
        })
    }

    /// The time since the last write to any of them.
    pub(crate) fn age(&self) -> Duration {
        let age = self.written_at().and_then(|at| at.elapsed().ok());
        age.unwrap_or(Duration::MAX)
    }

    /// Returns the time of the last write to any of them.
    pub(crate) fn written_at(&self) -> Option<SystemTime> {
        let modified = |file| fs::metadata(self.dir.join(file)).ok()?.modified().ok();
        self.files.iter().filter_map(modified).max()
    }

    /// Links the files into a new set and removes the oldest sets. Returns its directory. The
    /// server replaces its files by renaming, so the links keep the present content.
    ///
    /// # Errors
    /// An I/O operation failed.
    pub(crate) fn set_aside(&self) -> io::Result<PathBuf> {
        // A server in a restart loop must not evict the older set.
        if let Some(last) = self.own_sets()?.pop()
            && self.is_linked_in(&last)
        {
            return Ok(last);
        }
        self.add_set(|set| self.link_into(set))
    }

    /// Sets the files of a replica aside after its clean stop. Such sets replace each other, so
    /// that reboots do not evict a set with lost writes.
    pub(crate) fn set_aside_routinely(&self) -> io::Result<PathBuf> {
        match &self.own_sets()?[..] {
            [.., last] if self.is_linked_in(last) => return Ok(last.clone()),
            [.., _, last] if last.join(ROUTINE).exists() => remove_tree(last)?,
            _ => {}
        }
        let set = self.set_aside()?;
        fs::write(set.join(ROUTINE), "").map(|()| set)
    }

    /// Returns true if the links of [`Self::hold`] are those of the present files.
    pub(crate) fn are_held(&self) -> bool {
        self.is_linked_in(&self.held())
    }

    /// Returns true if there are links of [`Self::hold`].
    pub(crate) fn has_held(&self) -> bool {
        self.held().exists()
    }

    /// Holds links to the files. When the server has replaced them, the links follow if the new
    /// files continue the old ones, as those of a master do. Otherwise the links become a new set,
    /// whose directory is returned.
    ///
    /// # Errors
    /// An I/O operation failed.
    pub(crate) fn hold(&self, continues: impl Fn() -> bool) -> io::Result<Option<PathBuf>> {
        let held = self.held();
        if self.is_linked_in(&held) || !(held.exists() || self.has_data() && continues()) {
            return Ok(None);
        }
        let next = held.with_added_extension("new");
        remove_tree(&next)?;
        // The role is read after linking: a server saves a new role before it syncs.
        self.link_into(&next)?;
        if continues() {
            remove_tree(&held)?;
            return fs::rename(next, held).map(|()| None);
        }
        remove_tree(&next)?;
        let keep = || self.add_set(|set| fs::rename(&held, set));
        held.exists().then(keep).transpose()
    }

    /// Removes the links of [`Self::hold`].
    ///
    /// # Errors
    /// An I/O operation failed.
    pub(crate) fn release(&self) -> io::Result<()> {
        // It may have this server's links even if the server has another directory for them now.
        let usual = self.dir.join(HELD);
        if self.is_own(&usual) {
            remove_tree(&usual)?;
        }
        remove_tree(&self.held())
    }

    /// Returns the directory for the links of [`Self::hold`].
    fn held(&self) -> PathBuf {
        match self.snapshot.as_str() {
            SNAPSHOT_DEFAULT => self.dir.join(HELD),
            name => self.dir.join(format!("{HELD}-{name}")),
        }
    }

    /// Returns true if a directory of links has files with the names of this server's.
    fn is_own(&self, set: &Path) -> bool {
        let mut names = self.files.iter().map(PathBuf::as_path);
        set.join(&self.snapshot).exists() || names.any(|name| set.join(name).exists())
    }

    /// Returns the directories of this server's sets, oldest first.
    fn own_sets(&self) -> io::Result<Vec<PathBuf>> {
        let sets = self.sets()?.into_iter().map(|set| self.set_path(set));
        Ok(sets.filter(|set| self.is_own(set)).collect())
    }

    /// The numbers of the sets, oldest first.
    fn sets(&self) -> io::Result<Vec<u32>> {
        let names = names_in(&self.dir.join(ASIDE))?;
        let mut sets: Vec<u32> = names.iter().filter_map(|it| it.parse().ok()).collect();
        sets.sort_unstable();
        Ok(sets)
    }

    fn set_path(&self, set: u32) -> PathBuf {
        self.dir.join(ASIDE).join(set.to_string())
    }

    /// Has `create` make the directory of the next set, and removes the oldest sets.
    fn add_set(&self, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<PathBuf> {
        let (sets, own) = (self.sets()?, self.own_sets()?);
        let set = self.set_path(sets.last().map_or(1, |last| last.saturating_add(1)));
        fs::create_dir_all(self.dir.join(ASIDE))?;
        create(&set)?;
        for old in own.iter().rev().skip(SETS_MAX - 1) {
            fs::remove_dir_all(old)?;
        }
        Ok(set)
    }

    fn link_into(&self, set: &Path) -> io::Result<()> {
        for file in &self.files {
            let link = set.join(file);
            fs::create_dir_all(link.parent().unwrap_or(set))?;
            fs::hard_link(self.dir.join(file), link)?;
        }
        Ok(())
    }

    fn is_linked_in(&self, set: &Path) -> bool {
        let inode = |path: PathBuf| fs::metadata(path).ok().map(|it| it.ino());
        let mut files = self.files.iter();
        files.all(|file| inode(set.join(file)) == inode(self.dir.join(file)))
    }
}

/// Removes the snapshots and rewrites that a crash has left unfinished in `dir`. Each can be as
/// large as the data, and the server never removes them.
pub(crate) fn remove_unfinished(dir: &Path) {
    let is_unfinished = |name: &String| {
        let snapshot = name
            .strip_prefix("temp-")
            .and_then(|it| it.strip_suffix(".rdb"));
        let rewrite = name
            .strip_prefix(REWRITE_PREFIX)
            .and_then(|it| it.strip_suffix(".aof"));
        let numbers = snapshot.or(rewrite).map(|it| it.trim_start_matches("bg-"));
        numbers.is_some_and(|it| it.split('.').all(|it| it.parse::<u64>().is_ok()))
    };
    for name in names_in(dir).into_iter().flatten().filter(is_unfinished) {
        if fs::remove_file(dir.join(&name)).is_ok() {
            tracing::info!("the unfinished file {name} is removed");
        }
    }
}

fn is_manifest(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "manifest")
}

fn remove_tree(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The names in a directory; none if it does not exist.
fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    entries.map(|entry| entry.map(name)).collect()
}

/// Whether an RDB file has only its header, auxiliary fields, the end mark and a checksum.
fn is_empty_snapshot(file: &[u8]) -> Option<bool> {
    const HEADER: usize = 9;
    const AUX: u8 = 0xfa;
    const END: u8 = 0xff;
    let mut rest = file.get(HEADER..)?;
    while let [AUX, fields @ ..] = rest {
        rest = skip_string(skip_string(fields)?)?;
    }
    Some(rest.first() == Some(&END) && rest.len() <= 1 + CHECKSUM)
}

/// Skips a short RDB string: a plain one, an integer, or a compressed one.
fn skip_string(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [length @ 0..0x40, rest @ ..] | [0xc3, length @ 0..0x40, 0..0x40, rest @ ..] => {
            rest.get(usize::from(*length)..)
        }
        [kind @ 0xc0..=0xc2, rest @ ..] => rest.get(1 << (kind & 3)..),
        _ => None,
    }
}
