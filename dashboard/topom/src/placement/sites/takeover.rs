//! Decides whether a zone may replace the lost masters, with which servers, and at which loss.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{GroupTakeover, SentinelMonitored, Takeover};
use codis_core::epoch::Epoch;
use codis_core::model::Group;
use codis_core::sites::{self, AGES_FIELD, Skip};

use super::{Roles, Survey};
use crate::Cluster;
use crate::placement::spares::Server;
use crate::sentinels::watchlist::Fields;

/// More elections than removed sentinels can hold in years.
const FLOOR_STEP: u64 = 100_000_000;
/// A sentinel sends PING at least once a second.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Returns the epoch above which a takeover must elect, if removed sentinels may still elect too.
pub fn epoch_floor(cluster: &Cluster) -> Option<Epoch> {
    cluster.placement().removed_sentinels().next()?;
    let highest = cluster.groups().map(|it| cluster.epoch(it.id)).max()?;
    Some(Epoch(highest.0.saturating_add(FLOOR_STEP)))
}

fn has_flag(fields: &Fields, wanted: &str) -> bool {
    let flags = fields.get("flags").map_or("", String::as_str);
    flags.split(',').any(|flag| flag == wanted)
}

/// Returns true if a replica answers the sentinel. That declares a master down sooner than a
/// replica, so the flag alone would show the replicas of a lost zone as running for some seconds.
fn is_running(replica: &Fields) -> bool {
    let silence = replica.get("last-ok-ping-reply");
    let silence = silence.and_then(|millis| millis.parse().ok());
    silence.is_none_or(|millis| Duration::from_millis(millis) < SILENCE_MAX)
        && !has_flag(replica, "s_down")
        && !has_flag(replica, "disconnected")
}

impl Survey<'_> {
    /// Decides a takeover by `zone`. The time of the polls must not be later than the questions to
    /// the sentinels.
    ///
    /// # Errors
    /// A master may still serve, or too few sentinels answer.
    pub fn takeover(&self, zone: &str) -> Result<(Roles, Takeover), String> {
        let after = self.only_active(zone)?;
        let mut plan = Takeover::default();
        for group in self.elsewhere(zone) {
            self.check_lost(group, zone)?;
            let (row, obstacle) = self.successor(group, zone);
            plan.groups.push(row);
            plan.obstacles.extend(obstacle);
            plan.obstacles.extend(self.survivor(group, zone));
            plan.obstacles.extend(self.too_few(&after, group));
        }
        let lacking = self.elsewhere(zone).find_map(|it| self.lacks_votes(it));
        plan.obstacles.extend(lacking);
        plan.obstacles.extend(self.below_floor(zone));
        Ok((self.roles(after, plan.obstacles.clone()), plan))
    }

    fn monitors(&self, group: &Group) -> &[SentinelMonitored] {
        self.polls.monitors_of(group.id)
    }

    fn check_lost(&self, group: &Group, zone: &str) -> Result<(), String> {
        let (id, master) = (group.id, self.cluster.master(group.id));
        let (monitors, all) = (self.monitors(group), self.cluster.sentinel().servers.len());
        let answering = monitors.len();
        if answering <= all / 2 {
            Err(format!(
                "only {answering} of {all} sentinels answer for group {id}. If the others are \
                 lost, follow \"Take over without a witness\" in the manual"
            ))
        } else if monitors.iter().any(|it| !has_flag(&it.master, "s_down")) {
            Err(format!(
                "a sentinel still reaches the master {master} of group {id}, so it may be serving \
                 clients. If only a link has failed, repair it, or stop that zone first. To move \
                 running masters, run codis-admin zone switch {zone}"
            ))
        } else {
            Ok(())
        }
    }

    /// Returns a running replica beside the lost master, which probably has later writes.
    fn survivor(&self, group: &Group, zone: &str) -> Option<String> {
        let replicas = self.monitors(group).iter().flat_map(|it| &it.slaves);
        let reached = Vec::from_iter(replicas.filter(|it| is_running(it)).filter_map(|it| {
            let port = it.get("port")?.parse().ok()?;
            Some(Addr::new(it.get("ip")?.as_str(), port).to_string())
        }));
        let mut addrs = group.servers.iter().skip(1).map(|server| &server.addr);
        let found = addrs.find(|addr| {
            self.cluster.zone_at(addr) != Some(zone)
                && !self.cluster.is_distant(addr)
                && self
                    .polls
                    .server(addr)
                    .is_none_or(|it| it.has_keys || it.is_loading)
                && reached.iter().any(|it| self.polls.is_same(it, addr))
        })?;
        let id = group.id;
        Some(format!(
            "{found} of group {id} still runs, and may have later writes than zone {zone}"
        ))
    }

    /// Chooses the server of `zone` with the latest writes. Also returns why it is unfit.
    fn successor(&self, group: &Group, zone: &str) -> (GroupTakeover, Option<String>) {
        let (id, mut row) = (group.id, GroupTakeover::default());
        (row.group, row.from) = (id, self.cluster.master(id).to_owned());
        let addrs = group.servers.iter().map(|server| &server.addr);
        let there = addrs.filter(|addr| self.cluster.zone_at(addr) == Some(zone));
        let rated = there.filter_map(|addr| {
            let server = self.polls.server(addr)?;
            let age = self.age(group, server);
            let defect = self.defect(group, addr, server);
            Some((defect, age.is_none(), age, !server.has_keys, addr))
        });
        // Replicas that have reached the same sample can still differ.
        let best = rated.min_by_key(|it| (it.0, it.1, it.2, self.lead(group, it.4), it.3));
        let Some((defect, _, age, _, addr)) = best else {
            let text = format!("no server of group {id} in zone {zone} answers");
            return (row, Some(text));
        };
        row.to.clone_from(addr);
        let seconds = age.map(sites::whole_seconds);
        row.missing_since = seconds.map(|it| self.polls.now.saturating_sub_unsigned(it));
        row.may_lack_slots =
            self.cluster.placement().skip().is_some_and(
                |skip| !matches!(skip, Skip::Ended(at) if row.missing_since > Some(at)),
            );
        let obstacle = defect.filter(|_| self.cluster.is_in_use(id));
        (row, obstacle.map(|it| format!("{addr} of group {id} {it}")))
    }

    fn age(&self, group: &Group, server: &Server) -> Option<Duration> {
        let monitors = self.monitors(group).iter().map(|it| &it.master);
        let mut sentinels = self.cluster.sentinel().servers.len();
        // The successors of removed sentinels have never seen the master.
        if self
            .cluster
            .placement()
            .removed_sentinels()
            .next()
            .is_some()
        {
            let ages = monitors.clone().filter_map(|it| it.get(AGES_FIELD));
            sentinels = ages.filter(|ages| !ages.is_empty()).count();
        }
        sites::age(&server.run_id, monitors, sentinels)
    }

    /// Returns a key by which the replica with the highest offset sorts first.
    fn lead(&self, group: &Group, addr: &str) -> std::cmp::Reverse<Option<u64>> {
        let own = self.shown(group, addr);
        let offsets = own.filter_map(|it| it.get("slave-repl-offset")?.parse().ok());
        std::cmp::Reverse(offsets.max())
    }

    fn defect(&self, group: &Group, addr: &str, server: &Server) -> Option<&'static str> {
        let is_whole = self.age(group, server).is_some();
        if self.is_barred(group, addr) {
            Some("has replica-priority 0, which no force overrides")
        } else if server.is_loading || (self.polls.syncs.contains(addr) && !is_whole) {
            Some("is in a full sync")
        } else if !server.has_keys && !is_whole {
            Some("is empty")
        } else {
            None
        }
    }

    /// Returns a group that removed sentinels could still outrank. The floor takes effect with the
    /// next election, and a master that is in `zone` already has none.
    fn below_floor(&self, zone: &str) -> Option<String> {
        self.cluster.placement().removed_sentinels().next()?;
        let epoch = |group: &Group| self.cluster.epoch(group.id).0;
        let base = self.elsewhere(zone).map(epoch).min()?;
        let group = self.cluster.groups().find(|group| {
            let master = group.servers.first();
            master.is_some_and(|it| self.cluster.zone_at(&it.addr) == Some(zone))
                && epoch(group) < base.saturating_add(FLOOR_STEP / 2)
        })?;
        Some(format!(
            "the master of group {} is in zone {zone} already, so the removed sentinels could \
             replace it if they still run",
            group.id
        ))
    }

    /// Returns why the sentinels that answer could elect no leader.
    fn lacks_votes(&self, group: &Group) -> Option<String> {
        let monitors = self.monitors(group);
        let quorums = monitors.iter().filter_map(|it| it.master.get("quorum"));
        let quorum: usize = quorums.filter_map(|it| it.parse().ok()).max()?;
        let answering = monitors.len();
        (answering < quorum).then(|| {
            format!("an election needs {quorum} sentinels, and has {answering}: add new ones")
        })
    }
}
