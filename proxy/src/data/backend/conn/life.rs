//! The task of a connection: dials, serves the link, and dials again when it is lost.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use codis_core::backoff::Backoff;

use super::{Conn, LinkState};
use crate::data::backend::flow::Batches;
use crate::data::backend::pool::Backends;
use crate::data::backend::{dial, link};
use crate::data::net::unsafe_io::{least_round_trip_micros, round_trip_micros};
use crate::data::reply::{self, Reply};
use crate::data::request::Outcome;

/// The first pause between two dials, and the longest one.
const DIAL_PAUSE_MIN: Duration = Duration::from_millis(5);
const DIAL_PAUSE_MAX: Duration = Duration::from_millis(250);
/// After a link that lasted this long, the next dial follows immediately.
const GOOD_LINK_MIN: Duration = Duration::from_secs(1);

/// Keeps a connection alive for as long as a slot refers to its backend.
pub(crate) async fn run(backends: Rc<Backends>, conn: Rc<Conn>) {
    let seed = backends.local.next_ticket() ^ (u64::from(conn.backend.0) << 32);
    let mut backoff = Backoff::new(DIAL_PAUSE_MIN, DIAL_PAUSE_MAX, seed);
    while wanted(&backends, &conn).await {
        backends.local.tick();
        let started = backends.local.now();
        conn.state.borrow_mut().dialled(started);
        let mut opened = dial::open(&backends, &conn).await;
        backends.local.tick();
        let now = backends.local.now();
        if let Ok((stream, _)) = &opened {
            let distance = round_trip_micros(stream).unwrap_or(0);
            let flow = &mut conn.state.borrow_mut().flow;
            flow.restart(now - started, distance.into(), now);
            let least = least_round_trip_micros(stream).unwrap_or(0);
            flow.batches = Batches::new(stream.is_tls(), least.into());
        }
        if opened.is_ok()
            && let Err(reason) = conn.may_open().await
        {
            opened = Err(reason);
        }
        let reason = match opened {
            Ok((stream, true)) => link::serve(&backends, &conn, stream).await,
            Ok((stream, false)) => tokio::select! {
                reason = link::serve(&backends, &conn, stream) => reason,
                never = dial::load_scripts_late(&backends, &conn) => match never {},
            },
            Err(reason) => reason,
        };
        backends.local.tick();
        let is_news = {
            let state = conn.state.borrow();
            !state.closing && is_news(&state.link, &reason)
        };
        if is_news {
            tracing::warn!(backend = %conn.address, db = conn.db, reason, "backend link lost");
        }
        conn.lost(&backends, &reason);
        conn.show_acks(&backends, Some(&reason));
        conn.state.borrow_mut().wake_waiters();
        let refused = std::mem::take(&mut conn.state.borrow_mut().refused);
        if refused || !conn.is_useful(&backends.shared) {
            conn.fail_queue(&reason);
        }
        if conn.state.borrow().closing {
            break;
        }
        if backends.local.now() - started > GOOD_LINK_MIN.as_micros() as u64 {
            backoff.reset();
        } else {
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
    conn.show_acks(&backends, Some("closed"));
    for request in conn.lose_marks(&backends, "closed") {
        backends.reroute(request);
    }
}

/// Returns true if a loss should be logged. A certificate error is logged even if the link is
/// already down, because it usually follows a server's restart.
fn is_news(link: &LinkState, reason: &str) -> bool {
    let is_tls = |reason: &str| reason.contains("TLS: ");
    match link {
        LinkState::Down(_, earlier) => is_tls(reason) && !is_tls(earlier),
        LinkState::Fresh | LinkState::Dialled(_) | LinkState::Up => true,
    }
}

/// Waits until the connection is needed: a request waits, or the link has been lost and is to be
/// found again. Returns `false` when it is closed.
async fn wanted(backends: &Backends, conn: &Conn) -> bool {
    poll_fn(|cx| {
        let mut state = conn.state.borrow_mut();
        state.woken = false;
        state.waker = Some(cx.waker().clone());
        if state.closing {
            return Poll::Ready(false);
        }
        let is_down = matches!(state.link, LinkState::Down(..));
        let is_awaited = (is_down || state.wanted) && conn.is_useful(&backends.shared);
        if is_awaited || !state.queue.is_empty() {
            return Poll::Ready(true);
        }
        Poll::Pending
    })
    .await
}

impl Conn {
    /// Fails the requests that wait for a link.
    fn fail_queue(&self, reason: &str) {
        let queue = self.state.borrow_mut().take_queue(|_| true);
        for request in queue {
            let reply = Reply::Shared(reply::backend_failure(reason));
            request.finish(reply, Outcome::Failed);
        }
    }

    /// Waits for the end of the link, and returns its reason.
    pub(crate) async fn link_lost(&self) -> String {
        poll_fn(|cx| {
            let mut state = self.state.borrow_mut();
            match state.ended.take() {
                Some(reason) => Poll::Ready(reason),
                None => {
                    state.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}
