//! Once the faults have stopped: writes resume, one dashboard leads, no action is left, every proxy
//! is in sync, and every key is at its owner.

use std::time::Duration;

use codis_core::copy::Unconfirmed;
use codis_core::model::{ActionState, SlotMapping};
use codis_topom::dashboard::Decide;
use codis_topom::proxies::form;
use codis_topom::slots::mover::Progress;
use codis_topom::{Cluster, edit};

use super::{Member, World, log};
use crate::check::Rule;
use crate::dashboard::record_of;
use crate::keyspace::Key;
use crate::moment::Moment;
use crate::node::Life;
use crate::plan::{SLOTS, Wish};
use crate::profile::Profile;
use crate::wire::Server;

/// How long the operator waits before acting on a proxy that never resumes.
const STUCK: Duration = Duration::from_secs(40);
/// How long writes may take to resume while a site is gone.
const RECOVER_WITHIN: Duration = Duration::from_secs(60);

/// How long a group waits for a standby replica before an operator comes.
const CONTINUE_AFTER_SECONDS: u64 = 40;

impl World {
    /// Checks the world while some faults remain. Returns true when these may end too.
    pub(super) fn look_at_degraded(&mut self, elapsed: Duration) -> bool {
        if self.plan.profile == Profile::Stuck {
            return self.look_at_stuck(0, elapsed);
        }
        let Err(why) = self.judge_writes() else {
            return true;
        };
        if elapsed > RECOVER_WITHIN {
            self.fail(
                Rule::Recovery,
                format!("without site {:?}: {why}", self.plan.gone),
            );
        }
        !self.can_recover()
    }

    /// Whether a majority of the sentinels has its state and permits the fence, and each group has
    /// a server with its data.
    fn can_recover(&self) -> bool {
        let has_state = |it: &&super::Process| {
            // It gets the version back only from a leader whose records a majority has confirmed.
            let mut masters = it.disk.held.masters.values();
            let is_witness = !it.was_wiped || masters.any(|it| it.settings.product_version > 0);
            is_witness && it.brain.as_ref().is_some_and(|it| !it.is_rejoining())
        };
        let is_good = |node: usize| {
            let Member {
                boot, is_on_record, ..
            } = &self.nodes[node];
            let has_data = !boot.is_erased && !boot.is_empty_replica;
            !self.net.off[self.plan.node_host(node)] && has_data && *is_on_record
        };
        let willing = (0..self.sentinels.len()).filter(|who| self.plan.supports_fence(*who));
        let willing = willing.map(|who| &self.sentinels[who]);
        willing.filter(has_state).count() > self.sentinels.len() / 2
            && (0..self.groups.len()).all(|group| self.nodes_of(group).into_iter().any(is_good))
    }

    /// Whether each registered proxy that has power can write to each slot; if not, why.
    pub(super) fn judge_writes(&self) -> Result<(), String> {
        let has_power = |proxy: &usize| !self.net.off[self.plan.proxy_host(*proxy)];
        for proxy in self.registered().filter(has_power) {
            for slot in 0..SLOTS {
                let writer = self.route_of(proxy, slot).filter(|node| {
                    let server = &self.nodes[*node].node;
                    server.life == Life::Running
                        && server.is_master()
                        && self.is_writer(*node, slot)
                });
                writer.ok_or_else(|| format!("proxy {proxy} cannot write to slot {slot}"))?;
            }
        }
        Ok(())
    }

    /// The proxies on record.
    pub(super) fn registered(&self) -> impl Iterator<Item = usize> {
        (0..self.proxies.len()).filter(|proxy| self.store.has_proxy(record_of(*proxy, 1).token))
    }

    /// Checks that migrations report their wait for a proxy that never resumes. The operator then
    /// kills the proxy and removes it. Returns true when that is done.
    fn look_at_stuck(&mut self, proxy: usize, elapsed: Duration) -> bool {
        let token = record_of(proxy, 1).token;
        if elapsed < STUCK {
            self.help_dashboards();
        } else if self.proxies[proxy].process.is_some() {
            if let Some(why) = self.unreported(proxy) {
                self.fail(Rule::Liveness, why);
            }
            self.proxies[proxy].process = None;
            log!(self, "an operator kills proxy {proxy}");
        } else if self.store.has_proxy(token.clone()) {
            let decide: Decide = Box::new(move |it| edit::remove_proxy(it, &token));
            self.operate(decide);
        } else {
            return true;
        }
        false
    }

    /// Returns a migration in progress that does not report its wait for the proxy.
    fn unreported(&mut self, proxy: usize) -> Option<String> {
        let leader = self.leader()?;
        let machine = self.boards[leader].process.as_ref()?.machine();
        let named = format!("[{}]", record_of(proxy, 1).token);
        let progress = machine.slots().progress;
        self.stats.blocked += progress.len() as u64;
        let silent = |one: &&Progress| one.failures == 0 || !one.error.contains(&named);
        let silent = progress.iter().find(silent);
        silent.map(|one| format!("{one:?} does not report what it waits for"))
    }

    /// An operator resumes migrations, and retries until that is stored. Without sentinels, the
    /// operator also resyncs a server that a late command has made follow the wrong master.
    pub(super) fn help_dashboards(&mut self) {
        let seconds = self.now.since(Moment(0)).as_secs();
        if self.boards.is_empty() || !seconds.is_multiple_of(5) {
            return;
        }
        if self.store.records().slot_actions.disabled {
            self.wish(Wish::Disable(false));
        }
        if self.sentinels.is_empty() {
            for server in self.astray() {
                self.wish(Wish::Sync { server });
            }
        }
        (0..SLOTS).for_each(|slot| self.settle_doubt(slot));
        self.delete_leftovers();
        if seconds > self.plan.heal_at.since(Moment(0)).as_secs() + CONTINUE_AFTER_SECONDS {
            (0..self.groups.len()).for_each(|group| self.continue_zone(group));
        }
    }

    /// Deletions are asynchronous too: keys that were swept return if the old owner loses its
    /// master or its power at that moment. No proxy serves them, and the slot cannot move back
    /// until an operator has deleted them.
    fn delete_leftovers(&mut self) {
        for group in (0..self.groups.len())
            .filter(|_| self.plan.is_product())
            .collect::<Vec<_>>()
        {
            let master = self.master_of(group);
            let is_left = |key: &Key| {
                self.owner_of(key.0) != group
                    && !self.store.outdated(key.0).contains(&(group as u32 + 1))
            };
            let keys: Vec<Key> = self.nodes[master]
                .node
                .keys
                .keys()
                .filter(is_left)
                .collect();
            if self.is_writable(master) && !keys.is_empty() {
                log!(self, "an operator deletes {keys:?} from n{}", master + 1);
                self.stats.leftovers += 1;
                keys.into_iter()
                    .for_each(|key| self.change(master, key, None));
            }
        }
    }

    /// The old keys of a slot are kept when its new master may lack the copy. The operator runs the
    /// command that the status advises for deleting them.
    fn settle_doubt(&mut self, slot: u16) {
        let owner = self.owner_of(slot);
        let verdict = self
            .store
            .mark(slot)
            .map(|mark| self.confirm_copy(None, self.master_of(owner), mark));
        let is_reported = self.sabotage != super::Sabotage::UnprovenSweep;
        if is_reported && verdict == Some(Err(Unconfirmed::History)) {
            log!(self, "an operator assigns slot {slot} to its owner");
            let record = SlotMapping {
                id: slot,
                group_id: owner as u32 + 1,
                ..SlotMapping::default()
            };
            let doubted = [slot].into();
            self.operate(Box::new(move |it| {
                edit::assign_doubted_slots(it, &[record], &doubted)
            }));
        }
    }

    /// The servers whose role is not the one on record.
    fn astray(&self) -> Vec<Server> {
        let wrong = |node: usize| {
            let server = self.server(node);
            let master = self.store.master(server.group)?;
            let wanted = (server != master).then(|| master.addr());
            (self.nodes[node].node.follows != wanted).then_some(server)
        };
        let recorded = (0..self.nodes.len()).filter(|it| self.nodes[*it].is_on_record);
        recorded.filter_map(wrong).collect()
    }

    /// Whether dashboards have nothing left to do; if not, why.
    pub(super) fn judge_dashboards(&self) -> Result<(), String> {
        let why = (!self.boards.is_empty()).then(|| self.unrest());
        why.flatten().map_or(Ok(()), Err)
    }

    /// Returns why the world has not settled yet.
    fn unrest(&self) -> Option<String> {
        let leaders: Vec<usize> = (0..self.boards.len())
            .filter(|at| self.leads(*at))
            .collect();
        let [leader] = leaders[..] else {
            return Some(format!("dashboards {leaders:?} lead"));
        };
        let board = self.boards[leader].process.as_ref()?;
        if board.term() != self.store.term() {
            return Some(format!("{:?} leads, not the newest term", board.term()));
        }
        let machine = board.machine();
        let Some(view) = machine.view() else {
            return Some("the leader is not online".to_owned());
        };
        if !machine.is_settled() || self.store.has_edit() {
            return Some(format!("the store is behind revision {}", view.revision));
        }
        let cluster = Cluster::load(self.store.records());
        for slot in 0..SLOTS {
            let record = self.store.slot(slot);
            if record.action.state != ActionState::Nothing {
                let progress = machine.slots().progress;
                return Some(format!("{record:?} is unfinished: {progress:?}"));
            }
        }
        for group in cluster.groups() {
            if group.promoting.state != ActionState::Nothing {
                return Some(format!("{group:?} is unfinished"));
            }
        }
        if let Some(server) = self.astray().first() {
            return Some(format!("{} follows the wrong master", server.addr()));
        }
        if let Some(why) = self.unfinished_replacement(&cluster) {
            return Some(why);
        }
        if !cluster.slot_actions().cancelled.is_empty() {
            return Some("a cancel request is still pending".to_owned());
        }
        if !cluster.slot_actions().copies.is_empty() {
            return Some("outdated keys are not deleted".to_owned());
        }
        if cluster.sentinel().out_of_sync {
            return Some("the sentinels are marked as out of sync".to_owned());
        }
        if cluster != *view.cluster {
            return Some("the leader has state that is not stored".to_owned());
        }
        self.registered()
            .find_map(|at| match &self.proxies[at].process {
                None => Some(format!("proxy {at} is dead")),
                Some(proxy) if !proxy.is_online() => Some(format!("proxy {at} accepts no clients")),
                Some(proxy) => {
                    let wrong = proxy.table().iter().find(|it| !wants(&cluster, it));
                    wrong.map(|slot| format!("proxy {at} holds {slot:?}"))
                }
            })
    }

    /// Every key is at its owner only, with a value that was written.
    pub(super) fn check_keys(&mut self) {
        self.delete_leftovers();
        for key in self.history.keys() {
            let owner = self.owner_of(key.0);
            let has = |group: &usize| *group != owner && self.value_at(*group, key).is_some();
            if let Some(other) = (0..self.groups.len()).find(has) {
                let text = format!("key {key:?} of group {} is on {}", owner + 1, other + 1);
                self.fail(Rule::TwoOwners, text);
            }
            if let Err(text) = self.history.read(key, self.value_at(owner, key)) {
                self.fail(Rule::LostWrite, text);
            }
        }
    }

    /// Every proxy that serves a slot must see all groups that have keys of it. With leases a proxy
    /// may have old routes; its acknowledgements are checked instead.
    pub(super) fn compare_routes(&mut self) {
        if self.sentinels.is_empty()
            && let Some(text) = (0..SLOTS).find_map(|slot| self.stranded(slot))
        {
            self.fail(Rule::Stranded, text);
        }
    }

    fn stranded(&self, slot: u16) -> Option<String> {
        // Outdated keys, which no proxy serves, do not count as keys of the slot.
        let outdated = self.store.outdated(slot);
        let has_keys = |group: u32| {
            let keys = &self.nodes[self.master_of(group as usize - 1)].node.keys;
            !outdated.contains(&group) && keys.keys_of(slot).any(|key| self.history.counts(key))
        };
        let groups: Vec<u32> = (1..=self.groups.len() as u32)
            .filter(|it| has_keys(*it))
            .collect();
        (0..self.proxies.len()).find_map(|at| {
            let form = self.served_form(at, slot)?;
            let seen = [form.backend_addr_group_id, form.migrate_from_group_id];
            let sees = |group: &u32| seen.contains(group);
            (outdated.iter().any(sees) || !groups.iter().all(sees)).then(|| {
                let record = self.store.slot(slot);
                format!("proxy {at} serves slot {slot} by {seen:?}, not {groups:?}; {record:?}")
            })
        })
    }
}

/// Returns true if the records call for this form of a slot.
fn wants(cluster: &Cluster, held: &codis_core::api::Slot) -> bool {
    let record = cluster.slot(held.id);
    record.is_ok_and(|record| form::one(cluster, record, 0, None) == *held)
}
