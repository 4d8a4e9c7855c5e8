//! `REDIRECT`: sends the invalidations of a client to another one, which may be at any proxy.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::escape::escape;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};

use crate::data::jobs::{Task, others};
use crate::data::reply::{self, Failure};
use crate::data::session::Session;
use crate::data::shared::inquiries::{Home, Inquiry, Signal, SignalEffect};

/// If more keys wait than fit into this, the rest is replaced by a message for all keys.
const PENDING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory of the keys in one signal.
const SIGNAL_BYTES_MAX: usize = 1024 * 1024;
/// The memory of a waiting key besides its name.
const KEY_BYTES: usize = 32;
/// How often and how long a proxy that does not answer is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(600);

const NO_SUCH_CLIENT: &str = "ERR The client ID you want redirect to does not exist";

/// The way to the recipient. What waits when it is dropped is still sent.
#[derive(Debug)]
pub(crate) struct Redirect(Rc<Outbox>);

#[derive(Debug, Default)]
struct Outbox {
    pending: RefCell<Pending>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    keys: VecDeque<Bytes>,
    bytes: usize,
    /// All keys are invalid.
    is_all: bool,
    is_last: bool,
}

impl Pending {
    fn next_effect(&mut self) -> Option<SignalEffect> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while let Some(key) = self
            .keys
            .pop_front_if(|it| bytes + KEY_BYTES + it.len() <= SIGNAL_BYTES_MAX)
        {
            bytes += KEY_BYTES + key.len();
            keys.push(escape(&key));
        }
        self.bytes -= bytes;
        if keys.is_empty() {
            self.keys.shrink_to_fit();
            return std::mem::take(&mut self.is_all).then_some(SignalEffect::Flush);
        }
        Some(SignalEffect::Invalidate(keys))
    }
}

impl Redirect {
    /// Finds the client `to`, which must belong to `owner`.
    pub(crate) async fn open(task: &Task, to: u64, owner: String) -> Result<Self, Failure> {
        let probe = Signal {
            to,
            owner: Some(owner),
            effect: SignalEffect::Invalidate(Vec::new()),
        };
        let found = others::ask(task, |answer| Inquiry::Signal(probe.clone(), None, answer));
        let missing = || Failure::refused(reply::error(NO_SUCH_CLIENT));
        let (home, outbox) = (found.await?.ok_or_else(missing)?, Rc::<Outbox>::default());
        tokio::task::spawn_local(send(task.session.clone(), outbox.clone(), probe, home));
        Ok(Self(outbox))
    }

    /// Invalidates some keys, or all.
    pub(crate) fn push(&self, keys: Option<Vec<Bytes>>) {
        let mut pending = self.0.pending.borrow_mut();
        pending.is_all |= keys.is_none();
        for key in keys.into_iter().flatten() {
            let bytes = KEY_BYTES + key.len();
            if bytes > SIGNAL_BYTES_MAX || pending.bytes + bytes > PENDING_BYTES_MAX {
                pending.is_all = true;
            } else {
                pending.bytes += bytes;
                pending.keys.push_back(key);
            }
        }
        self.0.changed.notify_one();
    }
}

impl Drop for Redirect {
    fn drop(&mut self) {
        self.0.pending.borrow_mut().is_last = true;
        self.0.changed.notify_one();
    }
}

/// Sends one batch at a time. If one fails, it closes the tracking client. It repeats that batch
/// and invalidates everything once the recipient's proxy answers again.
async fn send(session: Rc<Session>, outbox: Rc<Outbox>, mut signal: Signal, home: Home) {
    let inquiries = session.local.shared.inquiries.sender.clone();
    let mut session = Some(session);
    loop {
        let effect = outbox.pending.borrow_mut().next_effect();
        let Some(effect) = effect else {
            if outbox.pending.borrow().is_last {
                return;
            }
            outbox.changed.notified().await;
            continue;
        };
        signal.effect = effect;
        let deadline = Instant::now() + RETRY_MAX;
        loop {
            let (sender, answer) = oneshot::channel();
            let _ = inquiries
                .send(Inquiry::Signal(signal.clone(), Some(home.clone()), sender))
                .await;
            let error = match answer.await.unwrap_or(Ok(None)) {
                Ok(Some(_)) => break,
                answer => answer.err(),
            };
            // After the end of tracking, the client may have closed the recipient.
            if let Some(session) = session.take().filter(|_| !outbox.pending.borrow().is_last) {
                let client = session.peer();
                tracing::info!(client, error, "closing a client whose REDIRECT is broken");
                session.kill();
            }
            if error.is_none() || Instant::now() >= deadline {
                return;
            }
            outbox.pending.borrow_mut().is_all = true;
            sleep(RETRY_PAUSE).await;
        }
    }
}
