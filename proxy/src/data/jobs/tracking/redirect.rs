//! `REDIRECT`: sends the invalidations of a client to another one, which may be at any proxy.

use std::cell::RefCell;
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

/// If more keys wait than fit into this, all keys are invalidated instead.
const PENDING_BYTES_MAX: usize = 1024 * 1024;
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
    keys: Vec<String>,
    bytes: usize,
    /// All keys are invalid.
    is_all: bool,
    is_last: bool,
}

impl Redirect {
    /// Finds the client `to`, which must belong to `owner`.
    pub async fn open(task: &Task, to: u64, owner: String) -> Result<Self, Failure> {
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
    pub fn push(&self, keys: Option<Vec<Bytes>>) {
        let mut pending = self.0.pending.borrow_mut();
        pending.is_all |= keys.is_none();
        for key in keys.iter().flatten() {
            pending.bytes += KEY_BYTES + key.len();
            pending.is_all |= pending.bytes > PENDING_BYTES_MAX;
            if pending.is_all {
                break;
            }
            pending.keys.push(escape(key));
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

/// Sends one batch at a time. If one fails, it closes the tracking client, and invalidates
/// everything once the recipient's proxy answers again.
async fn send(session: Rc<Session>, outbox: Rc<Outbox>, mut signal: Signal, home: Home) {
    let inquiries = session.local.shared.inquiries.sender.clone();
    let mut deliver = async |effect| {
        signal.effect = effect;
        let (sender, answer) = oneshot::channel();
        let inquiry = Inquiry::Signal(signal.clone(), Some(home.clone()), sender);
        let _ = inquiries.send(inquiry).await;
        answer.await.unwrap_or(Ok(None))
    };
    let mut error = loop {
        outbox.changed.notified().await;
        let pending = outbox.pending.take();
        if pending.is_all || !pending.keys.is_empty() {
            let effect = match pending.is_all {
                true => SignalEffect::Flush,
                false => SignalEffect::Invalidate(pending.keys),
            };
            let answer = deliver(effect).await;
            if !matches!(answer, Ok(Some(_))) {
                // After the end of tracking, the client may have closed the recipient.
                if !pending.is_last && !outbox.pending.borrow().is_last {
                    let (client, error) = (session.peer(), answer.as_ref().err());
                    tracing::info!(client, error, "closing a client whose REDIRECT is broken");
                    session.kill();
                }
                break answer.err();
            }
        }
        if pending.is_last {
            return;
        }
    };
    drop((session, outbox));
    let deadline = Instant::now() + RETRY_MAX;
    while error.is_some() && Instant::now() < deadline {
        sleep(RETRY_PAUSE).await;
        error = deliver(SignalEffect::Flush).await.err();
    }
}
