//! What other clients can cause at a session: the end of a blocking command, and invalidations.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use bytes::Bytes;
use codis_core::escape::unescape;
use codis_core::resp::{Protocol, Value};
use tokio::sync::oneshot;

use super::Session;
use crate::data::shared::inquiries::{Signal, SignalEffect};

/// The channel on which a RESP2 client receives invalidations.
pub(super) const INVALIDATIONS: &str = "__redis__:invalidate";

/// Whether a session is in a blocking command.
#[derive(Debug, Default)]
pub(super) enum Blocking {
    #[default]
    No,
    Waits,
    Unblocked {
        fails: bool,
        /// It is dropped unused if an attempt in flight finds an element.
        confirmation: oneshot::Sender<()>,
    },
}

/// Whether a session has taken a signal.
#[derive(Debug)]
pub(crate) enum Receipt {
    Refused,
    Taken,
    /// It is taken if this completes without an error.
    Pending(oneshot::Receiver<()>),
}

/// Lets `CLIENT UNBLOCK` reach a session until it is dropped.
#[derive(Debug)]
pub(crate) struct Unblockable(Rc<Session>);

impl Drop for Unblockable {
    fn drop(&mut self) {
        self.0.blocking.take();
    }
}

/// Encodes the RESP3 message that invalidates some keys, or all.
pub(crate) fn invalidation(keys: Option<Vec<Bytes>>) -> Bytes {
    Value::Push(vec![Value::bulk("invalidate"), key_list(keys)]).to_bytes_as(Protocol::Resp3)
}

fn key_list(keys: Option<Vec<Bytes>>) -> Value {
    keys.map_or(Value::Null, |keys| {
        Value::array(keys.into_iter().map(Value::bulk))
    })
}

impl Session {
    pub(crate) fn unblockable(self: &Rc<Self>) -> Unblockable {
        self.blocking.replace(Blocking::Waits);
        Unblockable(self.clone())
    }

    /// Returns the place of the last request, if any request waits for its reply.
    pub(crate) fn last_unanswered(&self) -> Option<u64> {
        let state = self.state.borrow();
        let ring = &state.busy.as_ref()?.ring;
        Some(ring.head() + (ring.len() as u64).checked_sub(1)?)
    }

    /// Returns true if the requests up to this place have been answered. A blocking command, which
    /// is always the last one, need not be.
    pub(crate) fn has_answered(&self, place: u64) -> bool {
        let is_blocked = !matches!(*self.blocking.borrow(), Blocking::No);
        let state = self.state.borrow();
        let ring = state.busy.as_ref().map(|it| &it.ring);
        self.is_closed() || ring.is_none_or(|it| it.head() > place || it.len() <= is_blocked.into())
    }

    pub(crate) fn is_unblocked(&self) -> bool {
        matches!(*self.blocking.borrow(), Blocking::Unblocked { .. })
    }

    /// Records that the blocking command ends without an element. Returns true if `CLIENT UNBLOCK`
    /// has asked for an error.
    pub(crate) fn confirm_unblocking(&self) -> bool {
        let Blocking::Unblocked {
            fails,
            confirmation,
        } = self.blocking.take()
        else {
            return false;
        };
        let _ = confirmation.send(());
        fails
    }

    /// Waits until the session is ending or unblocked. Only the session's job may wait for this.
    pub(crate) async fn interrupted(&self) {
        poll_fn(|cx| {
            if self.is_ending() || self.is_unblocked() {
                return Poll::Ready(());
            }
            self.job_waker.replace(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn signal(&self, signal: Signal) -> Receipt {
        if self.is_killed() || signal.owner.is_some_and(|user| !self.belongs_to(&user)) {
            return Receipt::Refused;
        }
        match signal.effect {
            SignalEffect::Unblock { fails } => return self.unblock(fails),
            SignalEffect::Invalidate(keys) => {
                let keys = keys.iter().map(|it| unescape(it).into());
                self.invalidate_each(keys, |it| self.invalidate(it));
            }
            SignalEffect::Flush => self.invalidate(None),
        }
        Receipt::Taken
    }

    fn unblock(&self, fails: bool) -> Receipt {
        if !matches!(*self.blocking.borrow(), Blocking::Waits) {
            return Receipt::Refused;
        }
        let (confirmation, confirmed) = oneshot::channel();
        self.blocking.replace(Blocking::Unblocked {
            fails,
            confirmation,
        });
        self.wake_job();
        Receipt::Pending(confirmed)
    }

    fn belongs_to(&self, user: &str) -> bool {
        match self.identity() {
            Some(identity) => identity.account.user.name() == user,
            // It becomes the default user with its first command, if that needs no login.
            None => {
                let is_logged_in = self.anonymous_for().is_none();
                user == codis_acl::DEFAULT && (is_logged_in || !self.local.shared.needs_login())
            }
        }
    }

    /// Sends one message for each key, since some libraries read only the first key of a message.
    /// Near the client's output limit, one message for all keys replaces the rest.
    pub(crate) fn invalidate_each(
        &self,
        keys: impl IntoIterator<Item = Bytes>,
        send: impl Fn(Option<Vec<Bytes>>),
    ) {
        let limit = self.local.settings.session_max_push_bytes.as_usize();
        for (number, key) in keys.into_iter().enumerate() {
            if number > 0 && limit > 0 && self.unread() + key.len() > limit - limit / 4 {
                return send(None);
            }
            send(Some(vec![key]));
        }
    }

    /// Like Redis, it sends a RESP2 client nothing unless that is a subscriber.
    fn invalidate(&self, keys: Option<Vec<Bytes>>) {
        if self.is_resp3() {
            self.push(&invalidation(keys));
        } else if self.has_subscriptions() {
            let message = [
                Value::bulk("message"),
                Value::bulk(INVALIDATIONS),
                key_list(keys),
            ];
            self.push(&Value::array(message).to_bytes_as(Protocol::Resp2));
        }
    }
}
