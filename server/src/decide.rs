//! Chooses the role in which a server starts, from what the sentinels list. Pure.
//!
//! Each change of master has a config epoch and was elected by a majority of sentinels. Any
//! majority of replies therefore includes the last change, which is the one with the highest epoch.
//! Two cases need care: a sentinel that leads a failover may list the new epoch with the old
//! master, and a group at epoch 0 has had no election, so its master is only the configured one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Roster;
use codis_core::topology::Topology;

/// The flag of a group whose master is being replaced.
pub(crate) const FAILING_OVER: &str = "failover_in_progress";

/// The flag of a group whose replica has all acknowledged writes. A restarted master cannot prove
/// that it has them too, so it waits to be replaced.
const REPLICA_HAS_ACKS: &str = "replica_has_acks";

/// The role of a server in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// Accepts writes.
    Master,
    /// Replicates the server at this address.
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

/// A group as listed by one sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The monitored name.
    pub name: String,
    /// The master's address.
    pub master: Addr,
    /// The epoch at which the master was elected; `None` when the listed epoch and master may not
    /// match.
    pub epoch: Option<Epoch>,
    /// The other servers.
    pub replicas: Vec<Addr>,
    /// A failover is in progress, or will be once the master is found to be down.
    pub failing_over: bool,
    /// How many sentinels monitor the group, if this sentinel knows.
    pub voters: Option<usize>,
    /// The sentinel has reached the master since the sentinel started.
    pub has_seen_master: bool,
    /// A member of the in-sync set may have acknowledged writes that are not on the master's disk.
    /// `None` if the sentinel knows no set.
    pub member_has_acks: Option<bool>,
    /// The ids of its servers.
    pub roster: Roster,
    /// The last address of the master, if that has a name.
    pub master_ip: Option<IpAddr>,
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
            roster: record.roster,
            master_ip: record.master_ip,
        }
    }
}

/// The state of the server before this start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Before {
    /// Its role.
    pub role: Role,
    /// The server saved that role itself; otherwise it comes from the operator's file.
    pub is_saved: bool,
    /// The group whose master the server was at its last start.
    pub master_of: Option<String>,
}

/// Whether to start the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Start the server.
    Start {
        /// The role to start in.
        role: Role,
        /// The group that the role was found in, if any.
        group: Option<String>,
        /// The reason, for the log.
        reason: String,
    },
    /// Query again; the text says what is missing.
    AskAgain(String),
}

/// The latest change of a group's master among the replies.
struct Newest<'a> {
    master: &'a Addr,
    epoch: Epoch,
}

/// Returns true if the replies come from a majority. The configured `sentinels` may include some
/// that were removed, so a smaller total counts if all sentinels that answer report it.
pub(crate) fn is_majority(sentinels: usize, answers: &[Vec<Group>]) -> bool {
    let counted = |groups: &Vec<Group>| groups.iter().filter_map(|group| group.voters).max();
    let counts: Vec<usize> = answers.iter().filter_map(counted).collect();
    let voters = counts.iter().max();
    answers.len() > sentinels / 2 || voters.is_some_and(|voters| counts.len() > voters / 2)
}

/// Chooses the role from the `answers` of a total of `sentinels`; `own` are this server's
/// addresses.
pub(crate) fn decide(
    sentinels: usize,
    answers: &[Vec<Group>],
    own: &BTreeSet<Addr>,
    before: &Before,
) -> Decision {
    let needed = sentinels / 2 + 1;
    let answered = answers.len();
    if !is_majority(sentinels, answers) {
        let counts = format!("{answered} of {sentinels} sentinels answered, {needed} required");
        return Decision::AskAgain(counts);
    }
    let groups = by_name(answers);
    let Some((name, listed)) = group_of(&groups, own, before) else {
        let reason =
            format!("this server is in no group at the {answered} sentinels that answered");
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
        let reason = format!("{named}, but it was never elected, and this server was a replica");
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

/// Returns the master with the highest epoch.
fn newest<'a>(listed: &[&'a Group]) -> Option<Newest<'a>> {
    let known = listed.iter().filter_map(|group| {
        let master = &group.master;
        group.epoch.map(|epoch| Newest { master, epoch })
    });
    // The lower address breaks ties, so that the order of the replies does not matter.
    known.max_by(|a, b| a.epoch.cmp(&b.epoch).then_with(|| b.master.cmp(a.master)))
}

/// Returns the group of this server. A server that moved to another group may still be listed in
/// the old one, so the group whose master it is takes precedence, then the group of its last
/// master.
///
/// After a `SENTINEL RESET`, a server that was down may not be listed anywhere. It then belongs to
/// the group whose master it was, or to the group of its last master.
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
