//! The role in which a server starts, from what the sentinels list. Pure.
//!
//! Each change of a master has a config epoch, which a majority of sentinels elected. A majority of
//! answers has therefore a witness of the last change, and the highest epoch is that change. Two
//! cases need care: a sentinel that leads a failover may list the new epoch beside the old master,
//! and a group at epoch 0 had no election yet, so that its master is only what somebody configured.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::topology::Topology;

/// The flag of a group whose master is being replaced.
pub(crate) const FAILING_OVER: &str = "failover_in_progress";

/// The flag of a group whose replica has all acknowledged writes. A master that starts cannot show
/// that it has them too, so it waits to be replaced.
const REPLICA_HAS_ACKS: &str = "replica_has_acks";

/// What a server is in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// It accepts writes.
    Master,
    /// It follows this server.
    ReplicaOf(Addr),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master => f.write_str("master"),
            Self::ReplicaOf(master) => write!(f, "replica of {master}"),
        }
    }
}

/// A group in the list of one sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The monitored name.
    pub name: String,
    /// The master, and the epoch at which it was elected. The epoch is none when the two may not
    /// belong together.
    pub master: Addr,
    /// See `master`.
    pub epoch: Option<Epoch>,
    /// The other servers.
    pub replicas: Vec<Addr>,
    /// A failover is in progress, or will be once the master is found to be down.
    pub failing_over: bool,
    /// How many sentinels monitor the group, if this one knows.
    pub voters: Option<usize>,
    /// The sentinel has reached the master since its own start.
    pub has_seen_master: bool,
    /// A member of the in-sync set may have acknowledged writes that the master's disk lacks.
    /// `None` if the sentinel knows no set.
    pub member_has_acks: Option<bool>,
}

impl From<Topology> for Group {
    fn from(record: Topology) -> Self {
        let replicas = record.replicas.into_iter().map(|one| one.addr);
        let is_due = |flag: &String| flag == FAILING_OVER || flag == REPLICA_HAS_ACKS;
        Self {
            failing_over: record.flags.iter().any(is_due),
            name: record.name,
            master: record.master,
            epoch: Some(record.epoch),
            replicas: replicas.chain(record.unmonitored).collect(),
            voters: record.voters,
            has_seen_master: !record.run_id.is_empty(),
            member_has_acks: record.in_sync.map(|_| record.member_has_acks),
        }
    }
}

/// What the server was before this start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Before {
    /// Its role.
    pub role: Role,
    /// The server itself saved that role; else it is what the operator's file says.
    pub is_saved: bool,
    /// The group whose master it was when it was started last.
    pub master_of: Option<String>,
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Start.
    Start {
        /// In this role.
        role: Role,
        /// The group that the role was found in, if any.
        group: Option<String>,
        /// For the log.
        reason: String,
    },
    /// Ask again; the text says what is missing.
    AskAgain(String),
}

/// The last change of a group, as far as the answers have it.
struct Newest<'a> {
    master: &'a Addr,
    epoch: Epoch,
}

/// Whether the answers are those of a majority. The list of `sentinels` may still name some that
/// were removed, so a smaller number counts if the sentinels that answer all report it.
pub fn is_majority(sentinels: usize, answers: &[Vec<Group>]) -> bool {
    let counted = |groups: &Vec<Group>| groups.iter().filter_map(|group| group.voters).max();
    let counts: Vec<usize> = answers.iter().filter_map(counted).collect();
    let voters = counts.iter().max();
    answers.len() > sentinels / 2 || voters.is_some_and(|voters| counts.len() > voters / 2)
}

/// Decides from the `answers` of so many `sentinels`; `own` are the addresses of this server.
pub fn decide(
    sentinels: usize,
    answers: &[Vec<Group>],
    own: &BTreeSet<Addr>,
    before: &Before,
) -> Decision {
    let needed = sentinels / 2 + 1;
    let answered = answers.len();
    if !is_majority(sentinels, answers) {
        let counts = format!("{answered} of {sentinels} sentinels answered, {needed} must");
        return Decision::AskAgain(counts);
    }
    let groups = by_name(answers);
    let Some((name, listed)) = group_of(&groups, own, before) else {
        let reason = format!("no group of {answered} sentinels has this server");
        return start(before.role.clone(), None, reason);
    };
    let failing_over = listed.iter().any(|group| group.failing_over);
    let Some(newest) = newest(listed) else {
        return Decision::AskAgain(format!("a failover of {name} is in progress"));
    };
    let Newest { master, epoch } = newest;
    let named = format!("{name} has the master {master} at epoch {epoch}");
    if !own.contains(master) {
        return start(Role::ReplicaOf(master.clone()), Some(name), named);
    }
    if failing_over {
        return Decision::AskAgain(format!(
            "a failover of {name} from this server is in progress"
        ));
    }
    if epoch == Epoch::ZERO && before.is_saved && before.role != Role::Master {
        let reason = format!("{named}, but no election made it one, and it was a replica");
        return start(before.role.clone(), Some(name), reason);
    }
    start(Role::Master, Some(name), named)
}

fn start(role: Role, group: Option<&str>, reason: String) -> Decision {
    let group = group.map(str::to_owned);
    Decision::Start {
        role,
        group,
        reason,
    }
}

type Groups<'a> = BTreeMap<&'a str, Vec<&'a Group>>;

fn by_name(answers: &[Vec<Group>]) -> Groups<'_> {
    let mut groups = Groups::new();
    for group in answers.iter().flatten() {
        groups.entry(&group.name).or_default().push(group);
    }
    groups
}

/// The master with the highest epoch.
fn newest<'a>(listed: &[&'a Group]) -> Option<Newest<'a>> {
    let known = listed.iter().filter_map(|group| {
        let master = &group.master;
        group.epoch.map(|epoch| Newest { master, epoch })
    });
    // Of equal epochs the lower address: the order of the answers must not matter.
    known.max_by(|a, b| a.epoch.cmp(&b.epoch).then_with(|| b.master.cmp(a.master)))
}

/// The group that has this server. A server that moved to another group may still be listed in the
/// first one, so the one whose master it is goes first, then the one that it followed.
///
/// A server that was away may be listed nowhere, after a `SENTINEL RESET`. Then it belongs where it
/// was master, or to the group of the server that it followed.
fn group_of<'a, 'b>(
    groups: &'b Groups<'a>,
    own: &BTreeSet<Addr>,
    before: &Before,
) -> Option<(&'a str, &'b [&'a Group])> {
    let has = |listed: &[&Group], wanted: &dyn Fn(&Addr) -> bool| {
        let mut listed = listed.iter();
        listed.any(|group| wanted(&group.master) || group.replicas.iter().any(wanted))
    };
    let is_own = |addr: &Addr| own.contains(addr);
    let is_followed =
        |addr: &Addr| matches!(&before.role, Role::ReplicaOf(master) if master == addr);
    let rank = |name: &str, listed: &[&Group]| {
        if !has(listed, &is_own) {
            let was_master =
                before.role == Role::Master && before.master_of.as_deref() == Some(name);
            return (was_master || has(listed, &is_followed)).then_some(3);
        }
        let is_master = newest(listed).is_some_and(|newest| own.contains(newest.master));
        Some(match (is_master, has(listed, &is_followed)) {
            (true, _) => 0,
            (false, true) => 1,
            (false, false) => 2,
        })
    };
    let ranked = groups.iter().filter_map(|(name, listed)| {
        let rank = rank(name, listed)?;
        Some((rank, *name, listed.as_slice()))
    });
    let (_, name, listed) = ranked.min_by_key(|(rank, name, _)| (*rank, *name))?;
    Some((name, listed))
}

#[cfg(test)]
mod tests;
