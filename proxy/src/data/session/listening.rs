//! Sessions that wait for something other than a prompt reply: an element, or messages.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::Session;

/// Exempts a session from `session_recv_timeout` until it is dropped.
#[derive(Debug)]
pub(crate) struct Listening(Rc<Session>);

impl Drop for Listening {
    fn drop(&mut self) {
        let session = &self.0;
        session.listening.set(session.listening.get() - 1);
        session.read_at.set(session.local.now());
    }
}

impl Session {
    pub(crate) fn listen(self: &Rc<Self>) -> Listening {
        self.listening.set(self.listening.get() + 1);
        Listening(self.clone())
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.listening.get() > 0
    }

    /// Sends a message that answers no request. It follows the replies that are complete, and
    /// overtakes the others. A client that leaves too much unread is disconnected.
    pub(crate) fn push(&self, message: &Bytes) {
        let mut state = self.state.borrow_mut();
        if state.last || self.closed.get() || self.killed.get() {
            return;
        }
        let out = &mut state.busy(&self.local).out;
        if out.is_empty() {
            self.write_at.set(self.local.now());
        }
        let limit = self.local.settings.session_max_push_bytes.as_usize();
        if limit > 0 && out.len() > limit {
            tracing::info!(
                session = self.id,
                client = self.peer(),
                "closing a client that does not read its messages, see session_max_push_bytes"
            );
            return self.kill();
        }
        out.push(message);
        self.wake();
    }

    /// Returns the places whose replies a message would overtake now. They end at the place of the
    /// next request.
    pub(crate) fn places(&self) -> Range<u64> {
        let state = self.state.borrow();
        state.busy.as_ref().map_or(state.next, |it| it.ring.head())..state.next
    }

    /// Records that the client has closed its side of the connection.
    pub(crate) fn hang_up(&self) {
        if !self.hung_up.replace(true) {
            self.local.hang_ups.update(|count| count + 1);
            self.local.hung_up.update(|count| count + 1);
        }
        self.wake_job();
    }

    /// Returns true if the client has closed its side, so that it may not read a reply.
    pub(crate) fn has_hung_up(&self) -> bool {
        self.hung_up.get()
    }

    /// Returns true if the client has hung up, or the proxy stops.
    pub(crate) fn is_ending(&self) -> bool {
        self.hung_up.get() || self.leaving.get()
    }

    pub(super) fn wake_job(&self) {
        if let Some(waker) = self.job_waker.take() {
            waker.wake();
        }
    }

    /// Excludes the time so far from the statistics of the oldest request.
    pub(crate) fn restart_clock(&self) {
        self.progress_at.set(self.local.now());
        if let Some(busy) = &mut self.state.borrow_mut().busy {
            busy.ring.restart_clock(self.local.now());
        }
    }
}
