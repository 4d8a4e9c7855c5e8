//! The queue of future events, ordered by time and then by insertion.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::moment::Moment;

/// A queue of future events. They are large, so the heap orders only their indexes.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// The time and the sequence number as one key, and the place.
    heap: BinaryHeap<Reverse<(u128, usize)>>,
    places: Vec<Option<T>>,
    free: Vec<usize>,
    next: u64,
}

impl<T> Queue<T> {
    /// An empty queue.
    pub(crate) const fn new() -> Self {
        Self {
            heap: BinaryHeap::new(),
            places: Vec::new(),
            free: Vec::new(),
            next: 0,
        }
    }

    /// Schedules an event.
    pub(crate) fn push(&mut self, at: Moment, what: T) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.places.len() - 1
        });
        self.places[place] = Some(what);
        self.heap.push(Reverse((
            u128::from(at.0) << 64 | u128::from(self.next),
            place,
        )));
        self.next += 1;
    }

    /// Removes and returns the next event.
    pub(crate) fn pop(&mut self) -> Option<(Moment, T)> {
        let Reverse((key, place)) = self.heap.pop()?;
        self.free.push(place);
        Some((Moment((key >> 64) as u64), self.places[place].take()?))
    }
}
