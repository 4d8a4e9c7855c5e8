//! The limited room of the Sentinel port. Libraries leak connections to sentinels, and those must
//! not keep new applications from finding a proxy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// How long refusals count as recent after the last one.
const RECENT_FOR: Duration = Duration::from_secs(60);

/// The connections to the port.
#[derive(Debug, Default)]
pub(in crate::control) struct Seats(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    taken: usize,
    /// Increases with each activity of a client.
    turn: u64,
    /// The connections without a subscription, by the turn of their last activity.
    idle: BTreeMap<u64, Arc<Notify>>,
    refused: u64,
    /// The refusals in a row, and the time of the last one.
    recent: Option<(u64, Instant)>,
}

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub(super) struct Seat {
    seats: Arc<Seats>,
    turn: u64,
    /// Notified when the connection must close.
    pub evicted: Arc<Notify>,
}

impl Seats {
    /// Returns a seat. At the limit, the longest idle connection without a subscription loses its.
    pub(super) fn take(self: &Arc<Self>, limit: usize) -> Option<Seat> {
        let mut state = self.state();
        if state.taken >= limit {
            state.idle.pop_first()?.1.notify_one();
        }
        state.taken += 1;
        let evicted = Arc::<Notify>::default();
        Some(Seat {
            seats: self.clone(),
            turn: state.list(&evicted),
            evicted,
        })
    }

    pub(super) fn note_refusal(&self) {
        let recent = self.recent_refusals();
        let mut state = self.state();
        state.refused += 1;
        state.recent = Some((recent + 1, Instant::now()));
    }

    pub(crate) fn taken(&self) -> usize {
        self.state().taken
    }

    pub(crate) fn refusals(&self) -> u64 {
        self.state().refused
    }

    pub(crate) fn recent_refusals(&self) -> u64 {
        let recent = self.state().recent;
        recent
            .filter(|it| it.1.elapsed() < RECENT_FOR)
            .map_or(0, |it| it.0)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn list(&mut self, evicted: &Arc<Notify>) -> u64 {
        self.turn += 1;
        self.idle.insert(self.turn, evicted.clone());
        self.turn
    }
}

impl Seat {
    /// Records that the client has sent something.
    pub(crate) fn note_activity(&mut self, is_subscribed: bool) {
        let mut state = self.seats.state();
        state.idle.remove(&self.turn);
        if !is_subscribed {
            self.turn = state.list(&self.evicted);
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut state = self.seats.state();
        state.idle.remove(&self.turn);
        state.taken -= 1;
    }
}
