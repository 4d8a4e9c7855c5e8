//! Queries on one snapshot of the servers and nodes of a set.

use std::collections::BTreeMap;

use codis_core::time::Time;

use super::view::{Facts, Queue, Record, Servers, serving};

/// A snapshot of the servers and nodes.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Copy)]
pub(crate) struct Look<'a> {
    pub now: Time,
    /// The last observed state of each server.
    pub servers: &'a Servers,
    /// The nodes of the set.
    pub queue: &'a Queue,
    /// The server of this watchdog.
    pub local: &'a Facts,
}

/// Returns true if a server has all the data that the record's master had.
pub(crate) fn is_heir(record: &Record, addr: &str, facts: &Facts) -> bool {
    record.in_step.get(addr) == Some(&facts.run_id) && record.histories.contains(&facts.history)
}

impl<'a> Look<'a> {
    /// Returns the registered servers that answer, with their queue positions.
    pub(crate) fn registered(self) -> impl Iterator<Item = (usize, &'a String, &'a Facts)> {
        let members = self.queue.members.iter().enumerate();
        members.filter_map(move |(place, member)| {
            Some((place, &member.addr, serving(self.servers, &member.addr)?))
        })
    }

    /// Returns the candidates for promotion: the in-sync replicas or, if none is left, all servers
    /// with data that the master has lost.
    pub(crate) fn heirs(self, record: &Record) -> Vec<(usize, &'a String, &'a Facts)> {
        let others = || {
            self.registered()
                .filter(|(_, addr, _)| **addr != record.master)
        };
        let heirs: Vec<_> = others()
            .filter(|(_, addr, facts)| is_heir(record, addr, facts))
            .collect();
        let master = serving(self.servers, &record.master);
        let Some(master) = master.filter(|_| heirs.is_empty()) else {
            return heirs;
        };
        let has_more = |(_, addr, facts): &(usize, &String, &Facts)| {
            let mut mates = record.mates(self.servers);
            master.lacks_data_of(facts) && mates.any(|(mate, _)| mate == *addr)
        };
        others().filter(has_more).collect()
    }

    /// Returns true if no other replica with a link to the master is ahead of this position.
    pub(crate) fn is_first_replica(self, record: &Record, place: usize) -> bool {
        let mut linked = self
            .registered()
            .filter(|(_, _, facts)| facts.is_linked && facts.is_replica_of(&record.master));
        linked.next().is_none_or(|(first, _, _)| first >= place)
    }

    /// Returns a former master that still runs without a watchdog.
    pub(crate) fn stray(self, record: &Record) -> Option<String> {
        let own = self.local.histories();
        let is_stray = |addr: &&String| {
            self.queue.place(addr).is_none()
                && serving(self.servers, addr).is_some_and(|facts| {
                    facts.is_master() && facts.histories().iter().any(|id| own.contains(id))
                })
        };
        let others = record.members.iter().filter(|addr| **addr != record.master);
        others.into_iter().find(is_stray).cloned()
    }

    /// Returns the record for a server that an operator or a different watchdog has promoted.
    pub(crate) fn promoted_elsewhere(self, record: &Record) -> Option<Record> {
        let old_place = self.queue.place(&record.master);
        let old = serving(self.servers, &record.master);
        let old = old.filter(|facts| facts.run_id == record.run_id);
        let has_heir = self
            .registered()
            .any(|(_, addr, facts)| is_heir(record, addr, facts));
        let is_chosen = |(place, addr, facts): &(usize, &String, &Facts)| {
            // A restart also makes a server a master, through its settings.
            let is_same_life = record.in_step.get(*addr) == Some(&facts.run_id);
            let continues = facts.earlier.as_ref() == record.histories.first();
            let is_due = match (old_place, old) {
                (_, Some(old)) if !old.is_master() => is_same_life,
                (Some(old_place), Some(_)) => is_same_life && *place < old_place,
                (Some(old_place), None) => (is_same_life || !has_heir) && *place < old_place,
                (None, _) => is_same_life || !has_heir,
            };
            **addr != record.master && facts.is_master() && continues && is_due
        };
        let (_, addr, facts) = self.registered().find(is_chosen)?;
        let mut members = record.members.clone();
        members.insert(addr.clone());
        Some(Record {
            master: addr.clone(),
            run_id: facts.run_id.clone(),
            histories: facts.histories(),
            in_step: BTreeMap::new(),
            members,
        })
    }
}
