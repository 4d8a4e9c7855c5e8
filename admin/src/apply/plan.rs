//! Compares a description with the state of a product. Nothing here does I/O.
//!
//! Additions come before removals, so that the product never has fewer copies or voters than either
//! the old or the new description. The write mode comes before the first slots, so that it applies
//! to the first write. Pins need slots and exclude migrations, so they follow both.

mod harms;
pub(crate) mod lost;
mod placement;
pub(crate) mod roles;
mod servers;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use codis_core::defaults;
use codis_core::write_ack::WriteAck;

use super::file::{Description, Place};
use super::state::{Answer, Info, State};
use super::step::{self, Step};

/// The flags that allow a plan to remove or replace something.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Permits {
    pub prune: bool,
    pub force: bool,
}

/// The steps may run only if there are no refusals and no waits.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub steps: Vec<Step>,
    /// Obstacles that need an operator.
    pub refusals: Vec<String>,
    /// Obstacles that may end by themselves.
    pub waits: Vec<String>,
    /// Differences that remain.
    pub notes: Vec<String>,
    /// What the description of a new product should have too.
    pub advice: Option<String>,
}

struct Planner<'a> {
    wanted: &'a Description,
    state: &'a State,
    /// The same with the zones and the roles after the plan.
    future: &'a State,
    may: Permits,
    /// The present master of each group, or the first one of a new group.
    masters: BTreeMap<u32, &'a String>,
    plan: Plan,
}

/// Returns the steps that make the product match, and all obstacles.
pub(crate) fn plan(wanted: &Description, state: &State, may: Permits) -> Plan {
    let future = &roles::future(wanted, state, may);
    let mut planner = Planner {
        wanted,
        state,
        future,
        may,
        masters: servers::masters(wanted, future),
        plan: Plan::default(),
    };
    planner.check_aliases();
    planner.remove_former_hosts();
    let removals = planner.remove_silent_sentinels();
    planner.prepare_standby();
    planner.add_servers();
    planner.add_sentinels();
    planner.set_zones();
    planner.change_spares();
    planner.activate_zones();
    planner.set_write_ack();
    planner.set_roles();
    planner.remove_servers();
    planner.distribute_slots();
    planner.remove_former_zones();
    planner.remove_roles();
    planner.change_pins();
    planner.plan.steps.extend(removals);
    planner.refuse_harms();
    planner.plan
}

/// Returns the work that the product completes by itself, other than migrations.
pub(crate) fn pending(wanted: &Description, state: &State) -> Vec<String> {
    let mut pending = Vec::new();
    for (group, servers) in &wanted.groups {
        let is_up = |server: &&String| state.info(server).is_some();
        if state.servers(*group).first().filter(is_up).is_none() {
            continue;
        }
        let is_down = |it: &String| matches!(state.answers.get(it), Some(Answer::Down(_)));
        let servers = servers.iter();
        let late = servers.filter(|it| !is_down(it) && !state.has_caught_up(*group, it));
        pending.extend(late.map(|server| step::not_in_sync(*group, server)));
    }
    if wanted.write_ack.is_some() {
        pending.extend(state.write_ack_pending.iter().cloned());
    }
    pending
}

/// Returns why one of these `reasons` for waiting cannot end: a replica is too old for its master.
pub(crate) fn hopeless(wanted: &Description, state: &State, reasons: &[String]) -> Option<String> {
    wanted.groups.iter().find_map(|(group, servers)| {
        let master = state.servers(*group).first()?;
        let is_late = |it: &&String| reasons.contains(&step::not_in_sync(*group, it));
        (servers.iter().filter(is_late)).find_map(|it| state.too_old(it, master))
    })
}

/// Returns why the masters of listed groups do not answer.
pub(crate) fn dead_masters(wanted: &Description, state: &State) -> Vec<String> {
    let masters = wanted
        .groups
        .keys()
        .filter_map(|it| state.servers(*it).first());
    let dead = masters.filter(|it| state.info(it).is_none());
    dead.map(|it| state.silence(it)).collect()
}

impl Plan {
    /// Returns true if the product matches.
    pub(crate) const fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.refusals.is_empty() && self.waits.is_empty()
    }
}

impl<'a> Planner<'a> {
    fn refuse(&mut self, text: String) {
        if !self.plan.refusals.contains(&text) {
            self.plan.refusals.push(text);
        }
    }

    fn wait(&mut self, text: String) {
        if !self.plan.waits.contains(&text) {
            self.plan.waits.push(text);
        }
    }

    /// Returns true if something unlisted is to be removed, and otherwise adds a note.
    fn prunes(&mut self, what: &str) -> bool {
        if !self.may.prune {
            let note = format!("{what} is not in the file; --prune removes it");
            self.plan.notes.push(note);
        }
        self.may.prune
    }

    /// Returns the answer of a process that the plan depends on, or adds an obstacle.
    fn require(&mut self, addr: &str) -> Option<&'a Info> {
        let state = self.state;
        match state.answers.get(addr) {
            Some(Answer::Up(info)) => return Some(info),
            Some(Answer::Unfit(_)) => self.refuse(state.silence(addr)),
            Some(Answer::Down(_)) | None => self.wait(state.silence(addr)),
        }
        None
    }

    /// Returns the answers of all masters.
    fn require_masters(&mut self) -> Vec<(&'a String, &'a Info)> {
        let masters = self.masters.clone().into_values();
        masters
            .filter_map(|addr| Some((addr, self.require(addr)?)))
            .collect()
    }

    /// Refuses a new address of a process that has another one already.
    fn check_aliases(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        let servers = state.groups.values().flat_map(|it| &it.servers);
        let recorded: BTreeSet<&String> = servers.chain(&state.sentinels).collect();
        let listed = wanted.groups.values().chain(&wanted.sentinels);
        let listed = listed.chain(&wanted.spares).flatten();
        let new = listed.filter(|it| !recorded.contains(it));
        let mut known = BTreeMap::new();
        for addr in recorded.iter().copied().chain(new) {
            let Some(info) = state.info(addr).filter(|it| !it.run_id.is_empty()) else {
                continue;
            };
            let first = *known.entry(&info.run_id).or_insert(addr);
            if first != addr && !recorded.contains(addr) {
                self.refuse(format!(
                    "{addr} is the same process as {first}: list it only as {first}"
                ));
            }
        }
    }

    /// Plans the removal of silent sentinels, which must not count when new ones join. Returns the
    /// removals of the others.
    fn remove_silent_sentinels(&mut self) -> Vec<Step> {
        let (wanted, state) = (self.wanted, self.state);
        let is_unlisted = |it: &&String| wanted.sentinels.as_ref().is_some_and(|s| !s.contains(it));
        let mut later = Vec::new();
        for addr in state.sentinels.iter().filter(is_unlisted).cloned() {
            let is_lost = self.is_lost(&addr);
            if !is_lost && !self.prunes(&format!("sentinel {addr}")) {
                continue;
            }
            let force = matches!(state.answers.get(&addr), Some(Answer::Down(_)));
            match (force, self.may.force || is_lost) {
                (false, _) => later.push(Step::RemoveSentinel { addr, force }),
                (true, true) => self.plan.steps.push(Step::RemoveSentinel { addr, force }),
                (true, false) => self.wait(format!(
                    "sentinel {}: if it has stopped permanently, --force removes it",
                    state.silence(&addr)
                )),
            }
        }
        later
    }

    fn add_sentinels(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for addr in wanted.sentinels.iter().flatten() {
            if !state.sentinels.contains(addr) {
                self.require(addr);
                let addr = addr.clone();
                self.plan.steps.push(Step::AddSentinel { addr });
            }
        }
    }

    fn set_write_ack(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        let (from, to) = (state.write_ack, wanted.write_ack.unwrap_or(state.write_ack));
        let prune = self.may.prune;
        let count_after = |present: &[String], listed: &[String]| {
            let kept = present.iter().filter(|it| !prune && !listed.contains(it));
            listed.len() + kept.count()
        };
        let sentinels = wanted.sentinels.as_ref().unwrap_or(&state.sentinels);
        let is_asked = wanted.write_ack.is_some() || !state.sentinels.is_empty();
        if to == WriteAck::Sync && is_asked && count_after(&state.sentinels, sentinels) == 0 {
            self.refuse("write_ack = \"sync\" needs sentinels: list them in `sentinels`".into());
        }
        let gains_default = state.is_write_ack_default
            && count_after(&state.sentinels, sentinels) >= defaults::SENTINELS_MIN;
        if wanted.write_ack.is_none() && to != WriteAck::Sync && state.is_new() && !gains_default {
            self.plan.advice = Some(format!(
                "warning: in the write mode {to}, one fault can lose or stop writes. Add this line \
                 at the top of the file, and apply it again: write_ack = \"sync\""
            ));
        }
        if from != to {
            self.plan.steps.push(Step::WriteAck { from, to });
        } else if wanted.write_ack.is_some_and(|it| it != defaults::WRITE_ACK)
            && state.is_write_ack_default
        {
            // First, because other steps may let the default start.
            self.plan.steps.insert(0, Step::WriteAck { from, to });
        }
    }

    /// The dashboard's rebalance is atomic, but includes all groups with servers. So unlisted
    /// groups without slots are removed before it, and the others are drained after it.
    fn distribute_slots(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        let groups = state.groups.keys().copied();
        let unlisted = groups.filter(|id| !wanted.groups.contains_key(id));
        let (doomed, kept): (Vec<u32>, Vec<u32>) = unlisted
            .partition(|id| self.ends_with_host(*id) || self.prunes(&format!("group {id}")));
        let (idle, owning): (Vec<u32>, Vec<u32>) =
            doomed.iter().partition(|id| state.slot_count(**id) == 0);
        for group in idle {
            let master = state.servers(group).first();
            if let Some(master) = master.filter(|it| state.info(it).is_none() && !self.may.force) {
                self.wait(format!(
                    "{}, so its keys cannot be counted: --force removes group {group} anyway",
                    state.silence(master)
                ));
            }
            self.masters.remove(&group);
            self.plan.steps.push(Step::RemoveGroup { group });
        }
        if state.is_new() {
            return self.assign_slots();
        }
        let rebalances = self.rebalance(&kept);
        if rebalances || !owning.is_empty() {
            self.require_masters();
            if state.are_migrations_paused {
                self.wait("migrations are paused (codis-admin slots resume)".to_owned());
            }
        }
        for group in owning.iter().filter(|it| state.servers(**it).is_empty()) {
            self.refuse(format!(
                "group {group} has slots but no server: add its servers first"
            ));
        }
        let drains = owning.iter().map(|&group| Step::Drain { group });
        let removals = owning.iter().map(|&group| Step::RemoveGroup { group });
        self.plan.steps.extend(drains.chain(removals));
    }

    /// With several groups, existing keys would be at groups that do not own their slots.
    fn assign_slots(&mut self) {
        let groups: Vec<u32> = self.wanted.groups.keys().copied().collect();
        for (master, info) in self.require_masters() {
            let keys = info.key_count();
            let is_sole = groups
                .iter()
                .all(|it| self.masters.get(it) == Some(&master));
            if keys > 0 && !is_sole && !self.may.force {
                self.refuse(format!(
                    "{master} has {keys} keys, which new slots would make unreachable: if the \
                     cluster has lost its records, restore them; otherwise empty the server, or \
                     use --force"
                ));
            }
        }
        self.plan.steps.push(Step::AssignSlots { groups });
    }

    /// Returns true if it has planned a rebalance.
    fn rebalance(&mut self, unlisted: &[u32]) -> bool {
        let (wanted, state) = (self.wanted, self.state);
        let groups = wanted.groups.keys().copied();
        let groups: Vec<u32> = groups.filter(|id| state.slot_count(*id) == 0).collect();
        let offline = state.slot_count(0);
        if !wanted.rebalance || groups.is_empty() {
            let note = (offline > 0).then(|| format!("{offline} slots stay offline"));
            self.plan.notes.extend(note);
            return false;
        }
        if offline > 0 {
            self.refuse(format!(
                "{offline} slots are offline, and a rebalance would assign them without their \
                 keys: assign them (codis-admin slots assign), or set rebalance = false"
            ));
        }
        for group in unlisted {
            if state.slot_count(*group) == 0 && !state.servers(*group).is_empty() {
                self.refuse(format!(
                    "group {group} is not in the file, but a rebalance would migrate slots to it: \
                     list it, use --prune, or set rebalance = false"
                ));
            }
        }
        self.plan.steps.push(Step::Rebalance { groups });
        true
    }

    fn change_pins(&mut self) {
        let (Some(pins), state) = (&self.wanted.pins, self.state) else {
            return;
        };
        let pinned = state.pins.keys().copied();
        let databases: BTreeSet<u16> = pinned.filter(|db| !pins.contains_key(db)).collect();
        if !databases.is_empty()
            && self.prunes(&format!("the pin of db {}", step::ranges(&databases)))
        {
            self.require_empty(&databases, "unpinned");
            self.plan.steps.push(Step::Unpin { databases });
        }
        let mut new: BTreeMap<Place, BTreeSet<u16>> = BTreeMap::new();
        for (db, place) in pins {
            let Some(slot) = state.pins.get(db) else {
                new.entry(*place).or_default().insert(*db);
                continue;
            };
            let owner = state.slots.get(usize::from(*slot));
            let owner = owner.map_or(0, |it| it.destination());
            if ![Place::Any, Place::Group(owner), Place::Slot(*slot)].contains(place) {
                self.plan.notes.push(format!(
                    "db {db} stays pinned to slot {slot} of group {owner} (codis-admin db move)"
                ));
            }
        }
        for (place, databases) in new {
            self.require_empty(&databases, "pinned");
            if !self.will_have_slots(place) {
                let databases = step::ranges(&databases);
                self.refuse(format!(
                    "db {databases} cannot be pinned to {place}, which serves no keys: assign or \
                     migrate slots first"
                ));
            }
            self.plan.steps.push(Step::Pin { databases, place });
        }
    }

    fn will_have_slots(&self, place: Place) -> bool {
        let state = self.state;
        let is_online = |slot: u16| {
            let slot = state.slots.get(usize::from(slot));
            slot.is_some_and(|it| it.destination() != 0)
        };
        state.is_new()
            || match place {
                Place::Any => true,
                Place::Group(group) => self.wanted.rebalance || state.slot_count(group) > 0,
                Place::Slot(slot) => is_online(slot),
            }
    }

    fn require_empty(&mut self, databases: &BTreeSet<u16>, verb: &str) {
        for (master, info) in self.require_masters() {
            for (db, keys) in info.keys.iter().filter(|it| databases.contains(it.0)) {
                self.refuse(format!(
                    "db {db} has {keys} keys at {master}, and only an empty database can be \
                     {verb}: empty it, or change [pins]"
                ));
            }
        }
    }
}
