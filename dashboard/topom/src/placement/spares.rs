//! Replaces lost replicas with spare servers (`docs/design/0036-spares-and-zones.md`).
//!
//! A [`Survey`] reads the records and the last [`Polls`], and keeps no state. It returns the next
//! [`Action`]s, and the same reasoning for the status.

mod calm;
mod edits;
mod fit;
mod polls;
mod starts;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::identity::ServerId;
use codis_core::model::Group;
use codis_core::placement::{Replacement, Retired};

use crate::Cluster;
use calm::Calm;
use starts::Outlook;

pub use polls::{Poll, Polls, Room, Server};

/// A withdrawn spare is not emptied sooner, so that the polls show whether it became a member.
const REUSE_AFTER_SECONDS: u64 = 5;
/// One that is still not in the pool after so long is reported like a server that has returned.
const REUSE_WITHIN_SECONDS: u64 = 120;
/// A sync may show no progress for this long, as in `repl-diskless-sync-delay`.
const FAILING_MIN: Duration = Duration::from_secs(12);

/// The settings of replacements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// `ha_replace_after`; with zero, none begins.
    pub after: Duration,
    /// The most spares that sync at once.
    pub parallel: usize,
}

/// One step of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The group.
    pub group: u32,
    /// The server that the step changes.
    pub server: String,
    /// The change.
    pub kind: Kind,
}

/// What an [`Action`] does with its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Moves the spare from the pool into the group.
    Begin {
        /// The replica that it replaces.
        lost: String,
        /// The id that the spare has shown.
        id: Option<ServerId>,
    },
    /// Makes the spare a replica of the master.
    Attach {
        /// The spare may have keys, provided that it is a replica.
        is_stray: bool,
    },
    /// Removes a server that was no member at this epoch.
    Retire(Epoch),
    /// Removes the spare, which was no member at this epoch, and marks it for the pool.
    Withdraw(Epoch),
    /// Keeps the spare in addition to all other servers.
    Keep,
    /// Parks a retired server, which replicates its former group or is still a master.
    Detach {
        /// It is a former master that was only cut off. Its clients must reconnect.
        is_master: bool,
    },
    /// Empties a withdrawn spare, and returns it to the pool.
    Reuse,
    /// Returns a retired server to its group.
    Reinstate,
}

/// The records and the last polls.
#[derive(Clone, Copy, Debug)]
pub struct Survey<'a> {
    /// The settings.
    pub policy: Policy,
    /// The records.
    pub cluster: &'a Cluster,
    /// The polls.
    pub polls: &'a Polls,
}

impl Survey<'_> {
    /// Returns the steps that are due. They concern different servers. At most one begins a
    /// replacement, so that the next choice sees its effect.
    pub fn actions(&self) -> Vec<Action> {
        let placement = self.cluster.placement();
        let retired = placement.retired.iter();
        let mut actions = Vec::from_iter(retired.filter_map(|it| self.of_retired(it.0, it.1)));
        let continued = placement.replacing.iter().filter_map(|(id, replacement)| {
            let calm = self.calm(self.cluster.group(*id).ok()?).ok()?;
            self.continue_with(&calm, replacement)
        });
        actions.extend(continued);
        let mut starts = self.starts().into_iter().filter(|_| self.has_capacity());
        actions.extend(starts.find_map(|start| {
            let Outlook::Ready { spare, left } = start.outlook else {
                return None;
            };
            let (lost, id) = (start.lost.to_owned(), self.polls.server(spare)?.id);
            let kind = Kind::Begin { lost, id };
            left.is_zero().then(|| action(start.group, spare, kind))
        }));
        actions
    }

    fn continue_with(&self, calm: &Calm<'_>, replacement: &Replacement) -> Option<Action> {
        let (group, Replacement { lost, spare, .. }) = (calm.group, replacement);
        let others = || addrs(group).filter(|it| *it != spare);
        let is_lost =
            |addr: &str| self.time_left(calm, addr) == Ok(Duration::ZERO) && calm.is_outsider(addr);
        // A member can be in sync although it cannot save.
        let has_recovered = calm.is_in_sync(lost) && self.failing_for(lost).is_none();
        let retire = |addr| action(group, addr, Kind::Retire(calm.epoch));
        if self.is_paused(group) {
            self.attach(calm, spare)
        } else if calm.is_in_sync(spare) && !calm.is_in_sync(lost) {
            calm.is_outsider(lost).then(|| retire(lost))
        } else if calm.is_in_sync(spare) {
            let is_beside = |it: &&str| self.cluster.site_at(it) == self.cluster.site_at(spare);
            let other = others().filter(is_beside).find(|it| is_lost(it));
            let other = other.map(retire);
            other.or_else(|| has_recovered.then(|| action(group, spare, Kind::Keep)))
        } else if has_recovered
            && calm.is_outsider(spare)
            && others().all(|it| self.polls.server(it).is_some())
        {
            Some(action(group, spare, Kind::Withdraw(calm.epoch)))
        } else if self.failing_for(spare).is_none()
            && is_lost(spare)
            && !self.candidates(calm, &[lost, spare]).is_empty()
        {
            Some(retire(spare))
        } else {
            self.attach(calm, spare)
        }
    }

    /// The sentinels reconfigure a replica that they know, after they have compared its data.
    fn attach(&self, calm: &Calm<'_>, spare: &str) -> Option<Action> {
        let server = self.polls.server(spare)?;
        let is_stray = !calm.is_listed(spare);
        let is_due = !calm.is_master(spare) && server.may_attach(calm.group, is_stray);
        (is_due && !calm.is_followed_by(server))
            .then(|| action(calm.group, spare, Kind::Attach { is_stray }))
    }

    fn of_retired(&self, addr: &str, retired: &Retired) -> Option<Action> {
        let group = self.cluster.group(retired.group).ok()?;
        let due = |kind| Some(action(group, addr, kind));
        if self.is_needed(addr, retired) {
            return due(Kind::Reinstate);
        }
        let (server, calm) = (self.returned(addr, retired)?, self.calm(group).ok()?);
        let all = &self.cluster.placement().retired;
        let is_chained = server
            .follows
            .as_ref()
            .is_some_and(|it| all.contains_key(it));
        let is_master = server.follows.is_none() && server.has_keys && !retired.is_withdrawn;
        if calm.is_followed_by(server)
            || server.follows_one_of(group)
            || is_chained
            || (is_master && !self.may_be_reattached(addr, retired))
        {
            return due(Kind::Detach { is_master });
        }
        let is_unused = retired.is_withdrawn
            && self.polls.now.abs_diff(retired.at) >= REUSE_AFTER_SECONDS
            && server.may_be_emptied()
            && calm.is_outsider(addr)
            && self.polls.monitors_of(group.id).len() == self.cluster.sentinel().servers.len()
            && !self.may_be_reattached(addr, retired)
            && (addrs(group).skip(1)).any(|it| calm.is_in_sync(it) && !self.cluster.is_distant(it));
        due(Kind::Reuse).filter(|_| is_unused)
    }

    /// Returns the process at a retired server's address, unless that is another one, or another
    /// product uses it now.
    fn returned(&self, addr: &str, retired: &Retired) -> Option<&Server> {
        let server = self.polls.server(addr)?;
        let own = self.cluster.identity(retired.group).map(|it| &it.user);
        let binding = server.binding.as_ref().filter(|it| !it.is_revoked());
        let is_taken = binding.is_some_and(|it| own != Some(&it.to_string()));
        (!is_taken && (retired.id.is_none() || server.id == retired.id)).then_some(server)
    }

    /// Checks that an operator may delete the keys of a retired server.
    ///
    /// # Errors
    /// It may have the last copy, for this reason.
    pub fn check_emptying(&self, addr: &str, retired: &Retired) -> Result<(), &'static str> {
        let group = self.cluster.group(retired.group).ok();
        let Some(group) = group.filter(|it| self.cluster.is_in_use(it.id)) else {
            return Ok(());
        };
        let is_unused = self.calm(group)?.is_outsider(addr)
            && !self.is_needed(addr, retired)
            && !self.may_be_reattached(addr, retired);
        let text = "the sentinels may still count on it";
        is_unused.then_some(()).ok_or(text)
    }

    /// Returns for how long a replica that answers has failed to get a copy, once that is unusual.
    fn failing_for(&self, addr: &str) -> Option<Duration> {
        self.polls
            .failing
            .get(addr)
            .copied()
            .filter(|it| *it >= FAILING_MIN)
    }

    fn is_paused(&self, group: &Group) -> bool {
        let pause = self.cluster.maintenance().paused.get(&group.id);
        pause.is_some_and(|it| self.polls.now < it.until)
    }

    fn is_drained(&self, addr: &str) -> bool {
        let drained = &self.cluster.maintenance().drained;
        drained.contains_key(codis_core::addr::host_of(addr))
    }
}

fn action(group: &Group, server: &str, kind: Kind) -> Action {
    Action {
        group: group.id,
        server: server.to_owned(),
        kind,
    }
}

/// Iterates over the servers of a group, the master first.
fn addrs(group: &Group) -> impl Iterator<Item = &str> + Clone {
    group.servers.iter().map(|it| it.addr.as_str())
}
