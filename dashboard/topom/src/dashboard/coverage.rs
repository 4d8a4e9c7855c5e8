//! Maintains the record of the slot fence: whether the product uses leases, and which proxies the
//! fence covers.
//!
//! Both are stored, because a dashboard that takes over may reach neither a sentinel nor a proxy.
//! Only an answer changes them; silence never does.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::records::Fence;
use codis_core::time::Time;

use super::context::Context;
use super::input::{Audit, EditError, View};
use super::records::Caller;
use crate::sentinels::watchlist::Leasing;
use crate::{Change, Cluster};

/// The pause after the store has refused the record.
const RETRY: Duration = Duration::from_secs(1);

/// What the sentinels have reported, and the state of the record.
#[derive(Debug)]
pub(crate) struct Coverage {
    /// `ha_lease` is not off.
    is_enabled: bool,
    sentinels: BTreeMap<String, Leasing>,
    is_storing: bool,
    retry_at: Option<Time>,
}

impl Coverage {
    pub(super) const fn new(is_enabled: bool) -> Self {
        Self {
            is_enabled,
            sentinels: BTreeMap::new(),
            is_storing: false,
            retry_at: None,
        }
    }

    /// A sentinel can fence slot tables, or cannot.
    pub(super) fn handle_sentinel(&mut self, sentinel: String, leasing: Leasing) {
        self.sentinels.insert(sentinel, leasing);
    }

    /// Stores the record if it is outdated.
    ///
    /// The end of leases also ends the wait for witnesses, so no single sentinel may cause it then.
    pub(super) fn run(&mut self, cx: &mut Context, is_witnessed: bool) {
        self.retry_at.take_if(|at| *at <= cx.now);
        if self.is_storing || self.retry_at.is_some() {
            return;
        }
        let cluster = cx.records.cluster();
        let on_record = &cluster.sentinel().servers;
        self.sentinels.retain(|addr, _| on_record.contains(addr));
        let leases = self.uses_leases(cluster) || (self.is_enabled && !is_witnessed);
        let tokens = cluster.proxies().map(|proxy| &proxy.token);
        let covered = tokens.filter(|token| {
            let stored = cluster.fence().proxies.contains(*token);
            leases && cx.proxies.reports_fence(token).unwrap_or(stored)
        });
        let (covered, fence): (Vec<_>, _) = (covered.collect(), cluster.fence());
        if leases == fence.leases && covered.iter().copied().eq(&fence.proxies) {
            return;
        }
        let proxies = covered.into_iter().cloned().collect();
        self.is_storing = true;
        let decide = Box::new(move |cluster: &Cluster| {
            let held = cluster.fence();
            Ok(vec![Change::PutFence(Fence {
                leases,
                proxies,
                write_ack: held.write_ack,
                is_default: held.is_default,
                // In-sync sets need leases.
                sync: held.sync && leases,
            })])
        });
        cx.records.ask(Caller::Fence, Audit::own("fence"), decide);
    }

    /// Leases begin when all sentinels are ready, and end when one of them cannot support them.
    fn uses_leases(&self, cluster: &Cluster) -> bool {
        let count = |wanted| self.sentinels.values().filter(|it| **it == wanted).count();
        let are_ready = count(Leasing::Ready) == cluster.sentinel().servers.len();
        self.is_enabled
            && cluster.has_sentinels()
            && count(Leasing::Unsupported) == 0
            && (cluster.fence().leases || are_ready)
    }

    /// The record is stored, or is not.
    pub(crate) fn handle_stored(&mut self, now: Time, outcome: Result<View, EditError>) {
        self.is_storing = false;
        if let Err(error) = outcome {
            tracing::warn!(%error, "cannot store the slot fence; retrying");
            self.retry_at = Some(now + RETRY);
        }
    }

    /// When to call [`Coverage::run`] at the latest.
    pub(super) const fn poll_timeout(&self) -> Option<Time> {
        self.retry_at
    }
}
