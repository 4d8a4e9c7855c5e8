//! What a proxy knows about the records, so that older ones cannot replace its slot table
//! (`docs/design/0033-older-state.md`).

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::api::{Overlap, ProxyWitness};
use codis_core::mastership::Mastership;
use codis_core::stamp::{ProductId, Stamp};
use codis_core::table::Layout;

use super::{Control, Error};
use crate::route::RouteState;

/// A dashboard polls its proxies every second.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);
const CALLERS_MAX: usize = 16;

/// The product that a fill names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sender {
    /// A tool, or a dashboard of Codis 3.2.
    Unknown,
    /// A dashboard whose records have this id, or none yet.
    Product(Option<ProductId>),
}

/// The knowledge.
#[derive(Debug, Default)]
pub(super) struct Witness {
    pub stamp: Stamp,
    /// When a leading dashboard last called.
    pub led_at: Option<Instant>,
    /// By admin address, when a dashboard last called, in any term.
    callers: BTreeMap<String, Instant>,
    /// By group, the last master that was replaced while its leases lasted.
    overlaps: BTreeMap<u32, (String, Instant)>,
}

impl Witness {
    fn recent_callers(&mut self) -> &mut BTreeMap<String, Instant> {
        self.callers.retain(|_, at| at.elapsed() < SILENCE_MAX);
        &mut self.callers
    }
}

impl Control {
    /// Records that a dashboard has called `path`, if it knows the proxy's `xauth`.
    pub(super) fn note_caller(&self, path: &str, dashboard: &str) {
        let mut witness = self.witness();
        let callers = witness.recent_callers();
        if callers.len() < CALLERS_MAX && self.has_xauth(path) {
            callers.insert(dashboard.to_owned(), Instant::now());
        }
    }

    pub(super) fn witness(&self) -> MutexGuard<'_, Witness> {
        self.witness.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses a fill from the records of another product, or from older ones.
    pub(super) fn check_records(
        &self,
        routes: &RouteState,
        sender: Sender,
        layout: Option<&Layout>,
    ) -> Result<(), Error> {
        let held = self.witness().stamp;
        if matches!(sender, Sender::Product(id) if held.id.is_some() && id != held.id) {
            return Err(Error::OtherProduct);
        }
        // The fills of one term may arrive in any order.
        let newest = layout.filter(|it| it.revision > routes.fence().announced());
        match newest.is_some_and(|it| it.revision.predates(held.version)) {
            true => Err(Error::OlderRecords),
            false => Ok(()),
        }
    }

    /// Records the stamp of a fill that was applied. An empty table is no evidence.
    pub(super) fn note_records(&self, sender: Sender, layout: Option<&Layout>) {
        if !self.is_filled() {
            return;
        }
        let stamp = &mut self.witness().stamp;
        if let Sender::Product(id) = sender {
            stamp.id = stamp.id.or(id);
        }
        let version = layout.map_or(0, |it| it.revision.version());
        stamp.version = stamp.version.max(version);
        self.changed.notify_one();
    }

    /// Returns true if a leading dashboard has called in the last seconds.
    pub(super) fn is_led(&self) -> bool {
        let led_at = self.witness().led_at;
        led_at.is_some_and(|at| at.elapsed() < SILENCE_MAX)
    }

    /// Returns the reply to `GET /proxy/witness`.
    pub(super) fn testimony(&self) -> ProxyWitness {
        let slots = self.shared.table.load().wire();
        let fence = self.route_state().fence().clone();
        let (stamp, is_led) = ({ self.witness().stamp }, self.is_led());
        let dashboards = self.witness().recent_callers().keys().cloned().collect();
        ProxyWitness {
            stamp,
            behind: fence.behind(&slots),
            opened: fence.opened(&slots),
            peers: self.membership.borrow().peers.values().cloned().collect(),
            is_led,
            dashboards,
        }
    }

    /// Records that a server outside the in-sync set replaces the master while a majority still
    /// grants leases for that set. Only a sentinel that has lost a vote makes that possible.
    pub(super) fn note_overlap(&self, routes: &RouteState, elected: &Mastership) {
        let (group, now) = (
            elected.group,
            self.shared.origin.elapsed().as_micros() as u64,
        );
        let (Some(old), Some((_, lease))) =
            (routes.groups().get(&group), routes.leases().get(&group))
        else {
            return;
        };
        let set = lease.in_sync().filter(|_| lease.lasts(now));
        let run_id = elected.run_id.as_str();
        let is_outside = set.is_some_and(|it| it.master != run_id && !it.has(run_id));
        if is_outside && elected.outranks(old.epoch) && elected.master != old.master {
            let master = &old.master;
            tracing::error!(
                group,
                master,
                "the group had two masters; writes may be lost"
            );
            let overlap = (master.clone(), Instant::now());
            self.witness().overlaps.insert(group, overlap);
        }
    }

    pub(super) fn overlaps(&self) -> Vec<Overlap> {
        let overlap = |(group, (from, at)): (&u32, &(String, Instant))| Overlap {
            group: *group,
            from: from.clone(),
            age: at.elapsed().as_secs(),
        };
        self.witness().overlaps.iter().map(overlap).collect()
    }
}
