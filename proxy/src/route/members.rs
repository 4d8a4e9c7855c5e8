//! What the workers and the lease manager exchange about the members of one in-sync set. It is used
//! only while a member delivers no marks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::in_sync::vouch::Standing;

/// A failure counts for this many microseconds. One that persists is recorded again by then.
const FAILURE_LASTS: u64 = 3_000_000;

/// The last ticket of this process.
static TICKETS: AtomicU64 = AtomicU64::new(0);

/// The members by their index in the set.
#[derive(Debug, Default)]
pub(crate) struct Members(Mutex<BTreeMap<u8, Member>>);

#[derive(Debug, Default)]
struct Member {
    ticket: u64,
    standing: Standing,
    failure: Option<(u64, String)>,
}

impl Members {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u8, Member>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Draws a ticket for the next lease requests.
    pub(crate) fn draw_ticket(&self, index: u8) -> u64 {
        let mut members = self.lock();
        let ticket = TICKETS.fetch_add(1, Ordering::AcqRel) + 1;
        members.entry(index).or_default().ticket = ticket;
        ticket
    }

    pub(crate) fn standing(&self, index: u8) -> Standing {
        let standing = self.lock().get(&index).map(|it| it.standing);
        standing.unwrap_or_default()
    }

    /// Passes each member's last ticket to `ask`, and stores the result. Returns true if workers
    /// should act on it at once.
    pub(crate) fn exchange(&self, mut ask: impl FnMut(u8, u64) -> Standing) -> bool {
        let mut is_urgent = false;
        for (index, member) in self.lock().iter_mut() {
            let (old, new) = (member.standing, ask(*index, member.ticket));
            is_urgent |= new.vouched > old.vouched || (new.is_lost && !old.is_lost);
            member.standing = new;
        }
        is_urgent
    }

    /// Records why a member's marks do not arrive.
    pub(crate) fn note_failure(&self, index: u8, now: u64, reason: &str) {
        self.lock().entry(index).or_default().failure = Some((now, reason.to_owned()));
    }

    /// Returns the recent failures of members for which sentinels have vouched.
    pub(crate) fn failures(&self, now: u64) -> Vec<(u8, String)> {
        let recent = |(index, member): (&u8, &Member)| {
            let (at, reason) = member.failure.as_ref()?;
            let counts = now < at + FAILURE_LASTS && member.standing.vouched > 0;
            counts.then(|| (*index, reason.clone()))
        };
        self.lock().iter().filter_map(recent).collect()
    }
}
