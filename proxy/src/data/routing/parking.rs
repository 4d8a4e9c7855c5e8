//! Requests that wait for a slot, and their limits of time and memory.
//!
//! Requests for a held slot are parked until another table opens it. They share their limits with
//! the requests for migrating slots ([`super::migrate`]): `slot_wait_max_bytes`, divided among the
//! workers, and `slot_wait_timeout`. A request beyond the memory limit is refused instead of
//! delayed, so that its session continues with requests for other slots.

use std::rc::Rc;

use bytes::Bytes;

use super::dispatch::{Rejection, Router};
use crate::data::reply::{self, Outcome, Reply};
use crate::data::request::Request;
use crate::data::request::raw::Raw;
use crate::route::Table;

/// The memory of a waiting request besides its bytes: itself, and its places in queue and ring.
const OVERHEAD_BYTES: usize = 256;

/// A request of this size has most of its buffer to itself.
const SHARED_BYTES_MIN: usize = 64 * 1024;

/// Returns the memory that a request of `len` bytes takes while it waits.
pub(crate) const fn weight(len: usize) -> usize {
    len + OVERHEAD_BYTES
}

impl Router {
    /// Admits one more request of `len` bytes to wait for a slot.
    pub(crate) fn admit_waiting(&self, len: usize) -> Result<(), Rejection> {
        let (_, bytes) = self.slot_waiting();
        let workers = self.local.shared.started().count().max(1);
        let limit = self.local.settings.slot_wait_max_bytes.as_usize() / workers;
        if bytes + weight(len) > limit {
            self.local.counters().slot_refusals.add(1);
            return Err(Rejection::failed(reply::SLOT_WAIT_FULL));
        }
        Ok(())
    }

    /// Returns the number of requests that wait for a slot, and their memory.
    pub(crate) fn slot_waiting(&self) -> (usize, usize) {
        let (parked, queues) = (self.parked.borrow(), self.queues.borrow());
        let parked_bytes = parked.bytes() + parked.len() * OVERHEAD_BYTES;
        (parked.len() + queues.len(), parked_bytes + queues.bytes())
    }

    /// Returns when the oldest parked request began to wait.
    pub(crate) fn parked_since(&self) -> Option<u64> {
        self.parked.borrow().front().map(|request| request.since)
    }

    /// Keeps a request until its slot is open.
    pub(super) fn park(&self, mut request: Request) {
        // A small request shares a buffer with others, which must not stay allocated for it.
        if request.raw.len() < SHARED_BYTES_MIN {
            request.raw = Raw::from(Bytes::copy_from_slice(&request.raw));
        }
        self.parked.borrow_mut().push(request);
    }

    /// Removes the requests with a slot that `table` no longer holds.
    pub(super) fn take_opened(&self, table: &Table) -> Vec<Request> {
        let is_open =
            |it: &Request| it.any_slot(|slot| !table.route(slot).hold_for(it.db).is_held());
        self.parked.borrow_mut().take_if(is_open)
    }

    /// Returns how long a request may wait for a slot, in microseconds.
    pub(crate) fn wait_limit(&self) -> u64 {
        self.local.settings.slot_wait_timeout.duration().as_micros() as u64
    }

    /// Returns true if a request that began to wait at `since` has waited for too long.
    pub(super) fn is_late(&self, since: u64) -> bool {
        self.local.now().saturating_sub(since) > self.wait_limit()
    }

    /// Fails the requests that have waited too long for a slot.
    pub(crate) fn sweep(self: &Rc<Self>) {
        let expired = {
            let mut parked = self.parked.borrow_mut();
            parked.take_if(Request::is_moot);
            parked.take_expired(self.local.now(), self.wait_limit())
        };
        for request in expired {
            self.local.counters().slot_timeouts.add(1);
            request.finish(Reply::Shared(reply::SLOT_LOCKED), Outcome::Failed);
        }
        self.sweep_queues();
    }
}
