//! Decides whether a server may start now in the role that [`decide`] chose. Pure.
//!
//! Replicas replace their data with their master's. So a server without data starts as master only
//! when every other server of its group is known to be empty; no timeout overrides that. While it
//! waits, the sentinels see a dead master and promote a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::identity::Seal;

use crate::decide::{Before, Decision, Group, Role, decide, is_majority};

/// How long a master waits for its replicas after a power failure.
const REPLICAS_MAX: Duration = Duration::from_secs(10);

/// What another server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probed {
    /// The number of keys in all its databases.
    pub keys: u64,
    /// It is loading its data, so `keys` is not final.
    pub loading: bool,
    /// The uptime of its process.
    pub uptime: Duration,
}

/// All inputs of the decision to start.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// How many sentinels are configured.
    pub sentinels: usize,
    /// The groups listed by each sentinel that answered.
    pub answers: &'a [Vec<Group>],
    /// The addresses of this server.
    pub own: &'a BTreeSet<Addr>,
    /// The state of this server before this start.
    pub before: &'a Before,
    /// The server will load data from disk, or an operator has allowed it to start empty.
    pub has_data: bool,
    /// The other servers that answered; see [`to_probe`].
    pub servers: &'a BTreeMap<Addr, Probed>,
    /// The time since the first query.
    pub waited: Duration,
    /// How long a server with data waits for the sentinels.
    pub wait: Duration,
}

/// Decides whether the server starts now, and in which role.
pub fn admit(facts: &Facts<'_>) -> Decision {
    if let Some(name) = awaits_member(facts) {
        return Decision::AskAgain(format!(
            "a replica in the in-sync set of {name} may have writes that this server lacks, and \
             is not promoted yet"
        ));
    }
    let decision = decide(facts.sentinels, facts.answers, facts.own, facts.before);
    let last = &facts.before.role;
    match &decision {
        Decision::AskAgain(missing)
            if facts.waited >= facts.wait && (facts.has_data || *last != Role::Master) =>
        {
            Decision::Start {
                role: last.clone(),
                group: None,
                reason: format!("its last role, without the sentinels: {missing}"),
            }
        }
        Decision::Start {
            role: Role::Master,
            group: Some(name),
            ..
        } => obstacle(facts, name).map_or(decision, Decision::AskAgain),
        Decision::Start { .. } | Decision::AskAgain(_) => decision,
    }
}

/// Returns the group whose master this server is, if a member of the in-sync set must replace it.
/// The wait has no timeout, because the member would overwrite its data with this server's. It ends
/// when one sentinel has seen all members restart.
pub(crate) fn awaits_member<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    let mut groups = facts.answers.iter().flatten();
    let awaits = |group: &&Group| {
        // A new sentinel has the epoch of the records, but not the set.
        let is_outdated = |other: &Group| {
            let is_informed = other.member_has_acks.is_some() || other.master != group.master;
            (other.epoch > group.epoch && is_informed)
                || (other.epoch == group.epoch && other.member_has_acks == Some(false))
        };
        group.member_has_acks == Some(true)
            && facts.own.contains(&group.master)
            && !listed(facts, &group.name).any(is_outdated)
    };
    groups.find(awaits).map(|group| group.name.as_str())
}

/// Returns true if a server that may start as master is parked until a leader opens it
/// (`docs/design/0045-parked-masters.md`).
///
/// `is_noted` is true if its disk has the dashboard's note, and no operator has overridden that.
/// `all_can_open` is false if a stock sentinel has answered.
pub fn starts_parked(facts: &Facts<'_>, is_noted: bool, all_can_open: bool) -> bool {
    // No leader would open it. A majority does not show that, since it may have lost its state.
    let is_unlisted = facts.answers.len() >= facts.sentinels
        && matches!(
            decide(facts.sentinels, facts.answers, facts.own, facts.before),
            Decision::Start { group: None, .. }
        );
    is_noted && all_can_open && !is_unlisted
}

/// A sentinel would open a parked master that has the seal of this run.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) name: String,
    pub(crate) epoch: Epoch,
    pub(crate) run_id: String,
}

/// Returns the group whose master this server is, if it starts parked and a leader then opens it.
pub(crate) fn resumed_group(facts: &Facts<'_>, offers: &[Offer], seals: &[Seal]) -> Option<String> {
    let Decision::Start {
        role: Role::Master,
        group: Some(name),
        ..
    } = decide(facts.sentinels, facts.answers, facts.own, facts.before)
    else {
        return None;
    };
    let newest = listed(facts, &name).filter_map(|it| it.epoch).max()?;
    let voters = listed(facts, &name).filter_map(|it| it.voters).max();
    let fits = |offer: &&Offer| {
        offer.name == name
            && offer.epoch == newest
            && seals.iter().any(|it| it.run_id == offer.run_id)
    };
    (offers.iter().filter(fits).count() > voters.unwrap_or(facts.sentinels) / 2).then_some(name)
}

/// What one sentinel knows of the in-sync set of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetKnowledge {
    /// The monitored name.
    pub name: String,
    /// False if the sentinel abstains, or lacks the set of its epoch.
    pub is_known: bool,
}

/// Returns true if a server is about to start as master of a group that may have a set, and no
/// majority knows that set. The sentinels that have lost their state may have known a newer one.
pub fn is_set_unknown(facts: &Facts<'_>, decision: &Decision, sets: &[SetKnowledge]) -> bool {
    let Decision::Start {
        role: Role::Master,
        group,
        ..
    } = decision
    else {
        return false;
    };
    let Some(name) = group else {
        return facts.before.master_of.is_some() && facts.answers.iter().any(Vec::is_empty);
    };
    let voters = listed(facts, name).filter_map(|it| it.voters).max();
    let of_group = || sets.iter().filter(|it| it.name == *name);
    let knowing = of_group().filter(|it| it.is_known).count();
    let newest = listed(facts, name).max_by_key(|it| (it.epoch, it.member_has_acks.is_some()));
    let is_known = knowing > voters.unwrap_or(facts.sentinels) / 2
        && newest.is_some_and(|it| it.member_has_acks.is_some());
    of_group().count() > 0 && !is_known
}

/// Returns the servers whose reports [`admit`] needs. Empty for an ordinary restart with data.
pub(crate) fn to_probe<'a>(facts: &Facts<'a>) -> BTreeSet<&'a Addr> {
    match decide(facts.sentinels, facts.answers, facts.own, facts.before) {
        Decision::Start {
            role: Role::Master,
            group: Some(name),
            ..
        } if !facts.has_data || is_cold(facts, &name) => others(facts, &name),
        Decision::Start { .. } | Decision::AskAgain(_) => BTreeSet::new(),
    }
}

/// Returns true if a server without data is about to start as master although the sentinels monitor
/// nothing. Either the product is new or the sentinels lost their state; only the server's replicas
/// can distinguish the two.
pub(crate) fn is_unwatched(facts: &Facts<'_>, decision: &Decision) -> bool {
    let opens = matches!(decision, Decision::Start { role, .. } if *role == Role::Master);
    opens && !facts.has_data && facts.answers.iter().all(Vec::is_empty)
}

/// Returns true if a server is about to start as master without a majority of the sentinels. Its
/// files may lack the last writes, and no sentinel would promote a replica that has them.
pub fn is_unconfirmed(facts: &Facts<'_>, decision: &Decision) -> bool {
    let opens = matches!(decision, Decision::Start { role, .. } if *role == Role::Master);
    opens && !is_majority(facts.sentinels, facts.answers)
}

/// Returns true if a replica must not follow its master until the sentinels have compared the two.
/// `compared` has the groups whose master they will compare with this server.
pub(crate) fn must_park(
    may_be_member: bool,
    role: &Role,
    group: Option<&str>,
    compared: &[String],
) -> bool {
    may_be_member && *role != Role::Master && compared.iter().any(|it| Some(it.as_str()) == group)
}

/// Returns why a master that may lack data must not start while these servers would sync from it.
pub fn replica_at_risk<'a>(
    replicas: impl IntoIterator<Item = &'a Addr>,
    servers: &BTreeMap<Addr, Probed>,
) -> Option<String> {
    let loaded = |addr: &Addr| servers.get(addr).filter(|server| !server.loading);
    replicas.into_iter().find_map(|addr| match loaded(addr) {
        None => Some(format!("{addr} is not ready, and may have the data")),
        Some(Probed { keys: 0, .. }) => None,
        Some(Probed { keys, .. }) => Some(format!(
            "{addr} has {keys} keys and is not promoted yet (see codis-admin status)"
        )),
    })
}

/// Returns why the master of the group `name` must not start yet.
fn obstacle(facts: &Facts<'_>, name: &str) -> Option<String> {
    let others = others(facts, name);
    let loaded = |addr: &Addr| facts.servers.get(addr).filter(|server| !server.loading);
    if facts.has_data {
        // The sentinels can only compare this server with replicas that have not synced from it
        // yet.
        let waits = is_cold(facts, name) && facts.waited < REPLICAS_MAX.min(facts.wait);
        let late = others.iter().find(|addr| waits && loaded(addr).is_none())?;
        return Some(format!("{late} is not ready, and may have more data"));
    }
    let had_election = listed(facts, name).any(|group| group.epoch > Some(Epoch::ZERO));
    if others.is_empty() && had_election && is_cold(facts, name) {
        return Some(format!("no sentinel knows the other servers of {name}"));
    }
    replica_at_risk(others, facts.servers)
}

fn listed<'a>(facts: &Facts<'a>, name: &str) -> impl Iterator<Item = &'a Group> {
    let groups = facts.answers.iter().flatten();
    groups.filter(move |group| group.name == name)
}

/// Returns the other servers of a group, from all replies.
fn others<'a>(facts: &Facts<'a>, name: &str) -> BTreeSet<&'a Addr> {
    let all = listed(facts, name).flat_map(|group| group.replicas.iter().chain([&group.master]));
    all.filter(|addr| !facts.own.contains(addr)).collect()
}

/// Returns true if all sentinels started after the master stopped, as after a power failure.
fn is_cold(facts: &Facts<'_>, name: &str) -> bool {
    !listed(facts, name).any(|group| group.has_seen_master)
}

/// Returns true if a server's data files must be preserved because its master may be missing some
/// of the data. `data_age` is the time since the files were last written.
pub fn sets_aside(
    before: &Before,
    role: &Role,
    master: Option<&Probed>,
    data_age: Duration,
) -> bool {
    let is_same_run = master.is_some_and(|master| master.uptime > data_age);
    *role != Role::Master && !(before.role == *role && is_same_run)
}

/// Returns the epoch by which a server starts as a replica of `group`. Sentinels that later learn
/// of its promotion at a higher epoch open it.
pub fn replica_epoch(role: &Role, group: Option<&str>, answers: &[Vec<Group>]) -> Option<Epoch> {
    let listed = answers
        .iter()
        .flatten()
        .filter(|it| Some(&*it.name) == group);
    let epoch = listed.filter_map(|it| it.epoch).max();
    epoch.filter(|_| *role != Role::Master)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    fn addr(port: u16) -> Addr {
        Addr::new("10.0.0.1", port)
    }

    fn was(role: Role) -> Before {
        Before {
            role,
            is_saved: true,
            master_of: None,
        }
    }

    fn probed(keys: u64, loading: bool) -> Probed {
        let uptime = Duration::from_secs(5);
        Probed {
            keys,
            loading,
            uptime,
        }
    }

    /// A restarted sentinel that lists server 1 as master.
    fn cold(epoch: u64, replicas: &[u16]) -> [Vec<Group>; 1] {
        [vec![Group {
            name: "g".to_owned(),
            master: addr(1),
            epoch: Some(Epoch(epoch)),
            replicas: replicas.iter().copied().map(addr).collect(),
            failing_over: false,
            voters: None,
            has_seen_master: false,
            member_has_acks: None,
            roster: Default::default(),
            master_ip: None,
        }]]
    }

    fn opens(
        answers: &[Vec<Group>],
        has_data: bool,
        other: Option<Probed>,
        waited: Duration,
    ) -> bool {
        let facts = Facts {
            sentinels: 1,
            answers,
            own: &BTreeSet::from([addr(1)]),
            before: &was(Role::Master),
            has_data,
            servers: &other.map(|it| (addr(2), it)).into_iter().collect(),
            waited,
            wait: Duration::from_secs(30),
        };
        matches!(admit(&facts), Decision::Start { .. })
    }

    #[test]
    fn an_empty_master_opens_only_when_no_other_server_can_have_data() {
        let group = cold(0, &[2]);
        assert!(!opens(&[], false, None, LONG), "no sentinel answers");
        assert!(!opens(&group, false, None, LONG));
        assert!(!opens(&group, false, Some(probed(1, false)), LONG));
        assert!(!opens(&group, false, Some(probed(0, true)), LONG));
        assert!(!opens(&cold(3, &[]), false, None, LONG), "replicas unknown");
        let now = Duration::ZERO;
        assert!(opens(&group, false, Some(probed(0, false)), now));
        assert!(opens(&[vec![]], false, None, now), "a new group");
        assert!(opens(&cold(0, &[]), false, None, now), "a new monitor");
    }

    #[test]
    fn a_master_with_data_waits_for_a_bounded_time() {
        let (mut group, now) = (cold(0, &[2]), Duration::ZERO);
        assert!(!opens(&[], true, None, now) && opens(&[], true, None, LONG));
        assert!(!opens(&group, true, None, now) && opens(&group, true, None, REPLICAS_MAX));
        assert!(opens(&group, true, Some(probed(9, false)), now));
        group[0][0].has_seen_master = true;
        assert!(opens(&group, true, None, now), "an ordinary restart");
    }

    #[test]
    fn a_master_waits_without_a_limit_while_a_member_may_have_more() {
        let ([mut held], [mut ended]) = (cold(3, &[2]), cold(3, &[2]));
        (held[0].member_has_acks, ended[0].member_has_acks) = (Some(true), Some(false));
        let opens = |answers: &[Vec<Group>]| opens(answers, true, Some(probed(9, false)), LONG);
        let [unknown] = cold(3, &[2]);
        assert!(!opens(&[held.clone(), unknown]));
        assert!(opens(&[held.clone(), ended]));
        let [mut newer] = cold(4, &[2]);
        assert!(!opens(&[held.clone(), newer.clone()]), "it lacks the set");
        newer[0].member_has_acks = Some(false);
        assert!(opens(&[held, newer]));
    }

    #[test]
    fn a_noted_master_is_parked_unless_the_answers_show_that_no_leader_would_open_it() {
        let parks = |answers: &[Vec<Group>], is_noted, all_can_open| {
            let facts = Facts {
                sentinels: 3,
                answers,
                own: &BTreeSet::from([addr(1)]),
                before: &was(Role::Master),
                has_data: true,
                servers: &BTreeMap::new(),
                waited: LONG,
                wait: Duration::ZERO,
            };
            starts_parked(&facts, is_noted, all_can_open)
        };
        let ([listed], [mut failing]) = (cold(3, &[]), cold(3, &[]));
        failing[0].failing_over = true;
        for answers in [
            vec![],
            vec![vec![], vec![]],
            vec![listed.clone()],
            vec![listed.clone(), vec![]],
            vec![listed.clone(), failing],
            vec![listed; 3],
        ] {
            assert!(parks(&answers, true, true), "{answers:?}");
            assert!(!parks(&answers, false, true) && !parks(&answers, true, false));
        }
        assert!(
            !parks(&[vec![], vec![], vec![]], true, true),
            "it is in no group"
        );
    }

    #[test]
    fn files_are_set_aside_unless_the_same_master_has_run_since_their_last_write() {
        let (replica, master) = (Role::ReplicaOf(addr(2)), probed(1, false));
        let (same, short) = (was(replica.clone()), Duration::from_secs(1));
        assert!(!sets_aside(&same, &replica, Some(&master), short));
        assert!(sets_aside(&same, &replica, Some(&master), LONG));
        assert!(sets_aside(&same, &replica, None, short));
        assert!(sets_aside(
            &was(Role::Master),
            &replica,
            Some(&master),
            short
        ));
        assert!(!sets_aside(&same, &Role::Master, None, short));
    }
}
