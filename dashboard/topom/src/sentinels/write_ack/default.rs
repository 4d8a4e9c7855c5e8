//! When a product without a written mode gains `"sync"` (`docs/design/0063-sync-by-default.md`).
//!
//! The conditions decide only the start. The mode is then in the records, and only an operator
//! ends it.

use std::collections::BTreeSet;

use codis_core::api::MasterFields;
use codis_core::defaults::{SENTINELS_MIN, WRITE_ACK};
use codis_core::orders::{DENYING_FIELD, TESTED_FIELD};
use codis_core::paths::monitored_group;
use codis_core::records::Fence;
use codis_core::write_ack::WriteAck;

use super::{Observed, written};
use crate::Cluster;

/// What the polls show about the program of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    /// Redis or Valkey.
    Stock,
    /// codis-server 3.2, or a server that hides its commands.
    Codis,
    /// Its last poll has failed.
    Silent,
}

/// Returns true if no mode is written, and the default has not started.
pub fn awaits_default(cluster: &Cluster, file: Option<WriteAck>) -> bool {
    let fence = cluster.fence();
    written(cluster, file).is_none() && !fence.is_default && !fence.sync
}

/// Returns the record of a product without a written mode, with in-sync sets or without.
pub(super) fn of(held: &Fence, sync: bool) -> Fence {
    let is_default = sync || held.is_default;
    Fence {
        write_ack: is_default.then_some(WRITE_ACK),
        is_default,
        sync,
        ..held.clone()
    }
}

impl Observed<'_> {
    /// Returns true if the default has not started, and nothing in the records or at a server
    /// prevents that. It does not read the sentinels' statistics.
    pub(super) fn may_start_default(&self) -> bool {
        awaits_default(self.cluster, self.file)
            && self.cluster.sentinel().servers.len() >= SENTINELS_MIN
            && (self.unidentified())
                .all(|(_, kind)| kind.is_none_or(|kind| kind == ServerKind::Stock))
    }

    /// Returns true if no obstacle to the default is known, although some polls may be missing.
    pub(super) fn is_default_near(&self) -> bool {
        let is_silent =
            |addr: &String| self.sentinels.contains_key(addr) && self.answer_of(addr).is_none();
        let mut polled = (self.cluster.proxies()).filter(|it| self.proxies.contains_key(&it.token));
        self.may_start_default()
            && self.cluster.groups().any(|it| !it.servers.is_empty())
            && self.unsupported().is_empty()
            && self.fence_obstacles().is_empty()
            && !self.cluster.sentinel().servers.iter().any(is_silent)
            && polled.all(|it| self.replicas_of(it).is_some())
    }

    /// Returns why the default may not start. A peer that does not answer may be of Codis 3.2.
    pub(super) fn default_obstacles(&self) -> Vec<String> {
        let count = self.cluster.sentinel().servers.len();
        let too_few = (1..SENTINELS_MIN).contains(&count).then(|| {
            format!(
                "the product has {count} of {SENTINELS_MIN} sentinels (codis-admin sentinel add)"
            )
        });
        let servers = self.unidentified().filter_map(|(addr, kind)| match kind {
            Some(ServerKind::Stock) => None,
            Some(ServerKind::Codis) => Some(format!(
                "server-[{addr}] is codis-server 3.2, or refuses COMMAND: replace it"
            )),
            Some(ServerKind::Silent) | None => Some(format!(
                "server-[{addr}] does not answer: start or remove it"
            )),
        });
        let others = too_few.into_iter().chain(self.not_ready());
        let mut obstacles = Vec::from_iter(others.chain(servers));
        if obstacles.is_empty() {
            obstacles = self.fence_obstacles();
        }
        let is_untested =
            |(_, it): (_, &MasterFields)| it.get(TESTED_FIELD).is_none_or(|it| it != "yes");
        if obstacles.is_empty() && self.all_monitors().any(is_untested) {
            obstacles.push("the sentinels have not tested their rights yet".to_owned());
        }
        obstacles
    }

    /// Returns why the sentinels could not fail over under `"sync"`, or cannot tell.
    fn fence_obstacles(&self) -> Vec<String> {
        let mut obstacles = BTreeSet::new();
        for (sentinel, monitor) in self.all_monitors() {
            if !monitor.contains_key(TESTED_FIELD) {
                obstacles.insert(format!(
                    "sentinel-[{sentinel}] is older than 0.7: upgrade it"
                ));
            }
            let denying = monitor.get(DENYING_FIELD).into_iter();
            obstacles.extend(denying.flat_map(|it| it.split(',')).map(|addr| {
                format!(
                    "{addr} denies the sentinels a right of the order fence: allow client|setname, \
                     client|list and client|kill at a server, and sentinel|promise at a sentinel"
                )
            }));
        }
        Vec::from_iter(obstacles)
    }

    /// Iterates over the monitors of the product's groups, each with its sentinel.
    fn all_monitors(&self) -> impl Iterator<Item = (&String, &MasterFields)> {
        self.cluster.sentinel().servers.iter().flat_map(|addr| {
            let all = self.answer_of(addr).into_iter().flat_map(|it| &it.sentinel);
            let own = all.filter(|(name, _)| monitored_group(self.product, name).is_some());
            own.map(move |(_, it)| (addr, &it.master))
        })
    }

    /// Like [`Self::default_obstacles`], but never empty.
    pub(super) fn default_waits_for(&self) -> Vec<String> {
        let obstacles = self.default_obstacles();
        match obstacles.is_empty() {
            true => vec!["the dashboard has not stored the mode yet".to_owned()],
            false => obstacles,
        }
    }

    /// Iterates over the servers without an id. codis-server 3.2 has none.
    fn unidentified(&self) -> impl Iterator<Item = (&String, Option<ServerKind>)> {
        let unidentified = self.cluster.groups().flat_map(|group| {
            let ids = self.cluster.identity(group.id).map(|it| &it.servers);
            let servers = group.servers.iter();
            servers.filter(move |it| ids.is_none_or(|ids| !ids.contains_key(&it.addr)))
        });
        unidentified.map(|it| (&it.addr, self.servers.get(&it.addr).copied()))
    }
}
