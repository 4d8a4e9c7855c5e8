//! The clients of one worker that wait in the proxy for a key, in the order of their arrival: for
//! an element, or for their turn to store a result from several groups.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;
use std::rc::Rc;

use bytes::Bytes;
use tokio::sync::Notify;

use crate::data::backend::notices::Listener;

/// Identifies a line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Name {
    pub db: u16,
    pub key: Bytes,
    /// Equal for the clients that compete for the same elements of the key.
    pub rivals: Bytes,
}

/// Wakes a client when a key has changed, or it has become the first in a line.
#[derive(Debug, Default)]
pub(crate) struct Signal(Notify);

impl Deref for Signal {
    type Target = Notify;

    fn deref(&self) -> &Notify {
        &self.0
    }
}

impl Listener for Signal {
    fn on_change(&self, _: Option<&[u8]>) {
        self.0.notify_one();
    }
}

/// The clients of a line, by ticket.
type Line = BTreeMap<u64, Rc<Signal>>;

/// The lines of one worker, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines(Rc<RefCell<HashMap<Name, Line>>>);

impl Lines {
    pub fn contains(&self, name: &Name) -> bool {
        self.0.borrow().contains_key(name)
    }

    /// Adds a client to the end of some lines. Its ticket is higher than all others.
    pub fn join(&self, names: Vec<Name>, ticket: u64) -> Place {
        let signal = Rc::<Signal>::default();
        for name in &names {
            let mut lines = self.0.borrow_mut();
            lines
                .entry(name.clone())
                .or_default()
                .insert(ticket, signal.clone());
        }
        Place {
            lines: self.clone(),
            names,
            ticket,
            signal,
        }
    }
}

/// A client's place in its lines. Dropping it wakes the clients that become the first.
#[derive(Debug)]
pub(crate) struct Place {
    lines: Lines,
    names: Vec<Name>,
    ticket: u64,
    pub signal: Rc<Signal>,
}

impl Place {
    /// Returns the keys for which this client is the first.
    pub fn leading_keys(&self) -> Vec<Bytes> {
        let lines = self.lines.0.borrow();
        let first = |name: &Name| Some(*lines.get(name)?.first_key_value()?.0);
        let leading = self
            .names
            .iter()
            .filter(|name| first(name) == Some(self.ticket));
        leading.map(|name| name.key.clone()).collect()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut lines = self.lines.0.borrow_mut();
        for name in &self.names {
            let Some(line) = lines.get_mut(name) else {
                continue;
            };
            line.remove(&self.ticket);
            match line.first_key_value() {
                Some((next, signal)) if *next > self.ticket => signal.notify_one(),
                Some(_) => {}
                None => drop(lines.remove(name)),
            }
        }
    }
}
