//! The decisions of one server's watchdog. Pure: time, server states and nodes go in, one action
//! comes out.
//!
//! Clients treat the first registered server as the master, so the queue order must follow the
//! data. A [`Record`] says which server has the data, under which run id, and which replicas are in
//! sync. Each handover is a compare-and-set of the record followed by a promotion: at most one
//! watchdog succeeds, and only that of an in-sync replica. Any server ahead of the master in the
//! queue moves to the back.
//!
//! A restarted server may have lost data, and would overwrite its replicas with what is left. So
//! both sides [`Act::Hold`] their server until the record says which has the data. A held server
//! replicates an unreachable address: it keeps its data, serves no sync and accepts no writes.
//!
//! Without ZooKeeper no handover is possible, and every server keeps its role. Sessions may expire
//! during the outage, so for a while afterwards a missing node is no evidence against a server that
//! answers.

mod look;
mod view;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::time::Time;

use look::{Look, is_heir};
pub(crate) use view::{Facts, Member, Queue, Record, Seen, Servers, serving};

/// The master of a held server. No process listens there.
pub(crate) const UNREACHABLE: &str = "127.0.0.1:1";
/// How long a server whose process has exited keeps its node, so that a very brief stop is ignored.
const GONE_MAX: Duration = Duration::from_millis(500);
/// How long a live master may be without a node while its watchdog reconnects.
const ABSENT_MAX: Duration = Duration::from_secs(1);
/// How long the first watchdogs of a set wait for each other.
const SETTLE: Duration = Duration::from_secs(2);
/// How long watchdogs wait for each other after an outage of ZooKeeper. An attempt to connect that
/// began during the outage has to time out first.
const REJOIN: Duration = Duration::from_secs(5);

/// An action for the caller to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Add the local server to the end of the queue.
    Register,
    /// Remove it from the queue.
    Withdraw,
    /// Replace the record that was read last, unless it has changed.
    Write(Record),
    /// Promote the local server in place of a master that is still alive.
    Lead {
        /// Its current master.
        from: Option<String>,
    },
    /// Make the local server a replica.
    Follow {
        /// The master to replicate.
        master: String,
    },
    /// Stop the local server from syncing in either direction and from accepting writes.
    Hold,
    /// Make a former master without a watchdog a replica of the local server.
    Demote {
        /// Its address.
        server: String,
    },
}

/// The result of one check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// The next thing to do.
    pub act: Option<Act>,
    /// Why there is no master, or why the local server is left alone, with advice.
    pub why_not: Option<String>,
}

/// The decision state of one watchdog.
#[derive(Clone, Debug)]
pub(crate) struct Duty {
    me: String,
    down_after: Duration,
    /// Until this time other watchdogs may still be connecting. `None` before the first read.
    settled: Option<Time>,
    /// The last record read, used while ZooKeeper is unreachable.
    record: Option<Record>,
    has_queue: bool,
    /// When the local server last answered.
    served: Time,
    /// Since when no process has been listening at its address.
    gone: Option<Time>,
    /// Since when the master has not answered.
    silent: Option<Time>,
    /// Since when the master has had no node.
    absent: Option<Time>,
    /// Since when the local server, the master, has had a run id that differs from the record's.
    restarted: Option<Time>,
    /// Since when each replica has been out of sync.
    behind: BTreeMap<String, Time>,
}

impl Duty {
    /// Creates the state for the server at `me`, which is dead after `down_after` without an
    /// answer.
    pub(super) fn new(now: Time, me: &str, down_after: Duration) -> Self {
        Self {
            me: me.to_owned(),
            down_after,
            settled: None,
            record: None,
            has_queue: false,
            served: now,
            gone: None,
            silent: None,
            absent: None,
            restarted: None,
            behind: BTreeMap::new(),
        }
    }

    /// Returns the servers to poll in addition to the registered ones.
    pub(crate) fn concerns(&self) -> BTreeSet<String> {
        let members = self.record.iter().flat_map(|record| &record.members);
        members.chain([&self.me]).cloned().collect()
    }

    /// Returns an action that cannot wait for ZooKeeper: a restarted master overwrites its replicas
    /// within a second.
    pub(crate) fn guard(&mut self, now: Time, servers: &Servers) -> Option<Act> {
        self.notice(now, servers);
        let record = self.record.as_ref()?;
        let local = serving(servers, &self.me)?;
        // Without ZooKeeper no replica can take over, so a master that has loaded its data
        // continues.
        let is_suspect = |master: &Facts, other: &Facts| {
            master.run_id != record.run_id && (self.has_queue || master.lacks_data_of(other))
        };
        let is_in_danger = if record.master == self.me {
            let mut others = record.mates(servers);
            let has_more = |(_, other): (&String, &Facts)| is_suspect(local, other);
            local.is_master() && others.any(has_more)
        } else {
            local.keys > 0
                && local.is_replica_of(&record.master)
                && match servers.get(&record.master) {
                    None | Some(Seen::Unverified) => false,
                    Some(Seen::Gone | Seen::Loading) => true,
                    Some(Seen::Silent) => self.is_over(self.silent, self.down_after, now),
                    Some(Seen::Serving(master)) => {
                        is_suspect(master, local) && !local.continues(master)
                    }
                }
        };
        is_in_danger.then_some(Act::Hold)
    }

    fn notice(&mut self, now: Time, servers: &Servers) {
        let local = servers.get(&self.me);
        if let Some(Seen::Serving(_) | Seen::Unverified) = local {
            self.served = now;
        }
        let since = |condition: bool, held: Option<Time>| condition.then(|| held.unwrap_or(now));
        self.gone = since(local == Some(&Seen::Gone), self.gone);
        let master = self.record.as_ref().map(|record| &record.master);
        let seen = master.and_then(|master| servers.get(master));
        self.silent = since(seen == Some(&Seen::Silent), self.silent);
    }

    fn is_over(&self, since: Option<Time>, limit: Duration, now: Time) -> bool {
        since.is_some_and(|since| now.since(since) >= limit)
    }

    fn is_settled(&self, now: Time) -> bool {
        self.settled.is_some_and(|settled| now >= settled)
    }

    /// Decides on the latest state; `queue` is `None` while ZooKeeper does not answer.
    pub(crate) fn decide(
        &mut self,
        now: Time,
        servers: &Servers,
        queue: Option<&Queue>,
    ) -> Judgement {
        self.notice(now, servers);
        if queue.is_some() && !self.has_queue {
            self.settled = Some(now + self.settled.map_or(SETTLE, |_| REJOIN));
        }
        self.has_queue = queue.is_some();
        let mut why_not = None;
        let act = match queue {
            None => self.alone(servers),
            Some(queue) => {
                self.record.clone_from(&queue.record);
                self.with_queue(now, servers, queue, &mut why_not)
            }
        };
        Judgement { act, why_not }
    }

    /// Releases a held server when its master has its data.
    fn alone(&self, servers: &Servers) -> Option<Act> {
        let record = self.record.as_ref()?;
        let local = serving(servers, &self.me)?;
        if !local.is_replica_of(UNREACHABLE) {
            return None;
        }
        if record.master == self.me {
            let others = record.members.iter();
            let mut others = others.filter_map(|addr| serving(servers, addr));
            let is_whole = !others.any(|other| local.lacks_data_of(other));
            return is_whole.then_some(Act::Lead { from: None });
        }
        let master = serving(servers, &record.master)?;
        let is_whole = master.run_id == record.run_id || !master.lacks_data_of(local);
        (master.is_master() && is_whole).then(|| Act::Follow {
            master: record.master.clone(),
        })
    }

    fn with_queue(
        &mut self,
        now: Time,
        servers: &Servers,
        queue: &Queue,
        why_not: &mut Option<String>,
    ) -> Option<Act> {
        let place = queue.members.iter().position(|member| member.is_ours);
        let Some(local) = serving(servers, &self.me) else {
            let is_dead =
                self.is_over(self.gone, GONE_MAX, now) || now.since(self.served) >= self.down_after;
            return (is_dead && place.is_some()).then_some(Act::Withdraw);
        };
        let Some(place) = place else {
            return Some(Act::Register);
        };
        let look = Look {
            now,
            servers,
            queue,
            local,
        };
        let Some(record) = &queue.record else {
            return self.found(look);
        };
        if let Some(record) = look.promoted_elsewhere(record) {
            return Some(Act::Write(record));
        }
        if record.master == self.me {
            self.lead(look, record, why_not)
        } else {
            self.follow(look, record, place, why_not)
        }
    }

    /// Chooses the first master of the set: a server that others replicate, else one with keys,
    /// else the first.
    fn found(&self, look: Look<'_>) -> Option<Act> {
        if !self.is_settled(look.now) {
            return None;
        }
        let rank = |(place, addr, facts): &(usize, &String, &Facts)| {
            let is_followed = look
                .registered()
                .any(|(_, _, other)| other.is_linked && other.is_replica_of(addr));
            (
                is_followed,
                facts.keys > 0,
                facts.is_master(),
                Reverse(*place),
            )
        };
        let (_, addr, facts) = look.registered().max_by_key(rank)?;
        Some(Act::Write(Record {
            master: addr.clone(),
            run_id: facts.run_id.clone(),
            histories: facts.histories(),
            in_step: BTreeMap::new(),
            members: BTreeSet::from([addr.clone()]),
        }))
    }

    /// Decides for the record's master: the local server has the data, or had it before it
    /// restarted.
    fn lead(
        &mut self,
        look: Look<'_>,
        record: &Record,
        why_not: &mut Option<String>,
    ) -> Option<Act> {
        let Look { now, local, .. } = look;
        if local.run_id != record.run_id {
            let since = *self.restarted.get_or_insert(now);
            let is_late = now.since(since) >= self.down_after;
            let mut others = record.mates(look.servers).filter(|(addr, facts)| {
                local.lacks_data_of(facts) || (!is_late && is_heir(record, addr, facts))
            });
            if let Some((heir, _)) = others.next() {
                *why_not = is_late.then(|| {
                    format!(
                        "{} restarted without the data that {heir} has: start the watchdog of \
                         {heir}, which makes it the master",
                        self.me
                    )
                });
                return None;
            }
            return Some(Act::Write(Record {
                in_step: BTreeMap::new(),
                ..self.claim(local, record)
            }));
        }
        self.restarted = None;
        if let Some(master) = &local.follows {
            let lives = serving(look.servers, master).is_some_and(Facts::is_master);
            let from = (local.is_linked && lives).then(|| master.clone());
            return Some(Act::Lead { from });
        }
        if let Some(server) = look.stray(record) {
            return Some(Act::Demote { server });
        }
        let kept = Record {
            histories: local.histories(),
            in_step: self.in_step(look, record),
            ..record.clone()
        };
        (kept != *record).then_some(Act::Write(kept))
    }

    /// Returns the replicas that are in sync, or were a moment ago: when a master dies, its
    /// replicas lose their link before it can be declared dead.
    fn in_step(&mut self, look: Look<'_>, record: &Record) -> BTreeMap<String, String> {
        let mut kept = record.in_step.clone();
        kept.retain(|addr, run_id| {
            let is_linked = serving(look.servers, addr).is_some_and(|facts| {
                facts.is_linked && facts.is_replica_of(&self.me) && facts.run_id == *run_id
            });
            if is_linked {
                self.behind.remove(addr);
                return true;
            }
            let since = *self.behind.entry(addr.clone()).or_insert(look.now);
            look.now.since(since) < self.down_after
        });
        self.behind.retain(|addr, _| kept.contains_key(addr));
        kept
    }

    /// Decides for a replica: another server has the data.
    fn follow(
        &mut self,
        look: Look<'_>,
        record: &Record,
        place: usize,
        why_not: &mut Option<String>,
    ) -> Option<Act> {
        let Look { now, local, .. } = look;
        let seen = look.servers.get(&record.master);
        let master = serving(look.servers, &record.master);
        let whole = master.filter(|master| master.run_id == record.run_id);
        let master_place = look.queue.place(&record.master);
        let absent = master_place.is_none().then(|| self.absent.unwrap_or(now));
        self.absent = absent;
        match (master_place, whole) {
            (Some(first), Some(_)) if place < first => Some(Act::Withdraw),
            (Some(_), Some(master)) => self.attach(look, record, master, why_not),
            // The master restarted.
            (Some(_), None) if master.is_some() || seen == Some(&Seen::Loading) => {
                self.inherit(look, record, &mut None)
            }
            // The master's own watchdog reports when it is dead.
            (Some(_), None) => None,
            (None, _) if seen == Some(&Seen::Unverified) => None,
            (None, _) if seen != Some(&Seen::Gone) && !self.is_over(absent, ABSENT_MAX, now) => {
                None
            }
            (None, Some(master)) => {
                let is_in_step = local.is_linked
                    && local.is_replica_of(&record.master)
                    && local.continues(master);
                match is_in_step {
                    true if self.is_settled(now) && look.is_first_replica(record, place) => {
                        Some(Act::Write(self.claim(local, record)))
                    }
                    true => None,
                    false => self.attach(look, record, master, why_not),
                }
            }
            (None, None) => self.inherit(look, record, why_not),
        }
    }

    /// Replicates a master that has its data, and adds this server to the record.
    fn attach(
        &self,
        look: Look<'_>,
        record: &Record,
        master: &Facts,
        why_not: &mut Option<String>,
    ) -> Option<Act> {
        let local = look.local;
        if !master.is_master() {
            return None;
        }
        if !local.is_replica_of(&record.master) {
            let is_known = record.members.contains(&self.me)
                || local
                    .histories()
                    .iter()
                    .any(|id| record.histories.contains(id));
            if local.keys > 0 && !is_known {
                *why_not = Some(format!(
                    "{0} has keys and has never been in this set: following {1} would delete them. \
                     Save what is needed, then run FLUSHALL on {0}",
                    self.me, record.master
                ));
                return None;
            }
            return Some(Act::Follow {
                master: record.master.clone(),
            });
        }
        let is_entered = record.in_step.get(&self.me) == Some(&local.run_id);
        let is_in_step = local.is_linked && local.continues(master);
        (is_in_step && !is_entered).then(|| {
            let mut record = record.clone();
            record.histories = master.histories();
            record.in_step.insert(self.me.clone(), local.run_id.clone());
            record.members.insert(self.me.clone());
            Act::Write(record)
        })
    }

    /// Takes over from a master that is dead or has lost its data, unless another server has more
    /// data.
    fn inherit(
        &self,
        look: Look<'_>,
        record: &Record,
        why_not: &mut Option<String>,
    ) -> Option<Act> {
        let heirs = look.heirs(record);
        let rank = |(place, addr, facts): &(usize, &String, &Facts)| {
            // Offsets of different histories cannot be compared.
            let generation = record.histories.iter().position(|id| *id == facts.history);
            let generation = generation.filter(|_| is_heir(record, addr, facts));
            let amount = generation.map_or(facts.keys, |_| facts.offset);
            (generation.map(Reverse), amount, Reverse(*place))
        };
        let Some((_, best, _)) = heirs.into_iter().max_by_key(rank) else {
            *why_not = Some(format!(
                "no replica was in sync with master {} when it stopped: start that server, or \
                 run REPLICAOF NO ONE on the replica to promote and lose the last writes",
                record.master
            ));
            return None;
        };
        (*best == self.me).then(|| Act::Write(self.claim(look.local, record)))
    }

    /// Returns the record that makes the local server the master.
    fn claim(&self, local: &Facts, old: &Record) -> Record {
        let mut record = Record {
            master: self.me.clone(),
            run_id: local.run_id.clone(),
            histories: local.histories(),
            ..old.clone()
        };
        // If this server dies before it is promoted, the old master has the same data.
        let former = (old.master.clone(), old.run_id.clone());
        record.in_step.extend([former]);
        record.in_step.remove(&self.me);
        record.members.insert(self.me.clone());
        record
    }
}
