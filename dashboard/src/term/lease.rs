//! The leader's right to act during its term, and the tasks of that term.
//!
//! Call [`Lease::order`] right before sending a command to a peer. Start every task that acts on
//! the product with [`Lease::spawn`], so that no task outlives its term.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use codis_core::records::Term;
use codis_core::stamp::Objection;
use codis_topom::dashboard::{Confirmation, Trust};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::base::counters::{Refusals, RefusedBy};
use crate::base::failure::Failure;

/// One term of leadership. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    term: Term,
    origin: Instant,
    /// When the lease expires unless it is renewed, in milliseconds since `origin`.
    until: AtomicU64,
    over: CancellationToken,
    /// Set when the store or a proxy reports another leader. Renewing the lock does not clear it.
    denied: AtomicBool,
    tasks: TaskTracker,
    refused: watch::Sender<Option<Refused>>,
    refusals: Refusals,
    trust: watch::Sender<Trust>,
    confirmation: watch::Sender<Confirmation>,
}

/// A report that another dashboard is the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    /// The source and text of the report.
    pub why: String,
    /// The higher term, if the report names one.
    pub seen: Option<Term>,
}

impl Lease {
    /// Creates a lease that expires at `until` unless it is renewed. Operations that are refused
    /// because it has ended are counted in `refusals`.
    pub(crate) fn new(term: Term, until: Instant, refusals: Refusals) -> Self {
        let lease = Self {
            inner: Arc::new(Inner {
                term,
                origin: Instant::now(),
                until: AtomicU64::new(0),
                over: CancellationToken::new(),
                denied: AtomicBool::new(false),
                confirmation: watch::Sender::new(Confirmation::AwaitsSentinels),
                tasks: TaskTracker::new(),
                refused: watch::Sender::new(None),
                refusals,
                trust: watch::Sender::new(Trust::Trusted),
            }),
        };
        lease.renew(until);
        lease
    }

    /// Returns the number of this term.
    pub(crate) fn term(&self) -> Term {
        self.inner.term
    }

    /// Sets the time at which the lease expires.
    pub(crate) fn renew(&self, until: Instant) {
        let span = until.saturating_duration_since(self.inner.origin);
        let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        self.inner.until.store(millis, Ordering::Release);
    }

    /// Returns the time until the lease expires unless it is renewed.
    pub(crate) fn left(&self) -> Duration {
        let until = Duration::from_millis(self.inner.until.load(Ordering::Acquire));
        until.saturating_sub(self.inner.origin.elapsed())
    }

    /// Returns the term if this dashboard may send a command now.
    ///
    /// # Errors
    /// The lease has expired, was ended or was refused, even if the dashboard has not stepped down
    /// yet. Or the records may be outdated.
    pub(crate) fn order(&self) -> Result<Term, Failure> {
        if self.is_denied() || self.left().is_zero() || self.inner.over.is_cancelled() {
            self.inner.refusals.count(RefusedBy::Lease);
            return Err(Failure::new(format!(
                "this dashboard is no longer the leader (term {} has ended); try again",
                self.inner.term
            )));
        }
        match &*self.inner.trust.borrow() {
            Trust::Trusted => Ok(self.inner.term),
            Trust::Checking => Err(Failure::new("the records are being checked; try again")),
            Trust::Outdated(objection) => Err(Failure::new(objection.to_string())),
        }
    }

    /// Sets whether the records may be acted on.
    pub(crate) fn set_trust(&self, trust: &Trust, confirmation: Confirmation) {
        let replace = |it: &mut Confirmation| std::mem::replace(it, confirmation) != confirmation;
        self.inner.confirmation.send_if_modified(replace);
        if *self.inner.trust.borrow() != *trust {
            self.inner.trust.send_replace(trust.clone());
        }
    }

    /// Returns whether the records may be acted on.
    pub(crate) fn trust(&self) -> (Trust, Confirmation) {
        let trust = self.inner.trust.borrow().clone();
        (trust, *self.inner.confirmation.borrow())
    }

    /// Returns true if the records are confirmed.
    pub(crate) fn is_witnessed(&self) -> bool {
        *self.inner.confirmation.borrow() == Confirmation::Complete
    }

    /// Returns true if no process confirms or contradicts the records, and none is left to ask.
    pub(crate) fn awaits_operator(&self) -> bool {
        self.trust() == (Trust::Trusted, Confirmation::AwaitsOperator)
    }

    /// Waits until no silent sentinel may know newer records.
    pub(crate) async fn until_sentinels_answer(&self) {
        let is_over = |it: &Confirmation| *it != Confirmation::AwaitsSentinels;
        // The sender lives as long as this value.
        let _ = self.inner.confirmation.subscribe().wait_for(is_over).await;
    }

    /// Returns the process that contradicts the records, if there is one.
    pub(crate) fn objection(&self) -> Option<Objection> {
        match &*self.inner.trust.borrow() {
            Trust::Outdated(objection) => Some(objection.clone()),
            Trust::Checking | Trust::Trusted => None,
        }
    }

    /// Waits until the verdict about the records is one that `is_it`.
    pub(crate) async fn until_trust(&self, is_it: fn(&Trust) -> bool) {
        // The sender lives as long as this value.
        let _ = self.inner.trust.subscribe().wait_for(is_it).await;
    }

    /// Spawns a task that is cancelled when the lease ends; its result is then `None`.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        let over = self.inner.over.clone();
        let task = async move { over.run_until_cancelled(task).await };
        self.inner.tasks.spawn(task)
    }

    /// Ends the lease, and waits until all of its tasks have ended.
    pub(crate) async fn end(&self) {
        self.inner.over.cancel();
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }

    /// Returns true if [`Lease::end`] was called.
    pub(crate) fn is_over(&self) -> bool {
        self.inner.over.is_cancelled()
    }

    /// Waits until [`Lease::end`] is called.
    pub(crate) async fn over(&self) {
        self.inner.over.cancelled().await;
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.inner.denied.load(Ordering::Acquire)
    }

    /// Records that an operation was refused because another dashboard leads. From now on
    /// [`Lease::order`] fails.
    pub(crate) fn refuse(&self, by: RefusedBy, why: impl Into<String>, seen: Option<Term>) {
        self.inner.denied.store(true, Ordering::Release);
        self.inner.refusals.count(by);
        let refused = Refused {
            why: why.into(),
            seen,
        };
        self.inner.refused.send_replace(Some(refused));
    }

    /// Clears the last refusal: [`Lease::refused`] waits for the next one.
    pub(crate) fn clear_refusal(&self) {
        self.inner.refused.send_replace(None);
    }

    /// Waits for [`Lease::refuse`].
    pub(crate) async fn refused(&self) -> Refused {
        let mut refused = self.inner.refused.subscribe();
        let refusal = refused.wait_for(Option::is_some).await;
        match refusal.map(|refusal| refusal.clone()) {
            Ok(Some(refused)) => refused,
            // The sender lives as long as this value.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_call_or_task_outlives_the_lease() {
        let until = Instant::now() + Duration::from_secs(60);
        let refusals = Refusals::default();
        let lease = Lease::new(Term(3), until, refusals.clone());
        assert_eq!(lease.order().unwrap(), Term(3));
        lease.renew(Instant::now());
        assert!(lease.order().is_err(), "its time is over");
        assert_eq!(refusals.get(RefusedBy::Lease), 1);
        lease.renew(Instant::now() + Duration::from_secs(60));
        assert!(lease.order().is_ok());
        let task = lease.spawn(std::future::pending::<()>());
        lease.end().await;
        assert_eq!(task.await.unwrap(), None, "it was dropped where it waited");
        assert!(lease.order().is_err());
        let late = lease.spawn(async { 1 });
        assert_eq!(late.await.unwrap(), None, "it never began");
    }

    /// The leader steps down a moment later, and the lock may be renewed in between.
    #[tokio::test]
    async fn a_renewal_after_a_refusal_permits_no_call() {
        let until = Instant::now() + Duration::from_secs(60);
        let lease = Lease::new(Term(3), until, Refusals::default());
        assert!(lease.order().is_ok());
        lease.refuse(RefusedBy::Store, "a write was refused", None);
        assert!(lease.order().is_err());
        lease.renew(until + Duration::from_secs(60));
        assert!(lease.order().is_err(), "another dashboard leads");
    }

    #[tokio::test]
    async fn a_refusal_is_kept_until_the_leader_waits_for_it() {
        let refusals = Refusals::default();
        let lease = Lease::new(Term(3), Instant::now(), refusals.clone());
        lease.refuse(RefusedBy::Proxy, "proxy", Some(Term(9)));
        assert_eq!(refusals.get(RefusedBy::Proxy), 1);
        assert_eq!(lease.refused().await.seen, Some(Term(9)));
    }
}
