//! When a session gets a turn of its worker.

use std::rc::Rc;
use std::time::Duration;

use super::Session;

impl Session {
    /// Schedules the session: replies are there, room has come, or the worker stops.
    pub(crate) fn wake(&self) {
        if let Some(id) = self.peer_id.get()
            && !self.woken.replace(true)
        {
            self.local.ready_set.session(id);
        }
    }

    pub(crate) fn wake_after(self: &Rc<Self>, pause: Duration) {
        let session = self.clone();
        tokio::task::spawn_local(async move {
            tokio::time::sleep(pause).await;
            session.wake();
        });
    }

    /// Starts the session's turn. Wake-ups during the turn are handled in the same turn.
    pub(crate) fn begin_turn(&self) {
        self.woken.set(true);
        self.again.set(false);
    }

    /// Schedules another turn after this one.
    pub(crate) fn wants_more(&self) {
        self.again.set(true);
    }

    pub(crate) fn end_turn(&self) {
        self.woken.set(false);
        if self.again.get() {
            self.wake();
        }
    }
}
