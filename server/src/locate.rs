//! Decides which server on record this one is, by its id (`docs/design/0029-identities.md`). Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::{Binding, ServerId};
use codis_core::topology::parking;

use crate::decide::{Group, Role};

/// How long a name may still resolve to the address that its server had before.
pub(crate) const STALE_NAME_MAX: Duration = Duration::from_secs(35);
/// How long the dashboard gets to update a sentinel that has just returned.
const DISAGREEMENT_MAX: Duration = Duration::from_secs(10);

/// What this server knows of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Its id.
    pub id: ServerId,
    /// The group that it is bound to.
    pub binding: Option<Binding>,
    /// It has no data, or has never run: its data was then put there for it.
    pub is_blank: bool,
    /// The name of its host.
    pub hostname: String,
}

/// The place of this server in the product.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The sentinels' answers, without the groups that it cannot be in.
    pub answers: Vec<Vec<Group>>,
    /// The addresses under which the sentinels list it.
    pub own: BTreeSet<Addr>,
    /// The binding to start with.
    pub binding: Option<Binding>,
    /// The server whose disk is lost, and whose address this one has.
    pub replaces: Option<ServerId>,
    /// Its address on record, if that does not lead here. No process may have its id there.
    pub elsewhere: Option<Addr>,
    /// It was removed from its group while it was down, and must keep its data.
    pub is_removed: bool,
}

impl Place {
    /// Returns the role to start in, given the one that the answers lead to.
    pub fn role(&self, decided: Role) -> Role {
        match self.is_removed {
            true => Role::ReplicaOf(parking()),
            false => decided,
        }
    }
}

/// Returns the group whose roster has this id. A sentinel may have missed that the server was moved
/// to another group, so most sentinels decide.
pub(crate) fn group_with(id: ServerId, answers: &[Vec<Group>]) -> Option<&Group> {
    let listing = || {
        answers
            .iter()
            .flatten()
            .filter(|it| it.roster.addr_of(id).is_some())
    };
    listing().max_by_key(|it| {
        (
            listing().filter(|other| other.name == it.name).count(),
            it.epoch,
        )
    })
}

/// Returns the ids of all servers, by address.
pub(crate) fn ids(answers: &[Vec<Group>]) -> BTreeMap<String, ServerId> {
    let servers = answers.iter().flatten().flat_map(|it| &it.roster.servers);
    servers
        .filter_map(|(addr, id)| Some((addr.to_string(), (*id)?)))
        .collect()
}

/// Finds this server's place. `here` has the listed addresses that lead to it.
///
/// # Errors
/// It must not start yet, for this reason.
pub fn locate(
    disk: &Disk,
    answers: &[Vec<Group>],
    here: &BTreeSet<Addr>,
    waited: Duration,
) -> Result<Place, String> {
    if let Some(place) = removed(disk, answers, here, waited)? {
        return Ok(place);
    }
    let home = group_with(disk.id, answers);
    let taken = answers.iter().flatten().flat_map(|group| {
        let ids = here
            .iter()
            .filter_map(move |addr| Some((group, addr, group.roster.id_at(addr)?)));
        ids.filter(|(_, _, id)| *id != disk.id)
    });
    let taken: Vec<_> = taken.collect();
    let may_replace = |group: &Group| match &disk.binding {
        Some(binding) => binding.monitor_name() == group.name,
        None => disk.is_blank,
    };
    let lost = taken
        .iter()
        .filter(|it| home.is_none() && may_replace(it.0));
    if let Some((group, addr, id)) = lost.max_by_key(|it| is_named(disk, it.1)) {
        if !is_named(disk, addr) && waited < STALE_NAME_MAX {
            return Err(format!("{addr} resolves to this host, but may be outdated"));
        }
        return Ok(Place {
            answers: only(answers, |it| it.name == group.name),
            own: BTreeSet::from([(*addr).clone()]),
            binding: group.roster.binding.clone(),
            replaces: Some(*id),
            ..Place::default()
        });
    }
    let is_exposed =
        |group: &Group, addr: &Addr| group.roster.binding.is_none() && group.master == *addr;
    if let Some((group, addr, _)) = taken.iter().find(|it| is_exposed(it.0, it.1)) {
        return Err(format!(
            "{addr} is the address of another server, whose replicas in {} would copy this one",
            group.name
        ));
    }
    let mut own = here.clone();
    own.retain(|addr| taken.iter().all(|it| it.1 != addr));
    Ok(match home {
        Some(home) => recorded(disk, home, answers, (own, here)),
        None => unrecorded(disk, answers, own),
    })
}

/// Returns the place of a bound server if most sentinels have a roster of its group without it.
/// Its login is revoked, so that an outdated sentinel cannot make it sync either.
fn removed(
    disk: &Disk,
    answers: &[Vec<Group>],
    here: &BTreeSet<Addr>,
    waited: Duration,
) -> Result<Option<Place>, String> {
    let Some(binding) = &disk.binding else {
        return Ok(None);
    };
    let name = binding.monitor_name();
    let has_it = |group: &Group| {
        let is_there = || here.iter().any(|it| group.roster.servers.contains_key(it));
        group.roster.addr_of(disk.id).is_some() || (group.name == name && is_there())
    };
    let knows_group = |group: &Group| group.name == name && !group.roster.is_empty();
    let (listing, others): (Vec<_>, Vec<_>) = answers.iter().partition(|it| it.iter().any(has_it));
    let lacking = others
        .iter()
        .filter(|it| it.iter().any(knows_group))
        .count();
    if lacking > 0 && lacking == listing.len() && waited < DISAGREEMENT_MAX {
        return Err(format!(
            "the sentinels disagree whether {name} has this server"
        ));
    }
    Ok((lacking > listing.len()).then(|| Place {
        answers: vec![Vec::new(); answers.len()],
        binding: Some(binding.revoked()),
        is_removed: true,
        ..Place::default()
    }))
}

/// Returns the place of a server whose id is in the roster of `home`.
fn recorded(
    disk: &Disk,
    home: &Group,
    answers: &[Vec<Group>],
    (mut own, here): (BTreeSet<Addr>, &BTreeSet<Addr>),
) -> Place {
    let answers = only(answers, |it| it.name == home.name);
    let addr_in = |group: &Group| group.roster.addr_of(disk.id).cloned();
    own.extend(answers.iter().flatten().filter_map(addr_in));
    Place {
        answers,
        own,
        binding: home.roster.binding.clone(),
        replaces: None,
        elsewhere: addr_in(home).filter(|it| !here.contains(it)),
        is_removed: false,
    }
}

/// Returns the place of any other server. Only a group that lacks ids can have it.
fn unrecorded(disk: &Disk, answers: &[Vec<Group>], own: BTreeSet<Addr>) -> Place {
    let bound_to = disk.binding.as_ref().map(Binding::monitor_name);
    let is_open = |it: &Group| {
        !it.roster.is_complete() && bound_to.as_ref().is_none_or(|name| *name == it.name)
    };
    Place {
        answers: only(answers, is_open),
        own,
        binding: disk.binding.clone(),
        ..Place::default()
    }
}

fn only(answers: &[Vec<Group>], keep: impl Fn(&Group) -> bool) -> Vec<Vec<Group>> {
    let of_one = |groups: &Vec<Group>| groups.iter().filter(|it| keep(it)).cloned().collect();
    answers.iter().map(of_one).collect()
}

/// Returns true if `addr` leads here whatever a resolver remembers.
fn is_named(disk: &Disk, addr: &Addr) -> bool {
    let label = |name: &str| {
        name.split('.')
            .next()
            .unwrap_or_default()
            .to_ascii_lowercase()
    };
    addr.host().parse::<IpAddr>().is_ok() || label(addr.host()) == label(&disk.hostname)
}

#[cfg(test)]
mod tests;
