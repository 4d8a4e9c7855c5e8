//! What the sentinels say about a group and its servers.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::SentinelMonitored;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_core::in_sync::InSyncSet;
use codis_core::model::Group;
use codis_core::placement::Retired;

use super::{Poll, Polls, Server, Survey, addrs};
use crate::Cluster;
use crate::sentinels::watchlist::{Fields, IN_SYNC_SET, ROSTER};

/// The flags of a master that is down, or about to be replaced.
const TROUBLE: [&str; 4] = ["s_down", "o_down", "disconnected", "failover_in_progress"];

/// A group whose master has every acknowledged write, as a majority of the sentinels confirms.
pub(super) struct Calm<'a> {
    pub group: &'a Group,
    pub master: &'a Server,
    pub epoch: Epoch,
    set: Option<InSyncSet>,
    /// The monitors of that majority.
    monitors: Vec<&'a SentinelMonitored>,
    cluster: &'a Cluster,
    polls: &'a Polls,
}

impl<'a> Survey<'a> {
    /// Returns the group if it is calm, and otherwise why it is not.
    pub(super) fn calm(&self, group: &'a Group) -> Result<Calm<'a>, &'static str> {
        if !self.cluster.has_sentinels() {
            return Err("the product has no sentinels");
        }
        let master = self.polls.server(self.cluster.master(group.id));
        let master = master.filter(|it| it.follows.is_none() && !it.is_loading);
        let master = master.ok_or("the master of the group is not serving")?;
        let all = self.polls.monitors_of(group.id);
        let epoch = all.iter().map(epoch_of).max().unwrap_or_default();
        let agrees = |it: &&SentinelMonitored| {
            epoch_of(it) == epoch
                && it.master.get("runid") == Some(&master.run_id)
                && !TROUBLE.iter().any(|flag| has_flag(&it.master, flag))
        };
        let monitors = Vec::from_iter(all.iter().filter(agrees));
        let set = monitors.iter().find_map(|it| set_of(it));
        let has_writes = match &set {
            Some(set) => set.master == master.run_id,
            None => !self.cluster.fence().sync,
        };
        let is_confirmed = monitors.len() >= self.majority()
            && !self.polls.unconfirmed.contains(&group.id)
            && !self.cluster.is_promoting(group.id);
        let calm = (has_writes && is_confirmed).then_some(Calm {
            group,
            master,
            epoch,
            set,
            monitors,
            cluster: self.cluster,
            polls: self.polls,
        });
        calm.ok_or("no majority of the sentinels confirms the master of the group")
    }

    fn majority(&self) -> usize {
        self.cluster.sentinel().servers.len() / 2 + 1
    }

    /// Returns the time until a replica counts as lost, or why it does not become so.
    pub(super) fn time_left(&self, calm: &Calm<'_>, addr: &str) -> Result<Duration, &'static str> {
        if self.policy.after.is_zero() {
            return Err("ha_replace_after is off");
        } else if self.is_drained(addr) {
            return Err("its host is drained");
        } else if let Some(failing) = self.failing_for(addr) {
            return Ok(self.policy.after.saturating_sub(failing));
        }
        let Some(Poll::Down { silent_for, error }) = self.polls.servers.get(addr) else {
            return Err("it answers");
        };
        if error.is_none() && self.polls.syncs.contains(addr) {
            return Err("it may only be busy with a sync");
        }
        // A sentinel lists only the replicas that it has seen at the master.
        let silence = |monitor: &&SentinelMonitored| match calm.replica_in(monitor, addr) {
            Some(it) if has_flag(it, "s_down") => {
                let millis = it.get("last-ok-ping-reply")?.parse().ok()?;
                Some(Duration::from_millis(millis))
            }
            Some(_) => None,
            None => Some(*silent_for),
        };
        let mut silences = Vec::from_iter(calm.monitors.iter().filter_map(silence));
        silences.sort_unstable_by(|a, b| b.cmp(a));
        let (silence, obstacle) = match silences.get(self.majority() - 1) {
            Some(silence) if calm.is_outsider(addr) => (silence, None),
            Some(silence) => (silence, Some("it may still be in the in-sync set")),
            None => (silent_for, Some("the sentinels do not see it as down")),
        };
        let left = self.policy.after.saturating_sub(*silence);
        obstacle.filter(|_| left.is_zero()).map_or(Ok(left), Err)
    }

    /// Returns true if a retired server has become a member or the master after all.
    pub(super) fn is_needed(&self, addr: &str, retired: &Retired) -> bool {
        let all = self.polls.monitors_of(retired.group);
        let newest = all.iter().map(epoch_of).max();
        let run_id = self.returned(addr, retired).map(|it| &it.run_id);
        let is_it = |shown: &str, id: Option<&String>| {
            self.polls.is_same(shown, addr) || (run_id.is_some() && id == run_id)
        };
        let needs = |monitor: &SentinelMonitored| {
            let mut members = set_of(monitor).into_iter().flat_map(|it| it.members);
            addr_in(&monitor.master).is_some_and(|it| is_it(&it, monitor.master.get("runid")))
                || members.any(|it| is_it(&it.addr.to_string(), Some(&it.run_id)))
        };
        let mut current = all.iter().filter(|it| Some(epoch_of(it)) == newest);
        newest > Some(retired.epoch) && current.any(needs)
    }

    /// Returns true if a sentinel could still make a retired server a replica. One that has the
    /// ids of the group ignores all other servers.
    pub(super) fn may_be_reattached(&self, addr: &str, retired: &Retired) -> bool {
        let is_it = |shown: &str| self.polls.is_same(shown, addr);
        let knows = |monitor: &SentinelMonitored| {
            let roster = monitor.master.get(ROSTER);
            let roster = roster.and_then(|it| it.parse::<Roster>().ok());
            match roster.filter(Roster::is_complete) {
                Some(roster) => retired.id.is_some_and(|id| roster.addr_of(id).is_some()),
                None => (monitor.slaves.iter().filter_map(addr_in)).any(|it| is_it(&it)),
            }
        };
        self.polls.monitors_of(retired.group).iter().any(knows)
    }
}

impl Calm<'_> {
    pub(super) fn is_master(&self, addr: &str) -> bool {
        addrs(self.group).next() == Some(addr)
    }

    /// Returns true if a server replicates the master, possibly under another address.
    pub(crate) fn is_followed_by(&self, server: &Server) -> bool {
        let has_stream = server.is_linked && server.stream == self.master.stream;
        let followed = server.follows.as_ref();
        followed.is_some_and(|it| has_stream || self.is_master(it))
    }

    /// Returns true for the master, and for a replica that has its data in memory and on disk.
    pub(super) fn is_in_sync(&self, addr: &str) -> bool {
        let is_copy = |it: &Server| {
            (it.is_linked && self.is_followed_by(it) && !self.polls.syncs.contains(addr))
                && (self.set.as_ref().is_none_or(|set| set.has(&it.run_id))
                    || self.cluster.is_distant(addr))
        };
        self.is_master(addr) || self.polls.server(addr).is_some_and(is_copy)
    }

    /// Returns true if a server is certainly neither the master nor a member: each member is the
    /// process of another server.
    pub(crate) fn is_outsider(&self, addr: &str) -> bool {
        let others = addrs(self.group).filter(|it| *it != addr);
        let others = others.filter_map(|it| self.polls.server(it));
        let mut members = self.set.iter().flat_map(|it| &it.members);
        !self.is_in_sync(addr)
            && members.all(|member| others.clone().any(|it| it.run_id == member.run_id))
    }

    /// Returns true if a sentinel lists the server among the replicas.
    pub(super) fn is_listed(&self, addr: &str) -> bool {
        let mut monitors = self.monitors.iter();
        monitors.any(|it| self.replica_in(it, addr).is_some())
    }

    fn replica_in<'m>(&self, monitor: &'m SentinelMonitored, addr: &str) -> Option<&'m Fields> {
        let is_it = |it: &&Fields| addr_in(it).is_some_and(|it| self.polls.is_same(&it, addr));
        monitor.slaves.iter().find(is_it)
    }
}

fn epoch_of(monitor: &SentinelMonitored) -> Epoch {
    let epoch = monitor.master.get("config-epoch");
    Epoch(epoch.and_then(|it| it.parse().ok()).unwrap_or(0))
}

fn set_of(monitor: &SentinelMonitored) -> Option<InSyncSet> {
    monitor.master.get(IN_SYNC_SET)?.parse().ok()
}

fn has_flag(fields: &Fields, flag: &str) -> bool {
    let flags = fields.get("flags");
    flags.is_some_and(|it| it.split(',').any(|it| it == flag))
}

fn addr_in(fields: &Fields) -> Option<String> {
    let port = fields.get("port")?.parse().ok()?;
    Some(Addr::new(fields.get("ip")?.as_str(), port).to_string())
}
