//! The tracking clients of one worker: their common memory limit, and changes of routes and leases.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::guard::gaps::{CACHE_GRACE, Outage};
use codis_core::time::Time;
use tokio::task::AbortHandle;

use super::Cache;
use super::feed::Feed;
use crate::data::backend::pool::Backends;
use crate::data::stats::log_limit::LogLimit;
use crate::route::{BackendId, Route, Table};

/// How long a client has to store a value before its untracked key is named again.
const REPEAT_PERIOD: Duration = Duration::from_millis(250);

thread_local! {
    static CACHES: RefCell<Weak<Caches>> = const { RefCell::new(Weak::new()) };
}

/// Exists only while a client of the worker has tracking on.
#[derive(Debug)]
pub(super) struct Caches {
    pub backends: Rc<Backends>,
    pub members: Members,
    /// By their sorted prefixes.
    pub feeds: RefCell<BTreeMap<Rc<[Bytes]>, Weak<Feed>>>,
    /// The estimated memory of all tracked keys.
    pub bytes: Cell<usize>,
    warnings: LogLimit,
    _watchers: [Background; 3],
}

/// Caches by the ids of their sessions.
#[derive(Debug, Default)]
pub(super) struct Members(pub RefCell<BTreeMap<u64, Weak<Cache>>>);

/// A task that ends when this value is dropped.
#[derive(Debug)]
pub(super) struct Background(AbortHandle);

impl Caches {
    pub(crate) fn of_worker(backends: &Rc<Backends>) -> Rc<Self> {
        if let Some(caches) = CACHES.with_borrow(Weak::upgrade) {
            return caches;
        }
        let table = backends.table.borrow().clone();
        let caches = Rc::new_cyclic(|caches| Self {
            backends: backends.clone(),
            members: Members::default(),
            feeds: RefCell::default(),
            bytes: Cell::new(0),
            warnings: LogLimit::default(),
            _watchers: [
                Background::spawn(watch(caches.clone(), backends.clone(), table)),
                Background::spawn(watch_leases(caches.clone())),
                Background::spawn(repeat_untracked(caches.clone())),
            ],
        });
        CACHES.set(Rc::downgrade(&caches));
        caches
    }

    /// Evicts keys of the clients that have the most, until all are within the limit.
    pub(crate) fn evict(&self) {
        let local = &self.backends.local;
        let workers = local.shared.started().count().max(1);
        let limit = local.settings.proxy_max_tracking_bytes.as_usize() / workers;
        while self.bytes.get() > limit {
            let largest = self
                .members
                .all()
                .into_iter()
                .max_by_key(|it| it.bytes.get());
            match largest.filter(|it| it.bytes.get() > 0) {
                Some(cache) => cache.evict(),
                None => return,
            }
        }
    }

    pub(crate) fn warn(&self, reason: &str) {
        if self.warnings.is_due() {
            tracing::warn!(
                reason,
                "cannot track keys at a master: clients cannot cache them until it works again"
            );
        }
    }
}

impl Members {
    pub(super) fn insert(&self, cache: &Rc<Cache>) {
        let mut all = self.0.borrow_mut();
        all.insert(cache.session.id, Rc::downgrade(cache));
    }

    pub(super) fn remove(&self, cache: &Cache) {
        self.0.borrow_mut().remove(&cache.session.id);
    }

    pub(super) fn all(&self) -> Vec<Rc<Cache>> {
        self.0.borrow().values().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn flush(&self) {
        self.all().iter().for_each(|cache| cache.flush());
    }
}

impl Background {
    pub(super) fn spawn(task: impl Future<Output = ()> + 'static) -> Self {
        Self(tokio::task::spawn_local(task).abort_handle())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Flushes all caches when keys have another server, which does not track them.
async fn watch(caches: Weak<Caches>, backends: Rc<Backends>, mut seen: Arc<Table>) {
    loop {
        let table = backends.table.borrow().clone();
        if !Arc::ptr_eq(&seen, &table)
            && !has_same_owners(&seen, &table)
            && let Some(caches) = caches.upgrade()
        {
            caches.members.flush();
            let feeds: Vec<_> = caches.feeds.borrow().values().cloned().collect();
            feeds
                .iter()
                .filter_map(Weak::upgrade)
                .for_each(|it| it.follow_masters());
        }
        seen = table;
        backends.changed.notified().await;
    }
}

/// Flushes all caches once when a lease stays missing: keys may be changing at another master.
async fn watch_leases(caches: Weak<Caches>) {
    // By master and expiry, since a lease can come and go between two checks. `None` once flushed.
    let mut outages = BTreeMap::<(BackendId, Option<u64>), Option<Outage>>::new();
    loop {
        tokio::time::sleep(CACHE_GRACE / 2).await;
        let Some(caches) = caches.upgrade() else {
            return;
        };
        let backends = &caches.backends;
        backends.local.tick();
        let now = Time::from_millis(backends.local.now() / 1000);
        let mut earlier = std::mem::take(&mut outages);
        for (master, _) in backends.permits().filter(|(_, it)| !it.lease.lasts()) {
            let key = (
                master,
                backends.table.borrow().lease(master).map(|it| it.expiry()),
            );
            let mut outage = earlier.remove(&key).unwrap_or(Some(Outage::default()));
            let is_due = |it: &mut Outage| it.observe(now, true, CACHE_GRACE);
            if outage.take_if(is_due).is_some() {
                caches.members.flush();
            }
            outages.insert(key, outage);
        }
    }
}

async fn repeat_untracked(caches: Weak<Caches>) {
    loop {
        tokio::time::sleep(REPEAT_PERIOD).await;
        let Some(caches) = caches.upgrade() else {
            return;
        };
        caches.backends.local.tick();
        caches
            .members
            .all()
            .iter()
            .for_each(|it| it.repeat_untracked());
        caches.evict();
    }
}

fn has_same_owners(before: &Table, after: &Table) -> bool {
    let owner = |it: &Route| (it.master, it.wire.backend_addr_epoch, it.migration);
    let owners = before.routes.iter().map(owner);
    before.pins == after.pins && owners.eq(after.routes.iter().map(owner))
}
