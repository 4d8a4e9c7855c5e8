//! The last checkpoints of a server, each with the position that its files must reach.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use codis_core::identity::{Checkpoint, Reached};

use crate::data::Position;

/// The name of the file in the directory of the server's id.
const NAME: &str = "checkpoints";
/// A power cut can take the writes of the last ones from the data files.
const ENTRIES_MAX: usize = 6;
/// The file is overwritten in place, so that a full disk can still take a checkpoint.
const BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Entry {
    reached: Reached,
    position: Position,
}

/// The file, and its content.
#[derive(Debug)]
pub(crate) struct CheckpointFile {
    path: PathBuf,
    /// Oldest first. There is none if the server keeps no checkpoints, or the file is damaged.
    entries: Vec<Entry>,
}

impl CheckpointFile {
    /// Reads the file in the directory of an id. A disk without it has never had a checkpoint.
    pub(crate) fn open(id_dir: &Path) -> Self {
        let path = id_dir.join(NAME);
        let entries = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => vec![Entry::default()],
            text => text.ok().and_then(|it| parse(&it)).unwrap_or_default(),
        };
        Self { path, entries }
    }

    pub(super) fn reached(&self) -> Reached {
        self.entries.last().map(|it| it.reached).unwrap_or_default()
    }

    /// Stores a checkpoint durably. After an error, it must not be published.
    pub(super) fn add(&mut self, checkpoint: Checkpoint, position: Position) -> io::Result<()> {
        let reached = self.reached().then(checkpoint);
        let kept = &self.entries[self.entries.len().saturating_sub(ENTRIES_MAX - 1)..];
        self.store([kept, &[Entry { reached, position }]].concat())
    }

    /// Records that the data files change without checkpoints from now on.
    pub(crate) fn turn_off(&mut self) -> io::Result<()> {
        self.store(Vec::new())
    }

    /// Returns how far files reach that end at `position`; `None` if checkpoints are off.
    pub(crate) fn reached_at(&self, position: Position) -> Option<Reached> {
        let entry = self.covered_at(position)?;
        Some(Reached {
            is_rewritten: entry.position.file < position.file,
            ..entry.reached
        })
    }

    fn covered_at(&self, position: Position) -> Option<Entry> {
        let covered = self.entries.iter().rfind(|it| it.position <= position);
        let reached = Reached {
            reach: self.entries.first()?.reached.reach.saturating_sub(1),
            ..Reached::default()
        };
        Some(covered.copied().unwrap_or(Entry { reached, position }))
    }

    /// Drops the checkpoints that the files lacked when they ended at `found`. The next writes
    /// would otherwise seem to cover those. The files end at `position` now.
    pub(crate) fn rebase(&mut self, found: Position, position: Position) -> io::Result<()> {
        let is_covered = |it: &Entry| it.position <= found.min(position);
        match self.covered_at(found) {
            Some(mut entry) if !self.entries.iter().all(is_covered) => {
                entry.position = entry.position.min(position);
                self.store(vec![entry])
            }
            Some(_) | None => Ok(()),
        }
    }

    fn store(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        if entries == self.entries {
            return Ok(());
        }
        let is_new = !self.path.exists();
        let mut options = File::options();
        let file = options.write(true).create(true).open(&self.path)?;
        file.write_all_at(format(&entries).as_bytes(), 0)?;
        file.sync_data()?;
        if is_new {
            File::open(self.path.with_file_name("."))?.sync_all()?;
        }
        self.entries = entries;
        Ok(())
    }
}

fn format(entries: &[Entry]) -> String {
    let line = |Entry { reached, position }: &Entry| {
        let last = reached.last.map_or("-".to_owned(), |it| it.to_string());
        let (reach, file, bytes) = (reached.reach, position.file, position.bytes);
        format!("{last} {reach} {file} {bytes}")
    };
    let lines = Vec::from_iter(entries.iter().map(line)).join("\n");
    let text = format!("{:08x}\n{lines}", crc32fast::hash(lines.as_bytes()));
    format!("{text:BYTES$}")
}

fn parse(text: &str) -> Option<Vec<Entry>> {
    let (checksum, lines) = text.split_once('\n')?;
    let lines = lines.trim_end();
    if u32::from_str_radix(checksum, 16).ok()? != crc32fast::hash(lines.as_bytes()) {
        return None;
    }
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let last = words.next()?.parse().ok();
        let mut number = || words.next()?.parse().ok();
        let (reach, file, bytes) = (number()?, number()?, number()?);
        Some(Entry {
            reached: Reached {
                last,
                reach,
                is_rewritten: false,
            },
            position: Position { file, bytes },
        })
    };
    lines.lines().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use codis_core::identity::ServerId;
    use proptest::prelude::*;

    use super::*;

    const fn at(file: u64, bytes: u64) -> Position {
        Position { file, bytes }
    }

    /// Returns a directory with the checkpoints 1 to 9, at 100 to 900 bytes of the second file.
    fn written() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let (mut file, master) = (CheckpointFile::open(dir.path()), ServerId(7));
        for number in 1..=9 {
            let checkpoint = Checkpoint { master, number };
            file.add(checkpoint, at(2, number * 100)).unwrap();
        }
        dir
    }

    fn reach(dir: &tempfile::TempDir, position: Position) -> Option<u64> {
        let reached = CheckpointFile::open(dir.path()).reached_at(position);
        reached.map(|it| it.reach)
    }

    #[test]
    fn files_reach_the_last_checkpoint_whose_position_they_have() {
        let dir = written();
        assert_eq!(reach(&dir, at(2, 900)), Some(9));
        assert_eq!(reach(&dir, at(2, 899)), Some(8));
        assert_eq!(reach(&dir, at(3, 0)), Some(9), "after a rewrite");
        assert_eq!(reach(&dir, at(1, 5000)), Some(3), "older than the record");
        assert_eq!(reach(&tempfile::tempdir().unwrap(), at(1, 9)), Some(0));
    }

    #[test]
    fn a_rewrite_after_the_last_covered_checkpoint_is_shown_at_each_start() {
        let dir = written();
        let mut file = CheckpointFile::open(dir.path());
        let checkpoint = file.reached().last.unwrap();
        file.add(checkpoint, at(3, 50)).unwrap();
        let is_rewritten = |file: &CheckpointFile, at| file.reached_at(at).unwrap().is_rewritten;
        assert!(!is_rewritten(&file, at(3, 50)));
        file.rebase(at(3, 40), at(3, 40)).unwrap();
        assert!(is_rewritten(&file, at(3, 50)));
    }

    #[test]
    fn later_writes_do_not_bring_back_a_lost_checkpoint() {
        let dir = written();
        let mut file = CheckpointFile::open(dir.path());
        file.rebase(at(2, 750), at(2, 600)).unwrap();
        assert_eq!(reach(&dir, at(2, 600)), Some(7), "a repair loses none");
        assert_eq!(reach(&dir, at(2, 1000)), Some(7));
    }

    #[test]
    fn a_file_that_is_off_or_damaged_shows_nothing() {
        let dir = written();
        let path = dir.path().join(NAME);
        let damaged = fs::read_to_string(&path).unwrap().replace(" 900", " 901");
        CheckpointFile::open(dir.path()).turn_off().unwrap();
        assert_eq!(reach(&dir, at(2, 900)), None);
        fs::write(path, damaged).unwrap();
        assert_eq!(reach(&dir, at(2, 999)), None);
    }

    proptest! {
        #[test]
        fn any_entries_fit_and_are_read(numbers in prop::collection::vec(any::<[u64; 5]>(), 0..7)) {
            let entry = |[id, number, reach, file, bytes]: [u64; 5]| {
                let last = (id % 4 > 0).then_some(Checkpoint { master: ServerId(id), number });
                let reached = Reached { last, reach, is_rewritten: false };
                Entry { reached, position: at(file, bytes) }
            };
            let entries = Vec::from_iter(numbers.into_iter().map(entry));
            prop_assert_eq!(format(&entries).len(), BYTES);
            prop_assert_eq!(parse(&format(&entries)), Some(entries));
        }
    }
}
