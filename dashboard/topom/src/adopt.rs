//! Adoption of what the sentinels say about a group.
//!
//! [`Mastership::outranks`] is the rule. What remains is to judge what does not outrank the master
//! that is held: a repetition, old news, or a conflict.
//!
//! One case remains, [`overrule`]: sentinels whose epochs began anew elected a master at an epoch
//! that is held already. The server itself shows that it leads, and then it does, at the next
//! epoch.
//!
//! The held pair is the stored topology of the group. Where the group's own record disagrees with
//! it (a crash between the two writes, or an original dashboard that ran in between), a pair that
//! repeats the held one puts the record right.

use codis_core::api::ProxySentinels;
use codis_core::epoch::Epoch;
use codis_core::mastership::Mastership;
use codis_core::model::{ActionState, Group, Promoting};
use codis_core::records::GroupTopology;

use crate::cluster::place_of;
use crate::edit::Edit;
use crate::{Change, Cluster, Refusal};

/// What becomes of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is newer than what is held, or repeats it where the group's record disagrees.
    Adopt,
    /// It repeats what is held.
    Refresh,
    /// Its epoch is lower and its master the same: nothing to do.
    Stale,
    /// Its epoch is not higher and its master is another: never followed, but reported when it
    /// persists, for with stock sentinels alone it can mean that their epochs started over.
    Conflict,
}

/// Judges a claim against what is held.
pub fn judge(cluster: &Cluster, claim: &Mastership) -> Verdict {
    let current = cluster.master(claim.group);
    let held = cluster.topology(claim.group);
    let (epoch, master) = held.map_or((Epoch::ZERO, current), |t| (t.epoch, t.master.as_str()));
    if claim.outranks(epoch) {
        Verdict::Adopt
    } else if claim.master != master {
        Verdict::Conflict
    } else if claim.epoch < epoch {
        Verdict::Stale
    } else if current == master {
        Verdict::Refresh
    } else {
        Verdict::Adopt
    }
}

/// Finds the server that an address stands for: by its text, else by an equal run id, which
/// `run_id_of` knows of an address. It is asked only when the text is of no help.
pub fn locate(
    group: &Group,
    addr: &str,
    run_id: &str,
    run_id_of: impl Fn(&str) -> Option<String>,
) -> Option<usize> {
    let by_run_id = || {
        let known = |addr: &str| run_id_of(addr).is_some_and(|known| known == run_id);
        group
            .servers
            .iter()
            .position(|server| !run_id.is_empty() && known(&server.addr))
    };
    place_of(group, addr).or_else(by_run_id)
}

/// Adopts a claim: first the pair, then the order of the group. A claim that is no longer news
/// changes nothing, so a doubled one is harmless.
pub fn adopt(cluster: &Cluster, claim: &Mastership, at: &str) -> Edit {
    let group = cluster.group(claim.group)?;
    let place = crate::edit::place(group, &claim.master)?;
    if judge(cluster, claim) != Verdict::Adopt {
        return Ok(Vec::new());
    }
    let topology = GroupTopology {
        group_id: claim.group,
        epoch: claim.epoch,
        master: claim.master.clone(),
        run_id: claim.run_id.clone(),
        source: claim.source.clone(),
        adopted_at: at.to_owned(),
        ..crate::edit::all_lent(cluster, claim.group)
    };
    let mut reordered = with_master(group, place);
    reordered.out_of_sync = true;
    // The sentinels decided, so a promotion that the dashboard had under way by itself is over.
    if group.promoting.state != ActionState::Nothing {
        reordered.promoting = Promoting::default();
    }
    let mut changes = vec![Change::PutTopology(topology), Change::PutGroup(reordered)];
    if cluster.is_locked(claim.group) {
        changes.push(Change::Lock {
            group: claim.group,
            locked: false,
        });
    }
    Ok(changes)
}

/// What a server said when it was asked who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A master.
    Leads,
    /// A replica.
    Follows,
    /// Nothing.
    Silent,
}

/// Follows a conflicting claim all the same, at the epoch after the held one: an election made it,
/// the server that it names leads, and the held master does not. Without all of that nothing is
/// changed.
pub fn overrule(
    cluster: &Cluster,
    claim: &Mastership,
    claimed: Seen,
    held: Seen,
    at: &str,
) -> Edit {
    let was_elected = claim.epoch > Epoch::ZERO;
    let is_true = claimed == Seen::Leads && held != Seen::Leads;
    if judge(cluster, claim) != Verdict::Conflict || !was_elected || !is_true {
        return Ok(Vec::new());
    }
    let next = Mastership {
        epoch: cluster.epoch(claim.group).next(),
        ..claim.clone()
    };
    adopt(cluster, &next, at)
}

/// `group` with the server at `place` first, the old master last and the others in order.
pub(crate) fn with_master(group: &Group, place: usize) -> Group {
    let mut group = group.clone();
    if place > 0 {
        let master = group.servers.remove(place);
        let old = group.servers.remove(0);
        group.servers.insert(0, master);
        group.servers.push(old);
    }
    group
}

/// Settles, at start and without sentinels to ask, groups whose record names another master than
/// the held topology.
///
/// With sentinels configured the held topology stands: an election made it. Without, whoever moved
/// the master was an operator with an original dashboard, so the record stands, at the next epoch.
pub fn settle_drift(cluster: &Cluster, group: u32, at: &str) -> Edit {
    let record = cluster.group(group)?;
    let Some(held) = cluster.topology(group).filter(|_| cluster.drifted(group)) else {
        return Ok(Vec::new());
    };
    match place_of(record, &held.master).filter(|_| cluster.has_sentinels()) {
        Some(place) => {
            let reordered = Group {
                out_of_sync: true,
                ..with_master(record, place)
            };
            Ok(vec![Change::PutGroup(reordered)])
        }
        None => Ok(vec![Change::PutTopology(GroupTopology {
            group_id: group,
            epoch: held.epoch.next(),
            master: cluster.master(group).to_owned(),
            run_id: String::new(),
            source: "dashboard".to_owned(),
            adopted_at: at.to_owned(),
            ..crate::edit::all_lent(cluster, group)
        })]),
    }
}

/// What sentinels say, with the master as the group's record writes it.
///
/// # Errors
/// There is no such group, or it has no such server.
pub fn claim_for(
    cluster: &Cluster,
    said: &Mastership,
    run_id_of: impl Fn(&str) -> Option<String>,
) -> Result<Mastership, Refusal> {
    let record = cluster.group(said.group)?;
    let place = locate(record, &said.master, &said.run_id, run_id_of).ok_or_else(|| {
        let (group, server) = (said.group, said.master.clone());
        Refusal::NotInGroup { group, server }
    })?;
    Ok(Mastership {
        master: record.servers[place].addr.clone(),
        ..said.clone()
    })
}

/// Returns the masters that a proxy holds at a higher epoch than the records. `on_record` maps
/// another address of a server to the one on record.
pub fn held_by_proxy(
    cluster: &Cluster,
    held: &ProxySentinels,
    on_record: impl Fn(&str) -> Option<String>,
) -> Vec<Mastership> {
    let claim = |(group, epoch): (&String, &Epoch)| {
        let said = Mastership {
            group: group.parse().ok()?,
            epoch: *epoch,
            master: on_record(held.masters.get(group)?)?,
            run_id: String::new(),
            source: "proxy".to_owned(),
        };
        let claim = claim_for(cluster, &said, |_| None).ok()?;
        let is_other = claim.master != cluster.master(claim.group);
        (is_other && claim.outranks(cluster.epoch(claim.group))).then_some(claim)
    };
    held.epochs.iter().filter_map(claim).collect()
}
