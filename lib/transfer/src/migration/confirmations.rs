//! Delays the change of a slot's owner until the disk and the replicas of the target have the copy.
//!
//! [`codis_core::copy::confirm`] is the rule for replicas.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use codis_core::copy::{Mark, Unconfirmed};
use codis_core::slot::SlotId;
use tokio::sync::Notify;

use super::{POLL, Product, Shared, lock};
use crate::obstacle::Obstacle;
use crate::witness::{Records, Witness};

/// After this time a write is on the disk of a server with `appendfsync everysec`.
const ON_DISK_AFTER: Duration = Duration::from_secs(2);
/// If the call that checks a target is cancelled, another one continues within this time.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(1);

/// What the targets have confirmed.
#[derive(Debug)]
pub(super) struct Confirmations<P> {
    shared: Arc<Shared<P>>,
    /// By target: when the last successful check began.
    checked: Mutex<BTreeMap<String, Instant>>,
    confirmed: Notify,
    /// The marks of completed slots, until their calls take them.
    marks: Mutex<BTreeMap<SlotId, Mark>>,
}

impl<P: Product> Confirmations<P> {
    pub(super) fn new(shared: Arc<Shared<P>>) -> Self {
        Self {
            shared,
            checked: Mutex::default(),
            confirmed: Notify::new(),
            marks: Mutex::default(),
        }
    }

    pub(crate) fn take_mark(&self, slot: SlotId) -> Option<Mark> {
        lock(&self.marks).remove(&slot)
    }

    /// Waits until a copy is in the append-only file of a target that has one. A power cut right
    /// after the owner changes would otherwise lose all keys of the slot, not only the last writes.
    pub(crate) async fn wait_for_disk(&self, target: &str, copied_at: Instant) {
        if self.shared.product.may_have_aof(target) {
            tokio::time::sleep(ON_DISK_AFTER.saturating_sub(copied_at.elapsed())).await;
        }
    }

    /// Waits, without a time limit, until the replicas of a target keep up well enough for a hold.
    pub(crate) async fn wait_for_replicas(&self, target: &str) {
        let since = Instant::now();
        loop {
            let confirmed = self.confirmed.notified();
            let checked = lock(&self.checked).get(target).copied();
            if checked.is_some_and(|began| began >= since) {
                return;
            }
            // One call checks for all slots. The others must do almost nothing: a thousand of them
            // would delay its check until it times out.
            match self.shared.product.copying().begin_wait(target) {
                Some(shown) => {
                    self.check_until_confirmed(target, &shown).await;
                    drop(shown);
                    self.confirmed.notify_waiters();
                }
                None => drop(tokio::time::timeout(TAKE_OVER_AFTER, confirmed).await),
            }
        }
    }

    async fn check_until_confirmed(&self, target: &str, shown: &Mutex<String>) {
        let mut witness = Witness::new(self.shared.login.clone());
        loop {
            let (began, replicas) = (Instant::now(), self.replicas(target));
            let unconfirmed = if replicas.is_empty() {
                None
            } else {
                witness.confirm(None, target, &replicas).await.err()
            };
            let Some(unconfirmed) = unconfirmed else {
                lock(&self.checked).insert(target.to_owned(), began);
                return;
            };
            let why = self.explain(target, &unconfirmed);
            if std::mem::replace(&mut *lock(shown), why.clone()) != why {
                tracing::warn!(why, "a slot migration waits");
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

impl<P: Product> Records for Confirmations<P> {
    fn replicas(&self, master: &str) -> Vec<String> {
        self.shared.product.required_replicas(master)
    }

    fn serves_slots(&self, master: &str) -> bool {
        self.shared.product.serves_slots(master)
    }

    fn completed(&self, slots: &[SlotId], mark: &Mark) {
        lock(&self.marks).extend(slots.iter().map(|slot| (*slot, mark.clone())));
    }

    fn explain(&self, master: &str, unconfirmed: &Unconfirmed) -> String {
        self.shared.product.explain(master, unconfirmed)
    }

    fn accepted(&self) -> crate::Accepted {
        self.shared.product.accepted()
    }

    fn stopped(&self, target: &str, obstacle: &Obstacle) {
        self.shared.product.stop(target, obstacle);
    }
}

#[cfg(test)]
mod tests;
