//! The groups whose parked master waits for an operator, and the ways to continue them.

use std::cmp::Reverse;

use super::{Compared, Hold, Order, Reason, Verdict};
use crate::api::Stats;
use crate::model::Group;
use crate::paths::monitor_name;
use crate::sites::Role;
use crate::topology::parking;

/// A group whose master stays parked because of a replica that the sentinels cannot promote.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// The one of those replicas that most probably has later writes. It is usually a standby.
    pub standby: Compared,
    /// A sentinel knows that the master has an old disk.
    pub has_old_disk: bool,
    /// The replica of the active site that is newer than the master, if one answers.
    pub successor: Option<String>,
    /// All replicas, the most probably newer one first. Each has the strongest reason that a
    /// sentinel knows.
    pub copies: Vec<Compared>,
}

/// Returns a key by which the most probably newer copy sorts last.
fn strength(order: Order) -> (u8, u64) {
    match order {
        Order::Newer(Reason::Proof(_)) => (6, 0),
        Order::NotNewer(Reason::Proof(_)) => (5, 0),
        Order::Newer(Reason::Tails(lead)) => (4, lead),
        Order::Newer(Reason::Hint(_)) => (3, 0),
        Order::NotNewer(_) => (2, 0),
        Order::Unknown(_) => (1, 0),
    }
}

fn is_active(stats: &Stats, addr: &str) -> bool {
    stats.placement.role_at(addr, &stats.group.models) != Role::Standby
}

fn has_keys(stats: &Stats, addr: &str) -> bool {
    stats
        .server_poll(addr)
        .up()
        .is_some_and(|info| info.has_keys())
}

impl Waiting {
    /// Returns `None` unless the sentinels have agreed to reject the parked master of `group`, and
    /// one of them names a standby replica as the cause.
    pub fn of(stats: &Stats, product: &str, group: &Group) -> Option<Self> {
        let master = stats.server_poll(&group.servers.first()?.addr).up()?;
        let name = monitor_name(product, group.id);
        let sentinels = stats.sentinels.model.servers.iter();
        let monitors = sentinels.filter_map(|addr| stats.sentinel_poll(addr).up());
        let monitors = Vec::from_iter(monitors.filter_map(|poll| poll.sentinel.get(&name)));
        let mut flags = monitors.iter().filter_map(|seen| seen.master.get("flags"));
        let is_parked = master.text("master_addr") == parking().to_string();
        if !(is_parked && flags.any(|flags| flags.contains("o_down"))) {
            return None;
        }

        let verdicts = monitors.iter().filter_map(|seen| Verdict::of(&seen.master));
        let has_old_disk = verdicts.clone().any(|verdict| verdict.has_old_disk);
        let mut reports = Vec::from_iter(verdicts.flat_map(|verdict| verdict.copies));
        reports.sort_by_key(|copy| Reverse(strength(copy.order)));
        let mut copies: Vec<Compared> = Vec::new();
        for report in reports {
            match copies.iter_mut().find(|copy| copy.addr == report.addr) {
                Some(copy) => copy.hold = copy.hold.max(report.hold),
                None => copies.push(report),
            }
        }
        copies.sort_by_key(|copy| !copy.order.is_newer());

        let standby = copies.iter().find(|copy| copy.hold != Hold::None)?.clone();
        let may_succeed = |addr: &String| is_active(stats, addr) && has_keys(stats, addr);
        let newer = (copies.iter()).filter(|copy| copy.order.is_newer() && copy.hold == Hold::None);
        let successor = newer.map(|copy| copy.addr.to_string()).find(may_succeed);
        Some(Self {
            standby,
            has_old_disk,
            successor,
            copies,
        })
    }

    /// Returns true if [`Self::standby`] is more likely to have each write than any other copy.
    pub fn prefers_standby(&self, stats: &Stats, master: &str) -> bool {
        let order = self.standby.order;
        let is_successor = |copy: &&Compared| Some(copy.addr.to_string()) == self.successor;
        if let Some(successor) = self.copies.iter().find(is_successor) {
            return order.is_proven_newer() || strength(order) > strength(successor.order);
        }
        // A replica that does not answer can still be compared once it runs.
        let is_silent = stats
            .server_poll(&self.standby.addr.to_string())
            .up()
            .is_none();
        let is_open = is_silent && self.has_old_disk && !matches!(order, Order::NotNewer(_));
        order.is_newer() || is_open || !has_keys(stats, master)
    }

    /// Returns the most probably newer replica in a standby zone that answers with keys.
    pub fn best_in(&self, stats: &Stats, zone: &str) -> Option<String> {
        let is_there =
            |addr: &String| stats.placement.zone_at(addr, &stats.group.models) == Some(zone);
        let addrs = self.copies.iter().map(|copy| copy.addr.to_string());
        addrs.filter(is_there).find(|addr| has_keys(stats, addr))
    }

    /// Returns the server with the best data outside the standby zones, unless all are empty.
    pub fn best_at_active_site(&self, stats: &Stats, master: &str) -> Option<String> {
        let addrs = self.copies.iter().map(|copy| copy.addr.to_string());
        let replicas = addrs.filter(|addr| is_active(stats, addr));
        let best = self.successor.clone().into_iter();
        (best.chain([master.to_owned()]).chain(replicas)).find(|addr| has_keys(stats, addr))
    }

    /// Returns what is known of each copy, as one sentence.
    pub fn describe(&self) -> String {
        let describe = |copy: &Compared| {
            let certainty = match copy.order {
                Order::Newer(Reason::Proof(_)) => "certainly newer",
                Order::Newer(_) => "probably newer",
                Order::NotNewer(Reason::Proof(_)) => "not newer",
                Order::NotNewer(_) => "probably not newer",
                Order::Unknown(_) => "order unknown",
            };
            format!("{} {} ({certainty})", copy.addr, copy.order)
        };
        Vec::from_iter(self.copies.iter().map(describe)).join("; ")
    }
}
