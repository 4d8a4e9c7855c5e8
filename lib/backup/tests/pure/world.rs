//! Two products that write to one target, and the truth about each of their cuts.

use std::collections::BTreeSet;

use codis_backup::catalog::{Backup, Catalog};
use codis_backup::history::History;
use codis_backup::index::{self, File, Index, Part, Point, Tail};
use codis_backup::log::{self, Chunk};
use codis_backup::plan::{Piece, Request};
use codis_core::api::{Cut, DataSize, GroupCut, Restored, Sequence};

pub(crate) const START_MS: i64 = 1_800_000_000_000;
pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const OWNERS: [&str; 2] = ["first", "second"];

/// A backup with all its indexes.
pub(crate) struct Stored {
    pub backup: Backup,
    pub indexes: Vec<Index>,
}

/// Each replication offset is the true time, so a cut shows when it was taken.
#[derive(Default)]
pub(crate) struct World {
    pub stored: Vec<Stored>,
    pub now_ms: i64,
    /// How far the dashboard's clock is ahead.
    pub skew_ms: i64,
    /// The term, and when it began.
    pub term: (u64, i64),
    pub owner: usize,
    pub down: Option<u32>,
    /// The group whose master this dashboard has never reached. A replica has its position.
    pub unmeasured: Option<u32>,
    /// The last slot of group 1. Group 2 has the others.
    pub boundary: u16,
    pub keys: [u64; 2],
    pub history: String,
    pub restored: Vec<Restored>,
    /// The backup that is followed, and the cuts for it.
    pub followed: Option<(usize, Vec<Cut>)>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            now_ms: START_MS,
            term: (1, START_MS),
            boundary: 511,
            keys: [500; 2],
            ..Self::default()
        }
    }

    pub(crate) fn catalog(&self) -> Catalog {
        Catalog::new(
            self.stored.iter().map(|it| it.backup.clone()).collect(),
            Vec::new(),
            Vec::new(),
        )
    }

    pub(crate) fn request(&self) -> Request {
        Request {
            product_id: OWNERS[self.owner].to_owned(),
            ..Request::default()
        }
    }

    fn cut(&mut self) -> Cut {
        self.now_ms += 500;
        let mut cut = Cut {
            time_ms: self.now_ms + self.skew_ms,
            sequence: Sequence::new(self.term.0, self.now_ms.abs_diff(self.term.1) * 1000),
            restored: self.restored.clone(),
            ..Cut::default()
        };
        for (id, range) in [(1, (0, self.boundary)), (2, (self.boundary + 1, 1023))] {
            let (slots, history) = (vec![range], self.history.clone());
            let (offset, size) = (
                self.now_ms as u64,
                Some(DataSize::new(self.keys[id as usize - 1], 0))
                    .filter(|_| self.unmeasured != Some(id)),
            );
            match self.down == Some(id) {
                true => drop(cut.missing.insert(id, slots)),
                false => drop(cut.groups.insert(
                    id,
                    GroupCut {
                        slots,
                        history,
                        offset,
                        size,
                    },
                )),
            }
        }
        cut
    }

    /// Adds the files of each group that is up.
    fn extend(&self, index: &mut Index) {
        for group in [1, 2].into_iter().filter(|it| self.down != Some(*it)) {
            let (now, before) = (
                self.now_ms as u64,
                index.tails.get(&group).map(|it| it.history.offset),
            );
            let mut part = Part::new(group, self.history.clone(), before.unwrap_or(now));
            (part.end, part.keys) = (
                now,
                before.is_none().then_some(self.keys[group as usize - 1]),
            );
            let new = Tail::new(
                self.history.clone(),
                History::new(self.history.clone(), now),
            );
            index.tails.entry(group).or_insert(new).history.offset = now;
            index.add_file(File::new(
                "file".to_owned(),
                (now - part.start, String::new()),
                Some(part),
            ));
        }
    }

    /// Begins a backup, and returns its id.
    pub(crate) fn begin(&mut self, follows: bool) -> String {
        let cut = self.cut();
        let mut manifest = self.catalog().begin("demo", OWNERS[self.owner], &cut);
        self.extend(&mut manifest);
        manifest.add(&cut);
        match (follows, &mut self.followed) {
            (true, _) => self.followed = Some((self.stored.len(), Vec::new())),
            (false, Some((_, cuts))) => cuts.push(cut.clone()),
            (false, None) => {}
        }
        manifest.tails.retain(|_, _| follows);
        let mut ids = (cut.time_ms..).step_by(1000).map(index::id);
        let id = ids
            .find(|id| self.stored.iter().all(|it| it.backup.id != *id))
            .unwrap();
        let backup = Backup::new(id.clone(), String::new(), manifest.clone());
        self.stored.push(Stored {
            backup,
            indexes: vec![manifest],
        });
        id
    }

    /// Takes this many cuts, and appends a segment if a follower runs.
    pub(crate) fn run(&mut self, cuts: u64) {
        let new = Vec::from_iter((0..cuts).map(|_| self.cut()));
        let Some((place, mut cuts)) = self.followed.take() else {
            return;
        };
        cuts.extend(new);
        let mut index = self.stored[place].backup.last.next();
        self.extend(&mut index);
        index.add_cuts(&cuts, &BTreeSet::from_iter(self.down));
        let Stored { backup, indexes } = &mut self.stored[place];
        (backup.end, backup.last) = (index.end(), index.next());
        indexes.push(index);
        self.followed = Some((place, cuts));
    }

    /// Replaces the product by the other one, whose terms are its own.
    pub(crate) fn change_owner(&mut self) {
        (self.owner, self.term, self.followed) = (1 - self.owner, (1, self.now_ms), None);
        self.restored.clear();
    }

    /// Finds the cut of a piece as a restore does, and checks that files lead to it.
    pub(crate) fn read(&self, piece: &Piece<'_>) -> Point {
        let indexes = &self
            .stored
            .iter()
            .find(|it| it.backup.id == piece.backup.id)
            .unwrap()
            .indexes;
        let chunks = Vec::from_iter(indexes.iter().map(|it| Chunk::new(None, it.clone())));
        let place = |chunk: &Chunk| {
            chunks
                .iter()
                .position(|it| std::ptr::eq(it, chunk))
                .unwrap()
        };
        let near = log::around(&chunks, piece.moment).map(place);
        let cuts = Vec::from_iter(near.flat_map(|it| indexes[it].cuts.clone()));
        let cut = log::cut_at(&cuts, piece.moment).unwrap();
        for (group, place) in &cut.groups {
            let files = log::needed(&chunks, *group, place).unwrap();
            let start = files[0].0.part.as_ref().unwrap().start;
            assert_eq!(
                start + files.iter().map(|it| it.1).sum::<u64>(),
                place.offset
            );
        }
        cut.clone()
    }
}

pub(crate) fn true_time(cut: &Point) -> i64 {
    cut.groups.values().next().unwrap().offset as i64
}
