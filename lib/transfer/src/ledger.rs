//! Tracks which written keys are in sync at the target.
//!
//! A key that is never written needs no entry: its first copy stays right. A key that is written
//! becomes stale, and is read again. From then on it is in sync, and its later commands are sent to
//! the target unchanged. So a large key that is written all the time is read only once, and the
//! memory depends on the number of written keys. A command that overwrites a key, such as `SET`,
//! needs no read.

mod doubts;
mod routes;
mod streams;
mod unconfirmed;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use codis_core::command::Args;
use codis_core::time::Time;

use crate::caveats::Caveat;
use crate::meaning::{self, Expiry, Meaning};
use crate::pieces::{Followed, Pieces};
use crate::slots::Slots;
use doubts::Doubts;
pub(crate) use routes::Routes;
use streams::Streams;
use unconfirmed::Unconfirmed;

/// A key close to its TTL may have expired at only one of the servers, and the same command would
/// have different results. Such keys are read instead.
const FADES_BEFORE: Duration = Duration::from_secs(2);
/// The part of that time that a target may take for a command. The rest is for clocks that differ.
const DELAY_MAX: Duration = Duration::from_millis(1500);
/// No target takes this long for a command without failing.
const DELAY_NEVER: Duration = Duration::from_secs(120);
/// Entries of keys in sync. At this limit all are dropped, and a key is read again when it is
/// written again.
const IN_SYNC_MAX: usize = if cfg!(test) { 100 } else { 500_000 };

/// How often reading a collection in pieces may fail because a command changed unknown elements,
/// such as `ZPOPMIN`. Then the collection is dumped.
const DIVIDED_MAX: u32 = 3;
/// Stale keys of other databases that are skipped to fill one read. Writes to several databases
/// alternate, and a read of only the adjacent keys would be too small to keep up with them.
const SKIPPED_MAX: usize = 4000;

/// The current time by both clocks: the replication stream has absolute times.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// The monotonic one.
    pub now: Time,
    /// Milliseconds since 1970.
    pub date: u64,
}

/// A key with its database.
pub(crate) type Key = (u32, Box<[u8]>);

#[derive(Debug)]
enum Known {
    /// The key must be read.
    Stale,
    /// The target has the key as the source had it at the current offset.
    InSync {
        /// When its TTL gets too short to rely on that.
        until: Option<Time>,
    },
    /// The key is read in pieces.
    InPieces(Box<Pieces>),
    /// Unknown elements have changed while the key was read in pieces.
    Interrupted,
}

/// What to do with a command of the replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing.
    Drop,
    /// Send the command to the target.
    Forward {
        /// The index of the target.
        target: usize,
        /// The database.
        db: u32,
    },
    /// Remove one element from the list in argument 1 at the target.
    Pop {
        /// The index of the target.
        target: usize,
        /// The database.
        db: u32,
        /// `LPOP` or `RPOP`.
        command: &'static str,
    },
}

/// The state of the keys that were written.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The targets of the slots.
    pub routes: Routes,
    /// The databases that must be compared again. No command is forwarded to them.
    pub doubts: Doubts,
    /// The streams among the copied keys.
    pub streams: Streams,
    db: u32,
    keys: BTreeMap<u32, HashMap<Box<[u8]>, Known>>,
    stale: VecDeque<Key>,
    /// How often reading a collection in pieces has failed.
    interrupted: HashMap<Key, u32>,
    /// How often a target has evicted the pieces of a key.
    evicted: HashMap<Key, u32>,
    in_sync: usize,
    /// Entries were dropped, so a written key may have none.
    pub has_forgotten: bool,
    /// No command is forwarded before its keys were read.
    pub reads_first: bool,
    /// A target evicts keys, so no command is forwarded that derives one key from another.
    pub has_cache: bool,
    /// By target.
    unconfirmed: BTreeMap<usize, Unconfirmed>,
}

impl Ledger {
    /// Processes the next command of the replication stream.
    pub(crate) fn take<A: Args + ?Sized>(&mut self, clock: Clock, args: &A) -> Verdict {
        match meaning::of(args) {
            Meaning::Nothing => {}
            Meaning::Select(db) => self.db = db,
            Meaning::Flush => self.doubts.add([self.db]),
            Meaning::Swap(databases) => self.doubts.add(databases),
            Meaning::All => self.doubts.add_all(),
            Meaning::Keys(keys) if self.doubts.contains(self.db) => {
                self.mark_all_stale(self.db, args, &keys);
            }
            Meaning::Keys(keys) => return self.change(clock, args, &keys),
            Meaning::Opaque { keys, other_db } => {
                for db in std::iter::once(self.db).chain(other_db) {
                    self.mark_all_stale(db, args, &keys);
                }
            }
        }
        Verdict::Drop
    }

    /// Returns the caveat that a command of the stream causes, and the target of its key.
    pub(crate) fn caveat_of<A: Args + ?Sized>(&self, args: &A) -> Option<(usize, Caveat)> {
        let (key, caveat) = meaning::attaches(self.db, args)?;
        Some((self.routes.of(self.db, key)?, caveat))
    }

    /// Forwards a command if all its keys go to one target, and are in sync or overwritten.
    fn change<A: Args + ?Sized>(&mut self, clock: Clock, args: &A, keys: &[usize]) -> Verdict {
        let routes: Vec<_> = keys
            .iter()
            .map(|at| self.routes.of(self.db, args.get(*at)))
            .collect();
        let Some(target) = routes.iter().copied().flatten().next() else {
            return Verdict::Drop;
        };
        let is_alone = routes.iter().all(|route| *route == Some(target));
        let db = self.db;
        let names = keys.iter().map(|at| args.get(*at));
        let overwrites = is_alone && !self.reads_first && meaning::overwrites(args);
        if overwrites && !names.clone().any(|key| self.is_being_read(key)) {
            for key in names {
                self.overwrite(clock, key, meaning::expiry(args));
            }
            return Verdict::Forward { target, db };
        }
        let may_derive = self.has_cache && keys.len() > 1 && !meaning::overwrites(args);
        if is_alone && !may_derive && names.clone().all(|key| self.is_in_sync(clock, key)) {
            self.await_target(clock, target, args, keys);
            return Verdict::Forward { target, db };
        }
        // A long queue would be read again whenever an element moves to a list that is not in sync.
        if let (Some(command), Some(target)) = (meaning::pop(args), routes[0])
            && self.is_in_sync(clock, args.get(1))
        {
            self.await_target(clock, target, args, &[1]);
            self.follow_in_pieces(args, 2, false);
            return Verdict::Pop {
                target,
                db,
                command,
            };
        }
        let changed = if meaning::stores(args) { &[1] } else { keys };
        for at in changed {
            if self.follow_in_pieces(args, *at, keys.len() == 1) {
                return Verdict::Forward { target, db };
            }
        }
        Verdict::Drop
    }

    /// Records a forwarded command for keys in sync. It is right only if they have not expired
    /// when the target runs it.
    fn await_target<A>(&mut self, clock: Clock, target: usize, args: &A, keys: &[usize])
    where
        A: Args + ?Sized,
    {
        let (db, names) = (self.db, keys.iter().map(|at| args.get(*at)));
        let aged = names
            .clone()
            .filter_map(|key| self.age(clock, key, meaning::expiry(args)));
        let until = aged.min().filter(|until| *until < clock.now + DELAY_NEVER);
        let unconfirmed = self.unconfirmed.entry(target).or_default();
        unconfirmed.add(
            until.map(|it| it + DELAY_MAX),
            names.map(|key| (db, key.into())),
        );
    }

    /// Marks the key at argument `at` as stale, unless it is read in pieces that survive the
    /// command. Returns true if these need the command to be forwarded.
    fn follow_in_pieces<A: Args + ?Sized>(
        &mut self,
        args: &A,
        at: usize,
        may_forward: bool,
    ) -> bool {
        let pieces = self.pieces(self.db, args.get(at));
        match pieces.and_then(|pieces| pieces.follow(args, at)) {
            Some(Followed::Noted) => {}
            Some(Followed::Forward) if may_forward => return true,
            Some(Followed::Forward) | None => self.mark_stale(self.db, args.get(at)),
        }
        false
    }

    /// Marks the keys of the last command as stale, because its target cannot run it.
    pub(crate) fn reject<A: Args + ?Sized>(&mut self, args: &A) {
        if let Meaning::Keys(keys) = meaning::of(args) {
            self.mark_all_stale(self.db, args, &keys);
        }
    }

    fn mark_all_stale<A: Args + ?Sized>(&mut self, db: u32, args: &A, keys: &[usize]) {
        for at in keys {
            self.mark_stale(db, args.get(*at));
        }
    }

    /// Stops trusting the copies of all keys in a database. The caller must then mark as stale all
    /// keys that the source or a target has there.
    pub(crate) fn distrust(&mut self, db: u32) {
        let keys = self.keys.entry(db).or_default();
        let before = keys.len();
        keys.retain(|_, known| !matches!(known, Known::InSync { .. }));
        self.in_sync -= before - keys.len();
        for known in keys.values_mut() {
            if matches!(known, Known::InPieces(_)) {
                *known = Known::Interrupted;
            }
        }
    }

    fn entry(&mut self, db: u32, key: &[u8]) -> Option<&mut Known> {
        self.keys.get_mut(&db)?.get_mut(key)
    }

    fn is_in_sync(&mut self, clock: Clock, key: &[u8]) -> bool {
        let db = self.db;
        match self.entry(db, key) {
            Some(Known::InSync { until }) => until.is_none_or(|until| clock.now < until),
            Some(Known::Stale | Known::InPieces(_) | Known::Interrupted) | None => false,
        }
    }

    fn is_being_read(&mut self, key: &[u8]) -> bool {
        !matches!(self.entry(self.db, key), None | Some(Known::InSync { .. }))
    }

    fn overwrite(&mut self, clock: Clock, key: &[u8], expiry: Expiry) {
        let keys = self.keys.entry(self.db).or_default();
        if !keys.contains_key(key) {
            keys.insert(key.into(), Known::InSync { until: None });
            self.count_in_sync();
        }
        self.age(clock, key, expiry);
    }

    /// Records the new TTL of a key in sync. Returns when it would have faded by the old one.
    fn age(&mut self, clock: Clock, key: &[u8], expiry: Expiry) -> Option<Time> {
        let Known::InSync { until } = self.entry(self.db, key)? else {
            return None;
        };
        let new = match expiry {
            Expiry::Same => *until,
            Expiry::Never => None,
            Expiry::In(millis) => Some(fades(clock, millis)),
            Expiry::At(date) => Some(fades(clock, date.saturating_sub(clock.date))),
        };
        std::mem::replace(until, new)
    }

    /// A target has executed all that was forwarded. Keys for which that was too late become stale.
    pub(crate) fn confirm(&mut self, now: Time, target: usize) {
        let unconfirmed = self.unconfirmed.remove(&target).unwrap_or_default();
        for (db, key) in unconfirmed.into_late(now) {
            self.mark_stale(db, &key);
        }
    }

    /// Marks a key as stale.
    pub(crate) fn mark_stale(&mut self, db: u32, key: &[u8]) {
        if self.routes.of(db, key).is_none() {
            return;
        }
        let keys = self.keys.entry(db).or_default();
        match keys.get_mut(key) {
            Some(Known::Stale | Known::Interrupted) => return,
            Some(known @ Known::InPieces(_)) => {
                *known = Known::Interrupted;
                return;
            }
            Some(known @ Known::InSync { .. }) => {
                self.in_sync -= 1;
                *known = Known::Stale;
            }
            None => {
                keys.insert(key.into(), Known::Stale);
            }
        }
        self.stale.push_back((db, key.into()));
    }

    /// Marks a key as in sync; `ends_in` is its TTL. A key that was never written has no entry, and
    /// gets none.
    pub(crate) fn copied(&mut self, clock: Clock, db: u32, key: &[u8], ends_in: Option<u64>) {
        let until = ends_in.map(|millis| fades(clock, millis));
        let Some(known) = self.entry(db, key) else {
            return;
        };
        if !matches!(known, Known::InSync { .. }) {
            *known = Known::InSync { until };
            self.count_in_sync();
            if !self.interrupted.is_empty() {
                self.interrupted.remove(&(db, key.into()));
            }
        }
    }

    fn count_in_sync(&mut self) {
        self.in_sync += 1;
        if self.in_sync > IN_SYNC_MAX {
            self.in_sync = 0;
            self.has_forgotten = true;
            for keys in self.keys.values_mut() {
                keys.retain(|_, known| !matches!(known, Known::InSync { .. }));
            }
        }
    }

    /// Starts to read a key in pieces.
    pub(crate) fn divide(&mut self, db: u32, key: &[u8], pieces: Pieces) {
        let keys = self.keys.entry(db).or_default();
        if let Some(Known::InSync { .. }) = keys.insert(key.into(), Known::InPieces(pieces.into()))
        {
            self.in_sync -= 1;
        }
    }

    /// Whether a collection is read again because it was changed as a whole.
    pub(crate) fn has_interrupted(&self) -> bool {
        !self.interrupted.is_empty()
    }

    /// Whether to try to read a collection in pieces.
    pub(crate) fn can_divide(&self, db: u32, key: &[u8]) -> bool {
        let key = (db, key.into());
        self.interrupted.get(&key).max(self.evicted.get(&key)) < Some(&DIVIDED_MAX)
    }

    /// Counts a key whose pieces a target has evicted.
    pub(crate) fn count_eviction(&mut self, key: Key) {
        *self.evicted.entry(key).or_default() += 1;
    }

    /// The state of a key that is read in pieces. `None` if it must be read from the start.
    pub(crate) fn pieces(&mut self, db: u32, key: &[u8]) -> Option<&mut Pieces> {
        match self.entry(db, key)? {
            Known::InPieces(pieces) => Some(pieces),
            Known::Stale | Known::InSync { .. } | Known::Interrupted => None,
        }
    }

    /// Reads a key from the start.
    pub(crate) fn restart(&mut self, db: u32, key: &[u8]) {
        if self.routes.of(db, key).is_some() {
            let keys = self.keys.entry(db).or_default();
            match keys.insert(key.into(), Known::Stale) {
                Some(Known::Stale) => return,
                Some(Known::Interrupted | Known::InPieces(_)) => {
                    *self.interrupted.entry((db, key.into())).or_default() += 1;
                }
                Some(Known::InSync { .. }) => self.in_sync -= 1,
                None => {}
            }
            self.stale.push_back((db, key.into()));
        }
    }

    /// Whether a key has an entry.
    pub(crate) fn has(&self, db: u32, key: &[u8]) -> bool {
        self.keys
            .get(&db)
            .is_some_and(|keys| keys.contains_key(key))
    }

    /// Takes stale keys, all of one database; only those of `slots`, if given.
    pub(crate) fn stale(
        &mut self,
        max: usize,
        slots: Option<&Slots>,
    ) -> Option<(u32, Vec<Box<[u8]>>)> {
        let mut found: Option<(u32, Vec<Box<[u8]>>)> = None;
        let (mut others, mut skipped) = (Vec::new(), 0);
        while let Some((db, key)) = self.stale.pop_front() {
            let known = self.keys.get(&db).and_then(|keys| keys.get(&key));
            if !matches!(known, Some(Known::Stale)) {
                continue;
            }
            match &mut found {
                _ if slots.is_some_and(|slots| !slots.has_key(db, &key)) => others.push((db, key)),
                None => found = Some((db, vec![key])),
                Some((of, keys)) if *of == db => keys.push(key),
                Some(_) => {
                    others.push((db, key));
                    skipped += 1;
                }
            }
            let is_full = found.as_ref().is_some_and(|(_, keys)| keys.len() >= max);
            if is_full || skipped >= SKIPPED_MAX {
                break;
            }
        }
        for key in others.into_iter().rev() {
            self.stale.push_front(key);
        }
        found
    }

    /// Returns an upper bound on the number of stale keys.
    pub(crate) fn stale_len(&self) -> usize {
        self.stale.len()
    }

    /// Drops the entries of slots without a target.
    pub(crate) fn forget(&mut self) {
        let routes = &self.routes;
        self.streams.forget(routes);
        for (db, keys) in &mut self.keys {
            keys.retain(|key, _| routes.of(*db, key).is_some());
        }
        self.stale.retain(|(db, key)| routes.of(*db, key).is_some());
        for counts in [&mut self.interrupted, &mut self.evicted] {
            counts.retain(|(db, key), _| routes.of(*db, key).is_some());
        }
        let all = self.keys.values().flat_map(HashMap::values);
        self.in_sync = all
            .filter(|known| matches!(known, Known::InSync { .. }))
            .count();
    }
}

fn fades(clock: Clock, millis: u64) -> Time {
    (clock.now + Duration::from_millis(millis)).before(FADES_BEFORE)
}

#[cfg(test)]
mod tests;
