//! Limits the number of connections. At the limit, a new one evicts the longest idle one.
//!
//! Otherwise a client that opens connections and leaves them idle would lock all others out until
//! they time out. A connection with a request in progress is never evicted.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::Notify;

/// The turn of a connection that is not idle.
const BUSY: u64 = 0;

/// Permits for connections. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Permits {
    all: Arc<All>,
}

#[derive(Debug)]
struct All {
    max: usize,
    table: Mutex<Table>,
    /// Signals that a connection has closed or become idle. Only one task waits for it.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Table {
    taken: usize,
    /// Incremented whenever a connection becomes idle, so the lowest turn has been idle longest.
    turn: u64,
    /// The close signals of idle connections, by turn.
    idle: BTreeMap<u64, Arc<Notify>>,
}

/// The permit of one connection, until it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    all: Arc<All>,
    end: Arc<Notify>,
    /// Its turn in the table, or [`BUSY`]. A turn that is missing from the table was evicted. It
    /// changes only while the table is locked.
    turn: AtomicU64,
}

/// A response body that keeps the connection busy until it has been sent.
#[derive(Debug)]
pub(super) struct Answer {
    body: Body,
    _busy: Busy,
}

/// Marks the connection as busy until it is dropped.
#[derive(Debug)]
pub(super) struct Busy(Arc<Permit>);

impl Permits {
    pub(super) fn new(max: usize) -> Self {
        let all = All {
            max,
            table: Mutex::default(),
            changed: Notify::new(),
        };
        Self { all: Arc::new(all) }
    }

    /// Returns a free permit, or that of the longest idle connection. Waits if all connections are
    /// busy.
    pub(super) async fn take(&self) -> Arc<Permit> {
        loop {
            if let Some(permit) = self.try_take() {
                return permit;
            }
            self.all.changed.notified().await;
        }
    }

    fn try_take(&self) -> Option<Arc<Permit>> {
        let mut table = self.all.table();
        if table.taken < self.all.max {
            table.taken += 1;
        } else {
            let (_, end) = table.idle.pop_first()?;
            end.notify_one();
        }
        let permit = Arc::new(Permit {
            all: self.all.clone(),
            end: Arc::default(),
            turn: AtomicU64::new(BUSY),
        });
        table.idles(&permit);
        Some(permit)
    }

    /// Closes the longest idle connection. Returns false if none is idle.
    pub(crate) fn end_one(&self) -> bool {
        let mut table = self.all.table();
        let Some((_, end)) = table.idle.pop_first() else {
            return false;
        };
        table.taken -= 1;
        end.notify_one();
        true
    }
}

impl All {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn idles(&mut self, permit: &Permit) {
        self.turn += 1;
        self.idle.insert(self.turn, permit.end.clone());
        permit.turn.store(self.turn, Ordering::Relaxed);
    }
}

impl Permit {
    /// Waits until the permit is given to another connection.
    pub(crate) async fn given_away(&self) {
        self.end.notified().await;
    }

    /// Protects the connection from eviction while a request is in progress.
    pub(super) fn busy(self: &Arc<Self>) -> Busy {
        let mut table = self.all.table();
        let idled = table.idle.remove(&self.turn.load(Ordering::Relaxed));
        if idled.is_some() {
            self.turn.store(BUSY, Ordering::Relaxed);
        }
        Busy(self.clone())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut table = self.all.table();
        let turn = self.turn.load(Ordering::Relaxed);
        if turn == BUSY || table.idle.remove(&turn).is_some() {
            table.taken -= 1;
        }
        drop(table);
        self.all.changed.notify_one();
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut table = self.0.all.table();
        if self.0.turn.load(Ordering::Relaxed) == BUSY {
            table.idles(&self.0);
        }
        drop(table);
        self.0.all.changed.notify_one();
    }
}

impl Answer {
    pub(super) const fn new(body: Body, busy: Busy) -> Self {
        Self { body, _busy: busy }
    }
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn is_given_away(permit: &Permit) -> bool {
        let given_away = tokio::time::timeout(Duration::ZERO, permit.given_away());
        given_away.await.is_ok()
    }

    #[tokio::test]
    async fn the_longest_idle_gives_way_and_the_busy_never() {
        let permits = Permits::new(3);
        let (first, second, third) = (
            permits.take().await,
            permits.take().await,
            permits.take().await,
        );
        // The first one is used again, so that the second has idled longest.
        drop(first.busy());
        let busy = third.busy();
        let fourth = permits.take().await;
        assert!(is_given_away(&second).await);
        assert!(!is_given_away(&first).await);
        drop(second);
        let (_fifth, busy_fourth) = (permits.take().await, fourth.busy());
        assert!(is_given_away(&first).await, "taken by the fifth");
        drop(first);
        let sixth = permits.take().await;
        let busy_sixth = sixth.busy();
        assert!(!is_given_away(&third).await && !is_given_away(&fourth).await);
        assert!(permits.try_take().is_none(), "all are busy");
        drop((busy, third));
        let _seventh = permits.try_take().unwrap();
        drop((busy_fourth, busy_sixth));
        assert_eq!(permits.all.table().taken, 3);
    }

    #[tokio::test]
    async fn permits_are_counted_to_the_last() {
        let permits = Permits::new(2);
        let (first, second) = (permits.take().await, permits.take().await);
        assert!(permits.end_one());
        // A request that arrives at that moment does not restore the permit.
        drop(first.busy());
        drop((first, second));
        assert_eq!(permits.all.table().taken, 0);
        assert!(permits.all.table().idle.is_empty() && !permits.end_one());
    }
}
