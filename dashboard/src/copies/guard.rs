//! Holds back a flip and a sweep until the servers on record of the new owner have the copy.
//!
//! [`codis_core::copy::confirm`] is the rule. This module asks the servers, and words the advice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use codis_core::copy::{Lack, Mark};
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use codis_transfer::{Obstacle, Records, Witness};
use tokio::sync::Notify;

use super::lock;
use super::stops::Stops;
use crate::context::Context;
use crate::write_ack;

/// The pause between two checks of a group.
pub const POLL: Duration = Duration::from_millis(100);
/// After this time a write is on the disk of a server with `appendfsync everysec`.
const ON_DISK_AFTER: Duration = Duration::from_secs(2);

/// The checks of one term.
#[derive(Debug)]
pub struct Guard {
    context: Arc<Context>,
    login: Login,
    /// By target: when the last successful check began.
    checked: Mutex<BTreeMap<String, Instant>>,
    confirmed: Notify,
    /// The marks of completed slots, until their calls take them.
    marks: Mutex<BTreeMap<u16, Mark>>,
    pub stops: Arc<Stops>,
}

impl Guard {
    pub fn new(context: Arc<Context>, login: Login) -> Self {
        Self {
            stops: Stops::start(context.clone()),
            context,
            login,
            checked: Mutex::default(),
            confirmed: Notify::new(),
            marks: Mutex::default(),
        }
    }

    pub fn witness(&self) -> Witness {
        Witness::new(self.login.clone())
    }

    pub fn take_mark(&self, slot: u16) -> Option<Mark> {
        lock(&self.marks).remove(&slot)
    }

    /// Waits until a copy is in the append-only file of a target that has one. A power cut right
    /// after the flip would otherwise take all keys of the slot from clients, not only the last
    /// writes.
    pub async fn reach_disk(&self, target: &str, copied_at: Instant) {
        let info = self.context.polls.server(target);
        let appends = info.as_ref().and_then(|it| it.get("aof_enabled"));
        if appends.is_none_or(|it| it != "0") {
            tokio::time::sleep(ON_DISK_AFTER.saturating_sub(copied_at.elapsed())).await;
        }
    }

    /// Waits, without a time limit, until the replicas of a target keep up well enough for a hold.
    pub async fn catch_up(&self, target: &str) {
        let since = Instant::now();
        loop {
            let confirmed = self.confirmed.notified();
            let checked = lock(&self.checked).get(target).copied();
            if checked.is_some_and(|began| began >= since) || self.replicas(target).is_empty() {
                return;
            }
            // One call checks for all slots. If it is cancelled, another one takes over.
            match self.context.copying.begin_wait(target) {
                Some(shown) => {
                    self.check_until_confirmed(target, &shown).await;
                    drop(shown);
                    self.confirmed.notify_waiters();
                }
                None => drop(tokio::time::timeout(POLL, confirmed).await),
            }
        }
    }

    async fn check_until_confirmed(&self, target: &str, shown: &Mutex<String>) {
        let mut witness = self.witness();
        loop {
            let (began, replicas) = (Instant::now(), self.replicas(target));
            let Err(lack) = witness.confirm(None, target, &replicas).await else {
                lock(&self.checked).insert(target.to_owned(), began);
                return;
            };
            let why = self.explain(target, &lack);
            if std::mem::replace(&mut *lock(shown), why.clone()) != why {
                tracing::warn!(why, "a slot migration waits");
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the slots whose keys must not be deleted at a server now, each with the reason.
    pub async fn kept(
        &self,
        witness: &mut Witness,
        server: &str,
        slots: &BTreeSet<SlotId>,
    ) -> BTreeMap<u16, String> {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(server).map_or(0, |(it, _)| it.id);
        let owner = |slot: u16| cluster.slot(slot).map_or(0, |it| it.group_id);
        let slots = slots.iter().map(|slot| slot.get());
        let mut kept = BTreeMap::new();
        for slot in slots.clone().filter(|it| group > 0 && owner(*it) == group) {
            kept.insert(slot, format!("group-[{group}] serves the slot again"));
        }
        for flip in &cluster.slot_actions().flips {
            let mut by_owner: BTreeMap<u32, Vec<u16>> = BTreeMap::new();
            let is_open = |slot: &u16| flip.slots.contains(slot) && !kept.contains_key(slot);
            for slot in slots.clone().filter(is_open) {
                by_owner.entry(owner(slot)).or_default().push(slot);
            }
            for (owner, slots) in by_owner {
                let master = cluster.master(owner);
                let replicas = self.replicas(master);
                let verdict = witness.confirm(Some(&flip.mark), master, &replicas).await;
                kept.extend(self.reasons((group, owner), master, &slots, verdict.err()));
            }
        }
        kept
    }

    /// Notes the verdict on slots that moved between two groups, and words it for each slot.
    fn reasons(
        &self,
        (from, to): (u32, u32),
        master: &str,
        slots: &[u16],
        lack: Option<Lack>,
    ) -> BTreeMap<u16, String> {
        let mut doubted = lock(&self.context.copying.doubted);
        let mut reasons = BTreeMap::new();
        for run in slots.chunk_by(|one, next| one + 1 == *next) {
            let (first, last) = (run[0], run[run.len() - 1]);
            let assign = format!("codis-admin --slots-assign --beg={first} --end={last} --confirm");
            let was_doubted = run.iter().filter(|slot| doubted.remove(slot)).count() > 0;
            let why = match &lack {
                Some(lack @ Lack::Replica(..)) => self.explain(master, lack),
                Some(lack) => {
                    doubted.extend(run);
                    format!(
                        "{}; `{assign} --gid={from}` serves the old keys again, without the writes \
                         since the move; `{assign} --gid={to}` deletes them",
                        self.explain(master, lack)
                    )
                }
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

impl Records for Guard {
    fn replicas(&self, master: &str) -> Vec<String> {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(master).map(|(group, _)| group);
        let servers = group.iter().flat_map(|group| &group.servers);
        let set = group.filter(|_| cluster.fence().sync).and_then(|group| {
            write_ack::observe(&self.context, &cluster, |seen| seen.set(group.id))
        });
        let members = set.map(|set| set.members).unwrap_or_default();
        // Beside a member, a replica that is neither in the set nor about to join is not needed.
        let is_needed = |addr: &String| {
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

    fn completed(&self, slots: &[SlotId], mark: &Mark) {
        lock(&self.marks).extend(slots.iter().map(|slot| (slot.get(), mark.clone())));
    }

    fn stopped(&self, target: &str, obstacle: &Obstacle) {
        self.stops.add(target, obstacle);
    }

    fn explain(&self, master: &str, lack: &Lack) -> String {
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(master).map_or(0, |(it, _)| it.id);
        match lack {
            Lack::Master => format!("{master} of group-[{group}] does not answer as a master"),
            Lack::History => format!(
                "{master} of group-[{group}] restarted or was replaced, and may lack the copy"
            ),
            Lack::Replica(addr, lag) => format!(
                "waiting for the replicas of {master}: {addr} {lag}; start it or repair its link, \
                 attach it with `codis-admin --sync-action --create --addr={addr}`, or continue \
                 without it with `codis-admin --group-del --gid={group} --addr={addr}` (writes \
                 fail if the group then has fewer replicas than proxy_write_ack)"
            ),
        }
    }
}
