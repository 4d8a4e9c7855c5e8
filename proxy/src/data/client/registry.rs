//! The sessions of one worker, and their timeouts.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::data::routing::dispatch::Router;
use crate::data::session::local::Local;
use crate::data::session::{Receipt, Session};

/// A session that has read nothing for this long is not in the middle of a request.
const QUIET_MIN: Duration = Duration::from_millis(500);
/// A client counts as unblocked after this time, although it still waits for a server's reply.
const UNBLOCK_MAX: Duration = Duration::from_secs(1);
const DRAIN_POLL: Duration = Duration::from_millis(1);

/// The sessions of one worker.
#[derive(Debug)]
pub(crate) struct Clients {
    pub local: Rc<Local>,
    pub router: Rc<Router>,
    /// True once no more clients are accepted.
    pub closing: watch::Sender<bool>,
    /// The number of refused clients that are about to be closed.
    pub(super) lingering: Cell<usize>,
    sessions: RefCell<HashMap<u64, Rc<Session>>>,
    has_closed_resp3: Cell<bool>,
    /// The version of the users' rules that all sessions follow.
    rules: Cell<u64>,
}

impl Clients {
    pub(crate) fn new(router: Rc<Router>) -> Self {
        Self {
            local: router.local.clone(),
            router,
            closing: watch::Sender::new(false),
            lingering: Cell::new(0),
            sessions: RefCell::default(),
            has_closed_resp3: Cell::new(false),
            rules: Cell::new(0),
        }
    }

    /// Creates a session with an id that is unique in the product.
    pub(super) fn new_session(&self, peer: Option<SocketAddr>) -> Rc<Session> {
        let id = self
            .local
            .shared
            .next_client
            .fetch_add(1, Ordering::Relaxed);
        Rc::new(Session::new(id, peer, self.local.clone()))
    }

    /// Lists and closes clients for the control side, for as long as the worker lives.
    pub(crate) async fn answer_censuses(self: Rc<Self>) {
        let Some(mut censuses) = self.local.port.censuses.take_receiver() else {
            return;
        };
        while let Some(census) = censuses.recv().await {
            self.local.tick();
            let mut clients = self.local.peers.clients();
            clients.retain(|client| census.filter.matches(client));
            for client in clients.iter().filter(|_| census.kills) {
                self.sessions
                    .borrow()
                    .get(&client.id)
                    .inspect(|it| it.kill());
            }
            let _ = census.answer.send(clients);
        }
    }

    /// Reports when the requests that are in flight at each question have been answered.
    pub(crate) async fn answer_drains(self: Rc<Self>) {
        let Some(mut drains) = self.local.port.drains.take_receiver() else {
            return;
        };
        while let Some(answer) = drains.recv().await {
            let last = |it: &Rc<Session>| Some((it.clone(), it.last_unanswered()?));
            let mut busy = Vec::from_iter(self.sessions.borrow().values().filter_map(last));
            while !busy.is_empty() && !answer.is_closed() {
                sleep(DRAIN_POLL).await;
                busy.retain(|(session, last)| !session.has_answered(*last));
            }
            let _ = answer.send(());
        }
    }

    /// Passes signals to the clients of this worker, for as long as it lives.
    pub(crate) async fn deliver_letters(self: Rc<Self>) {
        let Some(mut letters) = self.local.port.letters.take_receiver() else {
            return;
        };
        while let Some((signal, answer)) = letters.recv().await {
            self.local.tick();
            let session = self.sessions.borrow().get(&signal.to).cloned();
            match session.map_or(Receipt::Refused, |it| it.signal(signal)) {
                Receipt::Pending(confirmed) => drop(tokio::task::spawn_local(async move {
                    let confirmed = timeout(UNBLOCK_MAX, confirmed).await;
                    let _ = answer.send(!matches!(confirmed, Ok(Err(_))));
                })),
                receipt => drop(answer.send(matches!(receipt, Receipt::Taken))),
            }
        }
    }

    pub(super) fn insert(&self, session: Rc<Session>) {
        self.sessions.borrow_mut().insert(session.id, session);
    }

    pub(super) fn remove(&self, session: &Rc<Session>) {
        if session.close() {
            self.router.backends.discard_replies(session);
        }
        self.sessions.borrow_mut().remove(&session.id);
    }

    /// Returns true if there is neither a session nor a handshake that will start one.
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.borrow().is_empty() && self.local.counters().tls.in_progress.get() == 0
    }

    /// Closes the RESP3 sessions once a server turns out not to support RESP3. When their clients
    /// reconnect, `HELLO 3` is refused.
    pub(crate) fn close_resp3(&self) {
        if self.local.shared.lacks_resp3() && !self.has_closed_resp3.replace(true) {
            let sessions = self.sessions.borrow();
            sessions
                .values()
                .filter(|it| it.is_resp3())
                .for_each(|it| it.kill());
        }
    }

    /// Applies new rules of users to all sessions, including those that send nothing.
    pub(crate) fn apply_rules(&self) {
        let version = self.local.shared.users.version();
        if self.rules.replace(version) != version {
            for session in self.sessions.borrow().values() {
                session.identity();
            }
        }
    }

    /// Closes the sessions that lose nothing by it. New and busy ones are still served.
    pub(crate) fn close_quiet(&self) {
        for session in self.sessions.borrow().values() {
            let (read, _) = session.idle();
            if read >= QUIET_MIN.as_micros() as u64 {
                session.leave();
            }
        }
    }

    /// Schedules the sessions that `session_max_buffered` affects, so that they free memory.
    pub(crate) fn wake_largest(&self) {
        let sessions = self.sessions.borrow();
        let largest = self.local.shared.largest_sessions().into_iter();
        for session in largest.filter_map(|id| sessions.get(&id)) {
            session.wake();
        }
    }

    /// Schedules the clients that have closed, if some of them must free their descriptors.
    pub(crate) fn wake_departed(&self) {
        if super::departed::are_too_many(&self.local.shared) {
            for session in self.sessions.borrow().values() {
                if session.has_hung_up() && session.is_delayed() {
                    session.wake();
                }
            }
        }
    }

    /// Closes the sessions that have timed out.
    pub(crate) fn close_expired(&self) {
        let (settings, shared) = (&self.local.settings, &self.local.shared);
        let recv = settings.session_recv_timeout.duration().as_micros() as u64;
        let send = settings.session_send_timeout.duration().as_micros() as u64;
        let login = settings.session_auth_timeout.duration().as_micros() as u64;
        let limits_login = login > 0 && shared.needs_login();
        for session in self.sessions.borrow().values() {
            let is_late = limits_login && session.anonymous_for().is_some_and(|it| it > login);
            if is_late && !session.is_killed() {
                let closed = &shared.users.closed_anonymous;
                closed.fetch_add(1, Ordering::Relaxed);
            }
            let (read, unread) = session.idle();
            let is_silent = recv > 0 && read > recv && !session.is_listening();
            let timed_out = is_silent || (send > 0 && unread.unwrap_or(0) > send);
            if timed_out || is_late {
                tracing::debug!(session = session.id, "session timed out");
                session.kill();
            }
        }
    }
}
