//! Decides whether to adopt the master that the sentinels report for a group.
//!
//! A *claim* is a reported master with its epoch. The *held* master and epoch are those in the
//! group's stored topology. A claim is adopted if it outranks them ([`Mastership::outranks`]); any
//! other claim is a repetition, outdated, or a conflict.
//!
//! The exception is [`overrule`]: sentinels whose epochs have restarted can elect a master at an
//! epoch that is already held. If that server confirms that it is the master, it is adopted at the
//! next epoch.
//!
//! The group's record can disagree with its topology, after a crash between the two writes or after
//! a Codis 3.2 dashboard has run. A claim that repeats the held master then corrects the record.

use codis_core::api::ProxySentinels;
use codis_core::epoch::Epoch;
use codis_core::mastership::Mastership;
use codis_core::model::{ActionState, Group, Promoting};
use codis_core::records::GroupTopology;

use crate::Edit;
use crate::records::cluster::place_of;
use crate::{Change, Cluster, Refusal};

/// How a claim compares with the held master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is newer, or it repeats the held master while the group's record names another one.
    Adopt,
    /// It repeats the held master and epoch.
    Refresh,
    /// It names the held master at a lower epoch, and is ignored.
    Stale,
    /// It names another master without a higher epoch. It is not adopted, but reported if it
    /// persists: with only stock sentinels it can mean that their epochs have restarted.
    Conflict,
}

/// Compares a claim with the held master.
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

/// Returns the index of the server at `addr`, matching by address and then by run id. `run_id_of`
/// returns the run id at an address, and is called only if no address matches.
pub(crate) fn locate(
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

/// Adopts a claim: stores the topology, then moves the master to the front of the group. A claim
/// that is not new changes nothing, so a duplicate is harmless.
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
    // The sentinels' decision ends any promotion that the dashboard had in progress.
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

/// The role that a server reported when it was probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// It is a master.
    Leads,
    /// It is a replica.
    Follows,
    /// It did not answer.
    Silent,
}

/// Adopts a conflicting claim at the epoch after the held one. Changes nothing unless the claim
/// comes from an election, the claimed server is a master, and the held master is not.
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

/// Returns `group` with the server at `place` first, the old master last, and the others in their
/// order.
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

/// Resolves a group whose record names another master than its topology. Runs at startup, if no
/// sentinel has confirmed or replaced that topology.
///
/// If sentinels are configured, the topology wins, because an election produced it. Otherwise an
/// operator changed the master with a Codis 3.2 dashboard, so the record wins, at the next epoch.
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

/// Returns the sentinels' claim with the master's address as the group's record has it.
///
/// # Errors
/// The group does not exist, or the server is not in it.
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
    let mut claims = others_at_proxy(cluster, held, on_record);
    claims.retain(|it| it.outranks(cluster.epoch(it.group)));
    claims
}

/// Returns the masters that a proxy holds instead of those on record, at any epoch.
pub fn others_at_proxy(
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
        (claim.master != cluster.master(claim.group)).then_some(claim)
    };
    held.epochs.iter().filter_map(claim).collect()
}
