//! The sessions and links of a worker that need a turn without a socket event.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use tokio::sync::Notify;

use super::poller::PeerId;

/// The sessions and links of one worker that want a turn.
#[derive(Debug, Default)]
pub(crate) struct ReadySet {
    sessions: RefCell<VecDeque<PeerId>>,
    links: RefCell<VecDeque<PeerId>>,
    /// The links that want a turn at a later time.
    timed: RefCell<Vec<(PeerId, u64)>>,
    /// Whether the driver is running and reads the set anyway.
    pub(crate) driving: Cell<bool>,
    filled: Notify,
}

impl ReadySet {
    /// Schedules a session. Must not be called again before that turn.
    pub(crate) fn session(&self, id: PeerId) {
        self.sessions.borrow_mut().push_back(id);
        self.tell();
    }

    /// Schedules a link. Must not be called again before that turn.
    pub(crate) fn link(&self, id: PeerId) {
        self.links.borrow_mut().push_back(id);
        self.tell();
    }

    /// Schedules a link for `time`, instead of an earlier such call. Call it during its turn.
    pub(crate) fn link_at(&self, id: PeerId, time: u64) {
        let mut timed = self.timed.borrow_mut();
        timed.retain(|(other, _)| *other != id);
        timed.push((id, time));
    }

    /// Returns the earliest time for which a link is scheduled.
    pub(crate) fn next_time(&self) -> Option<u64> {
        self.timed.borrow().iter().map(|(_, time)| *time).min()
    }

    /// Adds the links whose time has come.
    pub(crate) fn add_due(&self, now: u64) {
        let mut timed = self.timed.borrow_mut();
        for (id, _) in timed.extract_if(.., |(_, time)| *time <= now) {
            self.links.borrow_mut().push_back(id);
        }
    }

    fn tell(&self) {
        if !self.driving.get() {
            self.filled.notify_one();
        }
    }

    pub(crate) fn sessions(&self) -> usize {
        self.sessions.borrow().len()
    }

    pub(crate) fn links(&self) -> usize {
        self.links.borrow().len()
    }

    pub(crate) fn any(&self) -> bool {
        self.sessions() + self.links() > 0
    }

    pub(crate) fn take_session(&self) -> Option<PeerId> {
        self.sessions.borrow_mut().pop_front()
    }

    pub(crate) fn take_link(&self) -> Option<PeerId> {
        self.links.borrow_mut().pop_front()
    }

    /// Waits until something was added outside of the driver.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }
}
