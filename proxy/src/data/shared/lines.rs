//! The clients of a proxy that wait for a key, in the order of their arrival: for an element, or
//! for their turn to store a result from several groups.
//!
//! Only the first client of a line takes from the key, as long as it is one that has had to wait.
//! Clients that join while elements are flowing then run in parallel.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

/// The requests of other proxies that are remembered.
const PLEAS_MAX: usize = 4096;
/// The longest time for which a client yields to another proxy.
const YIELD_MAX: Duration = Duration::from_millis(250);

/// Identifies a line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Name {
    pub db: u16,
    pub key: Bytes,
    /// Equal for the clients that compete for the same elements of the key.
    pub rivals: Bytes,
}

impl Name {
    /// Names the line to other proxies, without revealing the key.
    fn digest(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for part in [&self.db.to_le_bytes()[..], &self.rivals, &self.key] {
            hasher.update(part);
        }
        hasher.finalize()
    }
}

/// A proxy's request that the others leave the next element of a line to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plea {
    pub digest: u32,
    /// How often in a row its first client has come too late.
    pub losses: u32,
    /// The time that this client needs to take an element.
    pub micros: u32,
}

/// What a client may do with one of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// It listens to the key, and takes from it.
    First,
    /// It may take from the key.
    Passing,
    /// An earlier client is waiting for the key.
    Behind,
}

#[derive(Debug, Default)]
struct Line {
    /// The signal of each client, by ticket.
    clients: BTreeMap<u64, Arc<Notify>>,
    /// The clients up to this ticket are served one at a time.
    waiting_to: u64,
    /// When the key got an element, as a ticket number, unless it was found empty since.
    ready_at: Option<u64>,
}

impl Line {
    fn first(&self) -> u64 {
        self.clients.keys().next().copied().unwrap_or(0)
    }

    fn turn(&self, ticket: u64) -> Turn {
        match self.first() {
            first if first == ticket => Turn::First,
            first if first > self.waiting_to => Turn::Passing,
            _ => Turn::Behind,
        }
    }

    fn remove(&mut self, ticket: u64) {
        let was_first = self.first() == ticket;
        self.clients.remove(&ticket);
        let ends_waiting = ticket <= self.waiting_to && self.first() > self.waiting_to;
        let woken = match (was_first, ends_waiting) {
            (false, _) => 0,
            (true, false) => 1,
            (true, true) => usize::MAX,
        };
        let signals = self.clients.values().take(woken);
        signals.for_each(|signal| signal.notify_one());
    }
}

#[derive(Debug, Default)]
struct State {
    lines: HashMap<Name, Line>,
    last_ticket: u64,
    /// By digest. A plea outlives the line, since a consumer leaves that after each element.
    pleas: HashMap<u32, Plea>,
}

/// The lines of all workers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines(Arc<Mutex<State>>);

impl Lines {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a client to the end of a line for each key. Without `rivals` it competes with none.
    pub(crate) fn join(&self, db: u16, keys: &[Bytes], rivals: Option<Bytes>) -> Place {
        let (signal, mut state) = (Arc::<Notify>::default(), self.state());
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        let rivals = rivals.unwrap_or_else(|| ticket.to_string().into());
        let join = |key: &Bytes| {
            let (key, rivals) = (key.clone(), rivals.clone());
            let name = Name { db, key, rivals };
            let line = state.lines.entry(name.clone()).or_default();
            line.clients.insert(ticket, signal.clone());
            name
        };
        Place {
            names: keys.iter().map(join).collect(),
            lines: self.clone(),
            ticket,
            signal,
        }
    }

    /// Remembers the plea of another proxy, unless one with more losses is pending.
    pub(crate) fn remember(&self, plea: Plea) {
        let pleas = &mut self.state().pleas;
        if pleas.len() >= PLEAS_MAX {
            pleas.clear();
        }
        let kept = pleas.entry(plea.digest).or_insert(plea);
        if kept.losses < plea.losses {
            *kept = plea;
        }
    }
}

/// A client's place in its lines. Dropping it wakes the clients whose turn comes.
#[derive(Debug)]
pub(crate) struct Place {
    lines: Lines,
    names: Vec<Name>,
    ticket: u64,
    pub signal: Arc<Notify>,
}

impl Place {
    /// Returns its turn for each key.
    pub(crate) fn turns(&self) -> Vec<Turn> {
        let state = self.lines.state();
        let turn = |name| state.lines[name].turn(self.ticket);
        self.names.iter().map(turn).collect()
    }

    /// Records that the keys that it may take from are empty, so that all their clients wait.
    pub(crate) fn note_empty(&self) {
        self.each_line(|line, turn| {
            if turn != Turn::Behind {
                (line.waiting_to, line.ready_at) = (u64::MAX, None);
            }
        });
    }

    /// Records that its key with this number seems to have an element.
    pub(crate) fn note_ready(&self, key: usize) {
        let state = &mut *self.lines.state();
        if let Some(line) = state.lines.get_mut(&self.names[key]) {
            state.last_ticket += 1;
            line.ready_at.get_or_insert(state.last_ticket);
        }
    }

    /// Returns the numbers of its keys, first those that have got elements, in that order. One
    /// Redis serves a waiting client in this order too.
    pub(crate) fn by_readiness(&self) -> Vec<usize> {
        let state = self.lines.state();
        let mut keys: Vec<usize> = (0..self.names.len()).collect();
        keys.sort_by_cached_key(|key| state.lines[&self.names[*key]].ready_at.unwrap_or(u64::MAX));
        keys
    }

    /// Lets the clients behind it try its key with this number, until one finds that empty.
    pub(crate) fn let_pass(&self, key: usize) {
        let mut state = self.lines.state();
        let line = state.lines.get_mut(&self.names[key]);
        if let Some(line) = line.filter(|line| line.first() == self.ticket) {
            line.waiting_to = 0;
            let behind = line.clients.values().skip(1);
            behind.for_each(|signal| signal.notify_one());
        }
    }

    /// Records that it has got an element, so that more may follow for the clients that join next.
    pub(crate) fn note_served(&self) {
        self.each_line(|line, turn| {
            if let (Turn::First, Some(last)) = (turn, line.clients.keys().next_back()) {
                line.waiting_to = line.waiting_to.min(*last);
            }
        });
    }

    fn each_line(&self, visit: impl Fn(&mut Line, Turn)) {
        let mut state = self.lines.state();
        for name in &self.names {
            if let Some(line) = state.lines.get_mut(name) {
                let turn = line.turn(self.ticket);
                visit(line, turn);
            }
        }
    }

    /// Returns the plea for its key with this number.
    pub(crate) fn plea(&self, key: usize, losses: u32, needs: Duration) -> Plea {
        Plea {
            digest: self.names[key].digest(),
            losses,
            micros: needs.min(YIELD_MAX).as_micros() as u32,
        }
    }

    /// Returns for how long it leaves the key with this number to another proxy, whose client has
    /// lost more often.
    pub(crate) fn take_plea(&self, key: usize, losses: u32) -> Option<Duration> {
        let plea = self.lines.state().pleas.remove(&self.names[key].digest())?;
        (plea.losses > losses).then(|| Duration::from_micros(plea.micros.into()).min(YIELD_MAX))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.lines.state();
        for name in &self.names {
            if let Some(line) = state.lines.get_mut(name) {
                line.remove(self.ticket);
                if line.clients.is_empty() {
                    state.lines.remove(name);
                }
            }
        }
    }
}
