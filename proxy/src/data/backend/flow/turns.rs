//! Orders the requests that wait for the window, so that sessions take turns.
//!
//! Each session has a *line*, whose order never changes. A line is due when a virtual clock has
//! advanced by the weight of its turn, and the one that is due first goes next. So a light request
//! overtakes heavy ones. That alone would make a heavy request wait for as long as all other lines
//! need to get its weight each. So the oldest entry goes next whenever the [`Allowance`] is spent.
//!
//! An entry can be *pinned*. No entry that has arrived after it overtakes it. A *suspended* line
//! gets no turn, and delays no other line.

use std::collections::{BTreeMap, HashMap, VecDeque};

use slotmap::{DefaultKey as LineKey, SlotMap};

use super::allowance::Allowance;

/// The weight after which a turn ends.
const TURN_WEIGHT: u64 = 2_000_000;
/// Lines with heavier turns than this go in the order of their arrival.
const WEIGHT_MAX: u64 = 8 * TURN_WEIGHT;

#[derive(Debug)]
struct Entry<T> {
    /// Its number in the order of arrival, from 1.
    arrival: u64,
    item: T,
}

#[derive(Debug)]
struct Line<T> {
    session: u64,
    /// Never empty.
    entries: VecDeque<Entry<T>>,
    /// The virtual time at which it began to wait.
    began: u64,
    /// The expected weight of its turn.
    weight: u64,
    /// The arrival of its last pinned entry, or 0.
    pinned_to: u64,
    is_suspended: bool,
}

impl<T> Line<T> {
    fn arrival(&self) -> u64 {
        self.entries.front().map_or(u64::MAX, |entry| entry.arrival)
    }

    fn is_pinned(&self) -> bool {
        self.arrival() <= self.pinned_to
    }

    fn rank(&self) -> Rank {
        Rank {
            due: self.began + self.weight,
            arrival: self.arrival(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    due: u64,
    arrival: u64,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    line: LineKey,
    /// The weight that it has had.
    served: u64,
    /// Its entries overtake another line if they have arrived after this one.
    rival: u64,
    /// It is a turn of the oldest line, which was not due.
    is_extra: bool,
}

/// The waiting entries of all sessions. Each line is in `turn`, in `pinned`, or in both `ranked`
/// and `unpinned`, unless it is suspended.
#[derive(Debug)]
pub(crate) struct Turns<T> {
    lines: SlotMap<LineKey, Line<T>>,
    by_session: HashMap<u64, LineKey>,
    /// The line of the last entry. A pipeline needs no further lookup.
    last: LineKey,
    turn: Option<Turn>,
    ranked: BTreeMap<Rank, LineKey>,
    /// The lines with a pinned entry, by the arrival of their first entry.
    pinned: BTreeMap<u64, LineKey>,
    /// The other lines, in the same order.
    unpinned: BTreeMap<u64, LineKey>,
    allowance: Allowance,
    clock: u64,
    arrivals: u64,
    len: usize,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self {
            lines: SlotMap::new(),
            by_session: HashMap::new(),
            last: LineKey::default(),
            turn: None,
            ranked: BTreeMap::new(),
            pinned: BTreeMap::new(),
            unpinned: BTreeMap::new(),
            allowance: Allowance::default(),
            clock: 0,
            arrivals: 0,
            len: 0,
        }
    }
}

impl<T> Turns<T> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns true if some entry is pinned.
    pub(crate) fn has_pinned(&self) -> bool {
        !self.pinned.is_empty() || self.is_next_pinned()
    }

    /// Returns true if a new entry of this session would have to follow another one.
    pub(crate) fn has_pinned_or(&self, session: u64) -> bool {
        self.by_session.contains_key(&session) || self.has_pinned()
    }

    /// Iterates over all entries, session by session.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let entries = self.lines.values().flat_map(|line| &line.entries);
        entries.map(|entry| &entry.item)
    }

    /// Iterates over the first entry of each session, with the number of its entries.
    pub(crate) fn heads(&self) -> impl Iterator<Item = (&T, usize)> {
        let lines = self.lines.values();
        lines.filter_map(|line| Some((&line.entries.front()?.item, line.entries.len())))
    }

    /// Iterates over the entries of a session.
    pub(crate) fn line_of(&self, session: u64) -> impl Iterator<Item = &T> {
        let line = self.by_session.get(&session).map(|key| &self.lines[*key]);
        let entries = line.into_iter().flat_map(|line| &line.entries);
        entries.map(|entry| &entry.item)
    }

    /// Appends an entry to the line of its session.
    #[inline]
    pub(crate) fn push(&mut self, session: u64, item: T) {
        self.arrivals += 1;
        self.len += 1;
        let entry = Entry {
            arrival: self.arrivals,
            item,
        };
        match self
            .lines
            .get_mut(self.last)
            .filter(|line| line.session == session)
        {
            Some(line) => line.entries.push_back(entry),
            None => self.push_to_other(session, entry),
        }
    }

    fn push_to_other(&mut self, session: u64, entry: Entry<T>) {
        if let Some(&key) = self.by_session.get(&session) {
            self.last = key;
            return self.lines[key].entries.push_back(entry);
        }
        self.last = self.lines.insert(Line {
            session,
            entries: VecDeque::from([entry]),
            began: self.clock,
            weight: 0,
            pinned_to: 0,
            is_suspended: false,
        });
        self.by_session.insert(session, self.last);
        self.list(self.last);
    }

    /// Pins the entries of a session up to the last one for which `test` holds, and no others.
    /// That ends its suspension.
    pub(crate) fn pin(&mut self, session: u64, test: impl Fn(&T) -> bool) {
        self.end_turn();
        let Some(&key) = self.by_session.get(&session) else {
            return;
        };
        self.unlist(key);
        let line = &mut self.lines[key];
        let last = line.entries.iter().rfind(|entry| test(&entry.item));
        line.pinned_to = last.map_or(0, |entry| entry.arrival);
        line.is_suspended = false;
        self.list(key);
    }

    /// Iterates over the line of the entry that [`Self::peek`] has returned.
    #[inline]
    pub(crate) fn line(&self) -> impl Iterator<Item = &T> {
        let entries = self.turn.map(|turn| self.lines[turn.line].entries.iter());
        entries.unwrap_or_default().map(|entry| &entry.item)
    }

    /// Suspends the line of the entry that [`Self::peek`] has returned.
    pub(crate) fn suspend(&mut self) {
        if let Some(turn) = self.turn {
            self.lines[turn.line].is_suspended = true;
        }
        self.end_turn();
    }

    /// Ends the suspension of all lines.
    pub(crate) fn resume_all(&mut self) {
        self.end_turn();
        let suspended = self.lines.iter().filter(|(_, line)| line.is_suspended);
        for key in Vec::from_iter(suspended.map(|(key, _)| key)) {
            self.lines[key].is_suspended = false;
            self.list(key);
        }
    }

    /// Returns true if the entry that [`Self::peek`] has returned is pinned.
    pub(crate) fn is_next_pinned(&self) -> bool {
        self.turn
            .is_some_and(|turn| self.lines[turn.line].is_pinned())
    }

    /// Returns the entry that goes next. Either [`Self::pop`] or [`Self::end_turn`] must follow.
    #[inline]
    pub(crate) fn peek(&mut self, weigh: impl FnMut(&T) -> u64) -> Option<&T> {
        if self.turn.is_none() || !self.pinned.is_empty() {
            self.begin_turn(weigh);
        }
        Some(&self.lines[self.turn?.line].entries.front()?.item)
    }

    /// Like [`Self::peek`], for the oldest pinned entry. It needs no allowance.
    pub(crate) fn peek_pinned(&mut self) -> Option<&T> {
        self.end_turn();
        let line = *self.pinned.values().next()?;
        self.unlist(line);
        self.turn = Some(Turn {
            line,
            served: 0,
            rival: u64::MAX,
            is_extra: false,
        });
        Some(&self.lines[line].entries.front()?.item)
    }

    fn begin_turn(&mut self, mut weigh: impl FnMut(&T) -> u64) {
        self.end_turn();
        // A line is weighed when it comes first, because estimates change while it waits.
        while let Some((_, &key)) = self.ranked.first_key_value() {
            let line = &mut self.lines[key];
            let weight = weigh(&line.entries[0].item).min(WEIGHT_MAX);
            if weight <= line.weight {
                break;
            }
            line.weight = weight;
            self.ranked.pop_first();
            self.ranked.insert(line.rank(), key);
        }
        let firsts = [self.ranked.values().next(), self.pinned.values().next()];
        let next = firsts.into_iter().flatten().copied();
        let due = next.min_by_key(|key| self.lines[*key].arrival());
        let Some((due, (_, oldest))) = due.zip(self.oldest()) else {
            return;
        };
        let may_go = due == oldest
            || self.allowance.has_credit()
            || (self.allowance).has_reserve_for(weigh(&self.lines[due].entries[0].item));
        let line = if may_go { due } else { oldest };
        self.unlist(line);
        self.turn = Some(Turn {
            line,
            served: 0,
            rival: self.oldest().map_or(u64::MAX, |(arrival, _)| arrival),
            is_extra: !may_go,
        });
    }

    /// Returns the listed line with the oldest entry, and the arrival of that.
    fn oldest(&self) -> Option<(u64, LineKey)> {
        let firsts = [&self.unpinned, &self.pinned].map(BTreeMap::first_key_value);
        let (arrival, key) = firsts.into_iter().flatten().min()?;
        Some((*arrival, *key))
    }

    /// Removes the entry that [`Self::peek`] has returned, and charges its session.
    #[inline]
    pub(crate) fn pop(&mut self, weight: u64) -> Option<T> {
        let turn = self.turn.as_mut()?;
        let line = &mut self.lines[turn.line];
        let entry = line.entries.pop_front()?;
        turn.served += weight;
        self.len -= 1;
        match entry.arrival > turn.rival {
            true => self.allowance.spend(weight),
            false => self.allowance.earn(weight),
        }
        let may_continue = line.arrival() < turn.rival || self.allowance.has_credit();
        if turn.served >= TURN_WEIGHT || line.entries.is_empty() || !may_continue {
            self.end_turn();
        }
        Some(entry.item)
    }

    /// Ends the present turn, so that a session that arrives meanwhile need not wait for it.
    pub(crate) fn end_turn(&mut self) {
        let Some(turn) = self.turn.take() else {
            return;
        };
        let (key, served) = (turn.line, turn.served);
        if served > 0 {
            // A heavy turn counts as an ordinary one. Otherwise the other heavy lines would become
            // due together, and a light request would wait for them all. An extra turn does not
            // count, for the same reason.
            if !turn.is_extra {
                self.clock += served.min(TURN_WEIGHT).div_ceil(self.lines.len() as u64);
            }
            let line = &mut self.lines[key];
            (line.began, line.weight) = (self.clock, served.min(WEIGHT_MAX));
        }
        self.list(key);
    }

    /// Removes the entries for which `test` holds, and returns them in the order of their arrival.
    pub(crate) fn take_if(&mut self, test: impl Fn(&T) -> bool) -> Vec<T> {
        self.end_turn();
        let mut taken = Vec::new();
        let is_affected = |line: &Line<T>| line.entries.iter().any(|entry| test(&entry.item));
        let affected = self.lines.iter().filter(|(_, line)| is_affected(line));
        for key in Vec::from_iter(affected.map(|(key, _)| key)) {
            self.unlist(key);
            let entries = &mut self.lines[key].entries;
            let (gone, kept): (VecDeque<_>, _) =
                entries.drain(..).partition(|entry| test(&entry.item));
            *entries = kept;
            taken.extend(gone);
            self.list(key);
        }
        self.len -= taken.len();
        taken.sort_by_key(|entry| entry.arrival);
        taken.into_iter().map(|entry| entry.item).collect()
    }

    /// Lets a line wait, or removes it if it is empty.
    fn list(&mut self, key: LineKey) {
        let line = &self.lines[key];
        if line.entries.is_empty() {
            self.by_session.remove(&line.session);
            self.lines.remove(key);
            if self.lines.is_empty() {
                self.allowance = Allowance::default();
            }
        } else if line.is_suspended {
            // It is listed when its suspension ends.
        } else if line.is_pinned() {
            self.pinned.insert(line.arrival(), key);
        } else {
            self.unpinned.insert(line.arrival(), key);
            self.ranked.insert(line.rank(), key);
        }
    }

    fn unlist(&mut self, key: LineKey) {
        let line = &self.lines[key];
        if line.is_suspended {
            return;
        }
        let listed = match line.is_pinned() {
            true => self.pinned.remove(&line.arrival()),
            false => (self.unpinned.remove(&line.arrival())).and(self.ranked.remove(&line.rank())),
        };
        debug_assert_eq!(
            listed,
            Some(key),
            "a line changes only while it is not listed"
        );
    }
}
