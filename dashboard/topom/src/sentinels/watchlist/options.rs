//! The settings that the dashboard applies to every monitor.

use std::fmt;
use std::time::Duration;

use super::{Fields, LEASE, MASTER_WAIT, REFUSED_AFTER, WRITE_ACK, WRITE_ACK_SYNC};

const SENTINELS: &str = "product-sentinels";
const UNREACHABLE_AFTER: &str = "unreachable-after-milliseconds";

/// The settings of every monitor.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// Sentinels that must agree that a master is down.
    pub quorum: u32,
    /// Replicas pointed at a new master at the same time.
    pub parallel_syncs: u32,
    /// Silence that makes a server count as down.
    pub down_after: Duration,
    /// Refused connections that make a master count as dead before that; zero is off.
    pub refused_after: Duration,
    /// Silence of a master's host that makes it count as lost before that; zero is off.
    pub unreachable_after: Duration,
    /// How long a proxy may write by one lease; zero is off.
    pub lease: Duration,
    /// How long a master has to return before a replica with less data is promoted; zero is off.
    pub master_wait: Duration,
    /// How many replicas have each acknowledged write.
    pub write_ack: u32,
    /// Each epoch has an in-sync set.
    pub sync: bool,
    /// With fewer members in the set, writes are refused.
    pub min_sync: u8,
    /// How long a master is down before a replica outside the set is promoted; zero is never.
    pub unclean_after: Duration,
    /// How many sentinels the product has on record; zero is unknown.
    pub sentinels: usize,
    /// How long a failover may take.
    pub failover_timeout: Duration,
    /// The password of the servers; empty for none.
    pub auth_pass: String,
    /// Run on events; empty for none.
    pub notification_script: String,
    /// Run on a change of master; empty for none.
    pub client_reconfig_script: String,
}

impl Options {
    /// The numbers among them, for a sentinel that shows `fields`: one that does not list an
    /// option would refuse it.
    pub(super) fn settings(&self, fields: &Fields) -> impl Iterator<Item = (&'static str, String)> {
        let all = [
            ("quorum", u128::from(self.quorum)),
            ("parallel-syncs", u128::from(self.parallel_syncs)),
            ("down-after-milliseconds", self.down_after.as_millis()),
            ("failover-timeout", self.failover_timeout.as_millis()),
        ];
        let own = [
            (REFUSED_AFTER, self.refused_after.as_millis()),
            (UNREACHABLE_AFTER, self.unreachable_after.as_millis()),
            (LEASE, self.lease.as_millis()),
            (MASTER_WAIT, self.master_wait.as_millis()),
            (WRITE_ACK, u128::from(self.write_ack)),
            ("in-sync-min", u128::from(self.min_sync)),
            ("unclean-after-milliseconds", self.unclean_after.as_millis()),
            (SENTINELS, self.sentinels as u128),
        ];
        let as_text = |(option, value): (_, u128)| (option, value.to_string());
        let sync = (
            WRITE_ACK_SYNC,
            if self.sync { "yes" } else { "no" }.to_owned(),
        );
        let own = own.into_iter().map(as_text).chain([sync]);
        let listed = own.filter(|it| fields.contains_key(it.0));
        all.into_iter().map(as_text).chain(listed)
    }

    /// Repeats the number of sentinels to one that counts more while the master is down. It then
    /// forgets those that are down, whose votes it would wait for.
    pub(super) fn recount(&self, fields: &Fields) -> Option<(&'static str, String)> {
        let count = fields.get(SENTINELS)?;
        let others: usize = fields.get("num-other-sentinels")?.parse().ok()?;
        let is_down = fields.get("flags")?.split(',').any(|flag| flag == "s_down");
        let is_set = self.sentinels > 0 && *count == self.sentinels.to_string();
        (is_set && is_down && others >= self.sentinels).then(|| (SENTINELS, count.clone()))
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("quorum", &self.quorum)
            .field("parallel_syncs", &self.parallel_syncs)
            .field("down_after", &self.down_after)
            .field("refused_after", &self.refused_after)
            .field("unreachable_after", &self.unreachable_after)
            .field("lease", &self.lease)
            .field("master_wait", &self.master_wait)
            .field("write_ack", &self.write_ack)
            .field("sync", &self.sync)
            .field("failover_timeout", &self.failover_timeout)
            .finish_non_exhaustive()
    }
}
