//! Answers the questions of the copies from the records, settings and polls of the dashboard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::copy::{Lag, Unconfirmed};
use codis_core::model::ActionState;
use codis_core::pins::Pins;
use codis_core::sites::Skip;
use codis_core::slot::SlotId;
use codis_topom::placement::sites::{self, PRICE_OF_SKIP};
use codis_transfer::{Copying, Limits, Obstacle, Product, Witness};

use super::stops::Stops;
use crate::peers::write_ack;
use crate::term::context::Context;

/// The product as the leading dashboard sees it during one term.
#[derive(Debug)]
pub(crate) struct Leader {
    context: Arc<Context>,
    stops: Arc<Stops>,
}

impl Leader {
    pub(super) fn new(context: Arc<Context>) -> Self {
        let stops = Stops::start(context.clone());
        Self { context, stops }
    }

    /// Records whether slots that migrated between two groups are in doubt. Returns those whose old
    /// keys are kept, each with the reason.
    fn reasons(
        &self,
        (from, to): (u32, u32),
        master: &str,
        slots: &[u16],
        unconfirmed: Option<Unconfirmed>,
    ) -> BTreeMap<u16, String> {
        let is_doubted = matches!(
            unconfirmed,
            Some(Unconfirmed::Master | Unconfirmed::History)
        );
        let mut reasons = BTreeMap::new();
        for run in slots.chunk_by(|one, next| one + 1 == *next) {
            let (first, last) = (run[0], run[run.len() - 1]);
            let assign = format!("codis-admin slots assign {first}-{last} --confirm");
            let was_doubted = self.context.copying.set_doubted(run, is_doubted);
            let why = match &unconfirmed {
                Some(unconfirmed @ Unconfirmed::Replica(..)) => self.explain(master, unconfirmed),
                Some(unconfirmed @ (Unconfirmed::Master | Unconfirmed::History)) => format!(
                    "{}; this ends by itself if a server with the copy becomes its master, so wait \
                     for the failover first. Otherwise `{assign} --to {from}` serves the old \
                     keys again, without the writes since the migration; `{assign} --to {to}` \
                     deletes them",
                    self.explain(master, unconfirmed)
                ),
                // An assignment that relied on the doubt may be about to be stored.
                None if was_doubted => format!("{master} has the copy again; retrying"),
                None => continue,
            };
            let why = format!("group-[{from}] keeps its old keys: {why}");
            reasons.extend(run.iter().map(|slot| (*slot, why.clone())));
        }
        reasons
    }
}

impl Product for Leader {
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.context.lease.spawn(task);
    }

    fn copying(&self) -> &Copying {
        &self.context.copying
    }

    fn pins(&self) -> Pins {
        self.context.state.cluster().pins().clone()
    }

    fn limits(&self) -> Limits {
        let (cluster, settings) = (self.context.state.cluster(), &self.context.settings);
        let actions = cluster.slot_actions();
        Limits {
            keys: settings.migration_keys_per_second.into(),
            bytes: settings.migration_bytes_per_second.bytes().unsigned_abs(),
            pause: Duration::from_micros(actions.interval.into()),
            is_paused: actions.disabled,
            snapshot_memory: settings
                .migration_snapshot_max_memory
                .bytes()
                .unsigned_abs(),
        }
    }

    fn allows_eviction(&self) -> bool {
        self.context.settings.migration_allow_eviction
    }

    fn accepted(&self) -> codis_transfer::Accepted {
        let cluster = self.context.state.cluster();
        codis_transfer::Accepted::Words(cluster.slot_actions().accepted.clone())
    }

    fn other_servers(&self, master: &str) -> Vec<String> {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(master).map(|(group, _)| group);
        let servers = group.iter().flat_map(|group| &group.servers);
        // No copy is read across the link between two sites.
        let is_near = |addr: &str| cluster.site_at(addr) == cluster.site_at(master);
        let others = servers.filter(|server| server.addr != master && is_near(&server.addr));
        others.map(|server| server.addr.clone()).collect()
    }

    fn required_replicas(&self, master: &str) -> Vec<String> {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(master).map(|(group, _)| group);
        let servers = group.iter().flat_map(|group| &group.servers);
        let set = group.filter(|_| cluster.fence().sync).and_then(|group| {
            write_ack::observe(&self.context, &cluster, |seen| seen.set(group.id))
        });
        let members = set.map(|set| set.members).unwrap_or_default();
        // Beside a member, a replica that is neither in the set nor about to join is not needed.
        let skips_standby = cluster.placement().skip() == Some(Skip::Open);
        let is_needed = |addr: &String| {
            let is_elsewhere = cluster.site_at(addr) != cluster.site_at(master);
            if is_elsewhere && !members.contains(addr) {
                // The source's standby deletes its keys, so the target's must have them.
                return !skips_standby;
            }
            let link = || {
                self.context
                    .polls
                    .server(addr)?
                    .remove("master_link_status")
            };
            members.is_empty() || members.contains(addr) || link().is_some_and(|it| it == "up")
        };
        let others = servers
            .map(|server| &server.addr)
            .filter(|addr| *addr != master);
        others.filter(|addr| is_needed(addr)).cloned().collect()
    }

    fn serves_slots(&self, master: &str) -> bool {
        let cluster = self.context.state.cluster();
        let serves = |id| cluster.slots().iter().any(|slot| slot.group_id == id);
        cluster
            .find_server(master)
            .is_none_or(|(it, _)| serves(it.id))
    }

    fn may_have_aof(&self, server: &str) -> bool {
        let info = self.context.polls.server(server);
        let enabled = info.as_ref().and_then(|it| it.get("aof_enabled"));
        enabled.is_none_or(|it| it != "0")
    }

    fn leaving(&self, master: &str) -> Option<usize> {
        let cluster = self.context.state.cluster();
        let (group, _) = cluster.find_server(master)?;
        let own = cluster.slots().iter().filter(|it| it.group_id == group.id);
        let leaving = own.filter(|it| it.action.state != ActionState::Nothing);
        Some(leaving.count())
    }

    fn pending(&self) -> usize {
        let cluster = self.context.state.cluster();
        let states = cluster.slots().iter().map(|slot| slot.action.state);
        states.filter(|it| *it == ActionState::Pending).count()
    }

    fn is_migrating(&self, slot: SlotId) -> bool {
        let cluster = self.context.state.cluster();
        let slot = cluster.slot(slot.get());
        slot.is_ok_and(|slot| slot.action.state != ActionState::Nothing)
    }

    async fn stop_reason(&self, target: &str) -> Option<String> {
        let unguarded = sites::lacks_standby(&self.context.state.cluster(), target);
        self.stops.check(target).await.err().or(unguarded)
    }

    fn stop(&self, target: &str, obstacle: &Obstacle) {
        self.stops.add(target, obstacle);
    }

    /// Keeps old keys until the servers on record of the new owner have reached the stored mark.
    async fn kept(
        &self,
        witness: &mut Witness,
        server: &str,
        slots: &BTreeSet<SlotId>,
    ) -> BTreeMap<SlotId, String> {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(server).map_or(0, |(it, _)| it.id);
        let owner = |slot: u16| cluster.slot(slot).map_or(0, |it| it.group_id);
        let ids = slots.iter().map(|slot| slot.get());
        let mut kept = BTreeMap::new();
        for slot in ids.clone().filter(|it| group > 0 && owner(*it) == group) {
            kept.insert(slot, format!("group-[{group}] serves the slot again"));
        }
        for flip in &cluster.slot_actions().flips {
            let mut by_owner: BTreeMap<u32, Vec<u16>> = BTreeMap::new();
            let is_open = |slot: &u16| flip.slots.contains(slot) && !kept.contains_key(slot);
            for slot in ids.clone().filter(is_open) {
                by_owner.entry(owner(slot)).or_default().push(slot);
            }
            for (owner, slots) in by_owner {
                let master = cluster.master(owner);
                let replicas = self.required_replicas(master);
                let verdict = witness.confirm(Some(&flip.mark), master, &replicas).await;
                kept.extend(self.reasons((group, owner), master, &slots, verdict.err()));
            }
        }
        let with_reason = |slot: &SlotId| Some((*slot, kept.remove(&slot.get())?));
        slots.iter().filter_map(with_reason).collect()
    }

    fn explain(&self, master: &str, unconfirmed: &Unconfirmed) -> String {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(master).map_or(0, |(it, _)| it.id);
        match unconfirmed {
            Unconfirmed::Master => {
                format!("{master} of group-[{group}] does not answer as a master")
            }
            Unconfirmed::History => format!(
                "{master} of group-[{group}] restarted or was replaced, and may lack the copy"
            ),
            Unconfirmed::Replica(addr, lag) if cluster.site_at(addr) != cluster.site_at(master) => {
                format!(
                    "waiting for the standby of {master}: {addr} {lag}; repair it or its link, or \
                 continue without it with `codis-admin zone skip --force` ({PRICE_OF_SKIP})"
                )
            }
            Unconfirmed::Replica(addr, lag @ Lag::Skips(_)) => format!(
                "waiting for the replicas of {master}: {addr} {lag}; restart it with the version, \
                 modules and settings of its master and without its data files, or continue \
                 without it with `codis-admin group remove-server {group} {addr}`"
            ),
            Unconfirmed::Replica(addr, lag) => format!(
                "waiting for the replicas of {master}: {addr} {lag}; start it or repair its link, \
                 attach it with `codis-admin group replicate {addr}`, or continue \
                 without it with `codis-admin group remove-server {group} {addr}` (writes \
                 fail if the group then has fewer replicas than proxy_write_ack)"
            ),
        }
    }
}
