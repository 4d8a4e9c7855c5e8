//! Judges a planned change by what it would break (`docs/design/0034-planned-changes.md`).
//!
//! A caller describes the product as a [`Product`], makes its change in a copy, and passes both to
//! [`harms`].

mod product;
#[cfg(test)]
mod tests;

use std::fmt;

use codis_core::time::CLOCK_SKEW_MAX;
use codis_core::write_ack::WriteAck;

pub(crate) use product::Limits;
pub use product::{Group, Process, Product, Server, quorum};

/// The connections that a server must have left for the dashboard, the sentinels and its replicas.
const CLIENTS_SPARE: u64 = 32;

/// The code of the harm that a group's new master is too new for the old one to follow.
pub const NEWER_VERSION_CODE: &str = "newer-version";

/// The code, the promise and the text of a [`Harm`].
type Found = (&'static str, Promise, String);

/// What the product promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// It keeps its keys.
    Keys,
    /// Clients can write.
    Writes,
    /// The sentinels and the coordinator can decide.
    Quorum,
    /// A dashboard can manage it.
    Control,
}

/// A promise that a change would break. It displays as the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The promise.
    pub promise: Promise,
    /// The group, unless it concerns all.
    pub group: Option<u32>,
    /// Its kind, for programs.
    pub code: &'static str,
    text: String,
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Returns what the change from `before` to `after` would break. A lack that exists already counts
/// only if the change makes it worse, or stops a process of that kind.
pub fn harms(before: &Product, after: &Product) -> Vec<Harm> {
    let mut found = of_processes(before, after);
    found.extend(after.has_lost_slots.then(|| Harm {
        promise: Promise::Writes,
        group: None,
        code: "slots-offline",
        text: "requests for an offline slot fail".to_owned(),
    }));
    let none = Group::default();
    for (id, group) in &after.groups {
        let change = GroupChange {
            id: *id,
            groups: [before.groups.get(id).unwrap_or(&none), group],
            write_acks: [before.write_ack, after.write_ack],
        };
        let of_servers = [
            change.of_version(),
            change.of_master(),
            change.of_copies(),
            change.of_promotion(),
            change.of_keys(),
        ];
        let all = of_servers.into_iter().flatten().chain(change.of_limits());
        found.extend(all.map(|(code, promise, text)| Harm {
            code,
            promise,
            group: Some(*id),
            text,
        }));
    }
    found
}

fn of_processes(before: &Product, after: &Product) -> Vec<Harm> {
    fn kinds(it: &Product) -> [(&'static str, Promise, &[Process], usize); 4] {
        let majority = |all: &[Process]| all.len() / 2 + 1;
        // A product may do without sentinels, unless its writes need them.
        let votes = match it.sentinels.is_empty() {
            true => usize::from(it.write_ack == WriteAck::Sync),
            false => it.quorum.max(majority(&it.sentinels)),
        };
        let members = majority(&it.coordinators);
        [
            ("sentinels", Promise::Quorum, &it.sentinels, votes),
            (
                "members of the coordinator",
                Promise::Quorum,
                &it.coordinators,
                members,
            ),
            ("proxies", Promise::Writes, &it.proxies, 1),
            ("dashboards", Promise::Control, &it.dashboards, 1),
        ]
    }
    let running = |all: &[Process]| all.iter().filter(|it| it.runs()).count();
    let stopped = |all: &[Process]| all.iter().filter(|it| it.is_stopped).count();
    let both = kinds(before).into_iter().zip(kinds(after));
    let harms = both.filter_map(|((_, _, old, was_needed), (kind, promise, new, needed))| {
        let removed = old.iter().filter(|it| it.is_unpolled && !new.contains(it));
        let lacked = was_needed.saturating_sub(running(old) + removed.count());
        let left = running(new);
        let is_worse = needed.saturating_sub(left) > lacked || stopped(new) > stopped(old);
        (left < needed && is_worse).then(|| Harm {
            promise,
            group: None,
            code: match promise {
                Promise::Quorum => "no-quorum",
                Promise::Control => "no-dashboard",
                Promise::Keys | Promise::Writes => "no-proxy",
            },
            text: format!("{left} running {kind} would remain, and it takes {needed}"),
        })
    });
    harms.collect()
}

/// One group, before and after.
struct GroupChange<'a> {
    id: u32,
    groups: [&'a Group; 2],
    write_acks: [WriteAck; 2],
}

impl GroupChange<'_> {
    /// Returns the master after the change, if the group is in use.
    fn master(&self) -> Option<&Server> {
        self.groups[1]
            .servers
            .first()
            .filter(|_| self.groups[1].is_used)
    }

    fn stops_server(&self) -> bool {
        let stopped = |it: &Group| it.servers.iter().filter(|it| it.process.is_stopped).count();
        stopped(self.groups[1]) > stopped(self.groups[0])
    }

    fn of_version(&self) -> Option<Found> {
        let (id, [before, after]) = (self.id, self.groups);
        let (old, master) = before.servers.first().zip(self.master())?;
        let (from, to) = (old.addr(), master.addr());
        after.server(from).filter(|_| from != to)?;
        old.abilities.defect(master.abilities)?;
        let text = format!(
            "{to} has a newer version than {from}, so group {id} would have no copy there until \
             that is \
             upgraded"
        );
        Some((NEWER_VERSION_CODE, Promise::Keys, text))
    }

    fn of_master(&self) -> Option<Found> {
        let (id, [before, after]) = (self.id, self.groups);
        let (master, stops) = (self.master()?, self.stops_server());
        let stopped = |text| Some(("no-master", Promise::Writes, text));
        if !master.process.is_up {
            let members = before.servers.iter().skip(1).filter(|it| it.is_member);
            let removed = members
                .map(Server::addr)
                .find(|it| after.server(it).is_none());
            if let Some(addr) = removed.filter(|_| after.copies() == 0) {
                let text = format!("{addr} may have the last copy of the writes of group {id}");
                return Some(("last-copy", Promise::Keys, text));
            } else if stops && master.sickness.is_some() {
                return stopped(format!("the master of group {id} cannot write to its disk"));
            } else if stops {
                return stopped(format!("the master of group {id} does not answer"));
            }
        }
        (master.process.is_stopped && (stops || after.slots > before.slots)).then_some(())?;
        stopped(match (stops, after.is_paused) {
            (false, _) => format!("the master of group {id} is on a drained host"),
            (true, true) => format!("the failover of group {id} is paused"),
            (true, false) => format!("group {id} has no replica in sync on another host"),
        })
    }

    fn of_copies(&self) -> Option<Found> {
        let (id, [before, after]) = (self.id, self.groups);
        let stops = self.master().map(|_| self.stops_server())?;
        let needed = |at: usize| {
            let needed = self.groups[at].min_sync.max(self.write_acks[at].replicas());
            usize::from(needed)
        };
        // A replica whose disk fails may still confirm writes, so its removal can stop them.
        let is_leaving = |it: &&Server| {
            it.is_copy
                && it.sickness.is_some()
                && !it.process.is_up
                && after.server(it.addr()).is_none()
        };
        let leaving = before.servers.iter().skip(1).filter(is_leaving).count();
        let lacked = needed(0).saturating_sub(before.copies() + leaving);
        let (left, needed) = (after.copies(), needed(1));
        let gains_slots = after.slots > before.slots || !before.is_used;
        let is_worse = stops || needed.saturating_sub(left) > lacked || gains_slots;
        (left < needed && is_worse).then(|| {
            let text = format!(
                "group {id} would keep {left} replicas in sync, and its writes need {needed}"
            );
            ("too-few-replicas", Promise::Writes, text)
        })
    }

    fn of_keys(&self) -> Option<Found> {
        let (id, [_, after]) = (self.id, self.groups);
        let text = || format!("clients no longer see the keys that group {id} has of these slots");
        (after.is_bypassed && after.may_have_keys).then(|| ("keys-hidden", Promise::Keys, text()))
    }

    fn of_promotion(&self) -> Option<Found> {
        let [before, after] = self.groups;
        let (old, new) = before.servers.first().zip(after.servers.first())?;
        let (promise, text) = of_successor(old, new)?;
        (after.is_used && old.addr() != new.addr()).then_some(("unfit-master", promise, text))
    }

    fn of_limits(&self) -> Vec<Found> {
        let [before, after] = self.groups;
        let changed = after.servers.iter().filter_map(|new| {
            let old = before.server(new.addr())?;
            (old.limits != new.limits).then_some((old, new))
        });
        let mut found = Vec::new();
        for (old, new) in changed {
            let is_master = after.servers.first() == Some(new);
            found.extend(of_clients(old, new));
            found.extend(of_memory(old, new).filter(|_| is_master));
        }
        found
    }
}

/// Returns why `new` would lose keys that the master `old` keeps, or refuse its writes.
pub fn of_successor(old: &Server, new: &Server) -> Option<(Promise, String)> {
    let (from, to) = (old.addr(), new.addr());
    let skew = old.clock.zip(new.clock).map_or(0, |(a, b)| a.abs_diff(b));
    if !old.process.is_up {
        None
    } else if new.capacity.is_too_small(old.capacity) {
        let (promise, effect) = match new.capacity.evicts {
            true => (Promise::Keys, "evict keys"),
            false => (Promise::Writes, "refuse writes"),
        };
        let text = format!("{to} would {effect}, because its maxmemory is below its data");
        Some((promise, text))
    } else if let Some(sickness) = new.sickness.filter(|_| old.sickness.is_none()) {
        Some((
            Promise::Writes,
            format!("{to} is sick ({})", sickness.as_str()),
        ))
    } else if skew > CLOCK_SKEW_MAX.as_secs() {
        let text =
            format!("the clocks of {from} and {to} differ by {skew} s, which changes all expiries");
        Some((Promise::Keys, text))
    } else {
        let text = format!("the disk of {to} is nearly full");
        (new.is_disk_full && !old.is_disk_full).then_some((Promise::Writes, text))
    }
}

fn of_clients(old: &Server, new: &Server) -> Option<Found> {
    let (addr, limit) = (new.addr(), new.limits.maxclients);
    let is_lower = limit < old.limits.maxclients && new.process.is_up;
    (is_lower && limit < new.clients + CLIENTS_SPARE).then(|| {
        let clients = new.clients;
        let text = format!(
            "{addr} has {clients} connections, so a maxclients of {limit} would lock out the \
             dashboard and the sentinels"
        );
        ("lockout", Promise::Control, text)
    })
}

/// The master's memory decides for its replicas too, since one of them may be promoted.
fn of_memory(old: &Server, new: &Server) -> Option<Found> {
    let (
        before,
        Limits {
            maxmemory, policy, ..
        },
    ) = (&old.limits, &new.limits);
    let promise = match policy.as_str() {
        "noeviction" => Promise::Writes,
        _ => Promise::Keys,
    };
    let limit = match (before.maxmemory != *maxmemory, before.policy != *policy) {
        (true, _) if *maxmemory > 0 => *maxmemory,
        // A full master is always a little above its limit.
        (false, true) if promise == Promise::Keys => maxmemory.saturating_add(maxmemory / 20),
        _ => return None,
    };
    if !new.process.is_up {
        let text = "its master does not answer, so its memory is unknown";
        return Some(("memory", promise, text.to_owned()));
    }
    let used = new.used;
    (limit > 0 && used > limit).then(|| {
        let text = format!("its master uses {used} bytes, above a maxmemory of {maxmemory}");
        ("memory", promise, text)
    })
}
