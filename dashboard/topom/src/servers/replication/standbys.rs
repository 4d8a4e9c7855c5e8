//! Keeps a sync to a standby zone from delaying that of an active replica
//! (`docs/design/0054-a-standby-does-no-harm.md`).
//!
//! A master has one fork at a time, and a diskless fork lasts as long as its slowest transfer.

use std::time::Duration;

use codis_core::addr::host_of;
use codis_core::api::SyncPhase;
use codis_core::time::Time;

use super::tuning::{APPENDS, DIR, DISKLESS, SNAPSHOT_NAME};
use super::{Group, Replication, Server, group_of};
use crate::Cluster;

/// The polls may show a transfer for so long after its end.
const PREEMPT_EVERY: Duration = Duration::from_secs(10);

impl Replication {
    /// Records which servers are in standby zones.
    pub fn set_sites(&mut self, cluster: &Cluster) {
        let addrs = cluster
            .groups()
            .flat_map(|it| &it.servers)
            .map(|it| &it.addr);
        let site = |addr: &String| Some((addr.clone(), cluster.site_at(addr)?.to_owned()));
        self.sites = addrs.filter_map(site).collect();
    }

    /// Returns true if a server should write its snapshots to a file, and safely can.
    pub(super) fn needs_file(&self, group: &Group, addr: &str) -> bool {
        let has_standby = group.servers.iter().any(|it| self.sites.contains_key(it));
        let Some(server) = self.servers.get(addr).filter(|_| has_standby) else {
            return false;
        };
        let (config, reading) = (&server.config, &server.reading);
        (!reading.is_replica || reading.may_be_promoted)
            // Otherwise it would load the file at its next start, with keys that were deleted.
            && config.get(APPENDS) == Some("yes")
            && !reading.has_snapshot_failed
            && self.has_room(addr, server)
            && !self.shares_snapshot(addr, server)
    }

    /// Returns true if the disk has room for a snapshot of each server of its host.
    fn has_room(&self, addr: &str, server: &Server) -> bool {
        let of_group = |group: &Group| {
            let here = group
                .servers
                .iter()
                .filter(|it| host_of(it) == host_of(addr));
            let data = self.master(group).map_or(0, |it| it.reading.data);
            data.saturating_mul(here.count() as u64)
        };
        // As much must stay free for rewrites. Once the snapshots exist, they have their share.
        let copies = if uses_file(server) { 1 } else { 2 };
        let data = || {
            self.groups
                .iter()
                .map(of_group)
                .fold(0, u64::saturating_add)
        };
        // Only a companion sees the disk, and it reports the free space only if that is low.
        let free = server.config.report.and_then(|it| it.disk);
        server.config.has_companion() && free.is_none_or(|free| free / copies >= data())
    }

    /// Returns true if another server would write its snapshot to the same file.
    fn shares_snapshot(&self, addr: &str, server: &Server) -> bool {
        fn file<'a>(addr: &'a str, server: &'a Server) -> (&'a str, [Option<&'a str>; 2]) {
            let path = [DIR, SNAPSHOT_NAME].map(|it| server.config.get(it));
            (host_of(addr), path)
        }
        let container = |it: &Server| Some(it.config.memory()?.container?.0);
        let is_apart =
            |other: &Server| server.reading.is_contained && container(other) != container(server);
        let mut others = self.servers.iter().filter(|it| it.0 != addr);
        others.any(|(at, other)| file(at, other) == file(addr, server) && !is_apart(other))
    }

    /// Returns true if a diskless transfer to another site keeps a replica at the site of `master`
    /// from its snapshot. The next attempt would not, because it gets a file.
    pub fn is_obstructed(&self, master: &str) -> bool {
        let may_preempt = |it: &&Server| {
            it.reading.is_snapshotting
                && uses_file(it)
                && it
                    .preempted_at
                    .is_none_or(|at| self.now >= at + PREEMPT_EVERY)
        };
        let server = self.servers.get(master).filter(may_preempt);
        let group = server.and_then(|_| group_of(&self.groups, master));
        let Some([first, replicas @ ..]) = group.map(|it| &it.servers[..]) else {
            return false;
        };
        let (near, distant): (Vec<_>, Vec<_>) =
            (replicas.iter()).partition(|it| self.sites.get(*it) == self.sites.get(master));
        let needs_snapshot = |addr: &&String| {
            let phases = SyncPhase::Waiting..=SyncPhase::Receiving;
            (self.syncs.get(*addr)).is_some_and(|it| phases.contains(&it.phase))
        };
        let is_streamed = |addr: &&String| {
            let replica = self.servers.get(*addr).map(|it| &it.reading);
            replica.is_some_and(|it| it.received > Some(0) && it.file_size.is_none())
        };
        first == master && near.iter().any(needs_snapshot) && distant.iter().any(is_streamed)
    }

    /// Records that the syncs of an obstructed master are being restarted.
    pub fn handle_preempted(&mut self, now: Time, master: &str) {
        if let Some(server) = self.servers.get_mut(master) {
            server.preempted_at = Some(now);
        }
    }
}

fn uses_file(server: &Server) -> bool {
    server.config.get(DISKLESS) == Some("no")
}

/// Returns the ids in a reply to `CLIENT LIST` of the replicas that have no snapshot yet. The
/// others acknowledge their offset every second. An address would not do, because a replica may
/// connect from another one than it listens on.
pub fn syncing_clients(clients: &str) -> impl Iterator<Item = &str> {
    clients.lines().filter_map(|line| {
        let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name));
        field("id=").filter(|_| matches!(field("cmd="), Some("psync" | "sync")))
    })
}
