//! The failed probes that this dashboard and the other programs report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::SENTINEL_ID;
use codis_core::api::{MasterFields, Stats, USAGE_FIELD};
use codis_core::probes::{FIELD, Failure};
use codis_findings::Facts;

use super::{Polls, held};

/// Sentinels need up to this time to find each other again after a restart or a pause.
const RECONNECT_MAX: Duration = Duration::from_secs(5);

impl Polls {
    /// Returns the addresses of those `peers` that run, although `reporter` takes them for down.
    pub(crate) fn running_sentinels(&self, reporter: &str, peers: &[MasterFields]) -> Vec<String> {
        let polls = held(&self.sentinels);
        let is_steady = |addr: &str| polls.steady_for(addr) >= Some(RECONNECT_MAX);
        if peers.is_empty() || !is_steady(reporter) {
            return Vec::new();
        }
        let addr_of = |peer: &MasterFields| {
            let port = peer.get("port")?.parse().ok()?;
            Some(Addr::new(peer.get("ip")?.as_str(), port).to_string())
        };
        let reported = polls.shown().into_iter().filter(|(addr, poll)| {
            // A redis-sentinel before 6.2 does not show its id.
            peers.iter().any(|peer| match poll.stats.get(SENTINEL_ID) {
                Some(id) => peer.get("runid") == Some(id),
                None => addr_of(peer).as_ref() == Some(addr),
            })
        });
        let addrs = reported.map(|(addr, _)| addr);
        Vec::from_iter(addrs.filter(|addr| addr != reporter && is_steady(addr)))
    }

    /// Stores the report of a proxy or a dashboard; `None` if it sends no probes.
    pub(crate) fn set_failed_probes(&self, admin_addr: &str, failures: Option<Vec<Failure>>) {
        let mut reports = held(&self.failed_probes);
        match failures {
            Some(failures) => reports.insert(admin_addr.to_owned(), failures),
            None => reports.remove(admin_addr),
        };
    }

    /// Adds the reports of the programs that answer.
    pub(crate) fn add_failed_probes(&self, stats: &Stats, to: &mut Facts<'_>) {
        let answering = stats.proxy.models.iter().filter(|proxy| {
            let poll = stats.proxy.stats.get(&proxy.token);
            // A proxy of Codis 3.2 has no traffic.
            poll.is_some_and(|poll| poll.stats.as_ref().is_some_and(|it| it.traffic.is_some()))
        });
        let senders = BTreeSet::from_iter(answering.map(|it| &it.admin_addr).chain(to.dashboards));
        let mut reports = BTreeMap::new();
        {
            let mut stored = held(&self.failed_probes);
            stored.retain(|addr, failures| failures.is_empty() || senders.contains(addr));
            reports.extend(
                senders
                    .iter()
                    .map(|addr| (*addr, stored.get(*addr).cloned())),
            );
        }
        let ours = stats.sentinels.stats.iter();
        for (addr, poll) in ours.filter(|(_, poll)| poll.stats.contains_key(USAGE_FIELD)) {
            let failures = poll.stats.get(FIELD);
            reports.insert(
                addr,
                failures.and_then(|text| serde_json::from_str(text).ok()),
            );
        }
        for (addr, failures) in reports {
            let Some(failures) = failures else {
                continue;
            };
            let failures = failures
                .into_iter()
                .filter_map(|it| self.if_running(stats, it));
            to.failed_connections
                .insert(addr.clone(), failures.collect());
        }
    }

    /// Names the target as the records do. Returns `None` if it is not on record, or if it may
    /// have been down, which has its own finding.
    fn if_running(&self, stats: &Stats, mut failure: Failure) -> Option<Failure> {
        let sentinel = stats.sentinels.stats.iter().find(|(addr, poll)| {
            **addr == failure.to || poll.stats.get(SENTINEL_ID) == Some(&failure.to)
        });
        let steady_for = if let Some((addr, _)) = sentinel {
            failure.to.clone_from(addr);
            held(&self.sentinels).steady_for(addr)
        } else {
            failure.to = self.on_record(&failure.to)?;
            held(&self.servers).steady_for(&failure.to)
        };
        failure.was_running(steady_for?).then_some(failure)
    }
}
