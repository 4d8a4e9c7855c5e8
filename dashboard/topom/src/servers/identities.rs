//! Records the ids of servers, and binds the servers to their groups
//! (`docs/design/0029-identities.md`).

mod users;

use std::collections::BTreeMap;

use codis_core::identity::{Binding, NO_PASSWORD, REPLICATION_RIGHTS, ServerId, Shown};
use codis_core::records::{GroupIdentity, Identities};

pub use users::Users;

use crate::{Change, Cluster};

/// What the process at a server's address reports.
#[derive(Clone, Default)]
pub struct Inspected {
    /// The ids on its disk.
    pub shown: Shown,
    /// Its `masteruser`; `None` if it has no users, or does not report them.
    pub masteruser: Option<String>,
    /// Its `masterauth`.
    pub masterauth: String,
    /// `None` if the dashboard cannot manage them: they are in an `aclfile`, or it lacks the right.
    pub users: Option<Users>,
    /// Without `users`: it accepts its own `masterauth` for the group's user.
    pub accepts_login: bool,
}

/// A command for a server. It may contain a password.
pub type Command = Vec<String>;

/// The next step for one group.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The record to store, after the commands.
    pub record: Option<GroupIdentity>,
    /// The commands for each server, whose result must then be saved.
    pub commands: BTreeMap<String, Vec<Command>>,
    /// A server that lacks the group's user, where only the operator can add it.
    pub obstacle: Option<String>,
}

/// The inputs of [`plan`] besides the records.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The name of the product.
    pub product: &'a str,
    /// The id of the group.
    pub group: u32,
    /// The servers that have answered, by address.
    pub servers: &'a BTreeMap<String, Inspected>,
    /// The `masterauth` that the dashboard sets.
    pub masterauth: &'a str,
    /// For the name of a new user.
    pub random: u64,
}

/// Returns the next step for a group.
pub fn plan(cluster: &Cluster, facts: &Facts<'_>) -> Plan {
    let Ok(group) = cluster.group(facts.group) else {
        return Plan::default();
    };
    let stored = cluster.identity(facts.group).cloned().unwrap_or_default();
    let mut record = with_ids(cluster, facts, &stored);
    let is_member = |(addr, it): &(&String, &Inspected)| {
        it.shown.id.is_some() && it.shown.id.as_ref() == record.servers.get(*addr)
    };
    let members: Vec<_> = facts.servers.iter().filter(is_member).collect();
    let passwords = members.iter().map(|(_, it)| it.masterauth.as_str());
    let passwords: Vec<&str> = passwords.chain([facts.masterauth]).collect();
    let is_complete = record.servers.len() == group.servers.len();

    let (mut plan, mut ready) = (Plan::default(), 0);
    for (addr, server) in members.iter().filter(|_| is_complete) {
        match provide_user(server, &record.user, &passwords) {
            Some(commands) if commands.is_empty() => ready += 1,
            Some(commands) => drop(plan.commands.insert((*addr).clone(), commands)),
            None => plan.obstacle = Some((*addr).clone()),
        }
    }
    let can_bind = is_complete && plan.obstacle.is_none();
    record.is_bound = can_bind && (record.is_bound || ready == group.servers.len());
    let users = members.iter().filter_map(|(_, it)| it.masteruser.as_ref());
    if let Some(user) = users.into_iter().find(|it| Binding::parse(it).is_none())
        && record.is_bound
    {
        record.previous_user.clone_from(user);
    }
    if record != stored {
        // A user that the operator has set is not in the server's file yet.
        let is_new = record.is_bound && !stored.is_bound;
        let unsaved = members
            .iter()
            .filter(|(_, it)| is_new && it.masteruser.as_ref() == Some(&record.user))
            .map(|(addr, _)| ((*addr).clone(), vec![set("masteruser", &record.user)]));
        return Plan {
            commands: unsaved.collect(),
            record: Some(record),
            obstacle: None,
        };
    }
    for (addr, server) in members {
        let commands = match record.is_bound {
            true => bind(server, &record.user),
            false => unbind(server, &record),
        };
        if !commands.is_empty() {
            plan.commands
                .entry(addr.clone())
                .or_default()
                .extend(commands);
        }
    }
    plan
}

/// Returns the record with the ids of new and replaced servers.
fn with_ids(cluster: &Cluster, facts: &Facts<'_>, stored: &GroupIdentity) -> GroupIdentity {
    let mut record = stored.clone();
    let is_listed = |addr: &str| {
        cluster
            .find_server(addr)
            .is_some_and(|it| it.0.id == facts.group)
    };
    record.servers.retain(|addr, _| is_listed(addr));
    for (addr, server) in facts.servers.iter().filter(|(addr, _)| is_listed(addr)) {
        let is_new = |id: &ServerId| {
            cluster.server_with(*id).is_none() && !record.servers.values().any(|it| it == id)
        };
        let Some(id) = server.shown.id.filter(is_new) else {
            continue;
        };
        let binding = server.masteruser.as_deref().and_then(Binding::parse);
        let is_own = |it: &Binding| it.product == facts.product && it.group == facts.group;
        let is_entitled = match record.servers.get(addr) {
            Some(lost) => server.shown.replaces == Some(*lost),
            None => binding.as_ref().is_none_or(is_own),
        };
        if is_entitled {
            record.servers.insert(addr.clone(), id);
        }
        // Records that were restored from a backup may lack the user.
        if let Some(binding) = binding.filter(|it| is_own(it) && record.user.is_empty()) {
            (record.user, record.is_bound) = (binding.to_string(), true);
        }
    }
    if record.user.is_empty() && !record.servers.is_empty() {
        let binding = Binding {
            product: facts.product.to_owned(),
            group: facts.group,
            random: facts.random,
        };
        record.user = binding.to_string();
    }
    record
}

/// Returns the commands after which a server has the group's user; `None` if there are none such.
fn provide_user(server: &Inspected, user: &str, passwords: &[&str]) -> Option<Vec<Command>> {
    server.masteruser.as_ref()?;
    let Some(users) = &server.users else {
        return server.accepts_login.then(Vec::new);
    };
    let wanted = users.replication_passwords(passwords);
    if users.passwords_of(user).is_some_and(|it| *it == wanted) {
        return (!wanted.is_empty()).then(Vec::new);
    }
    // Without any password the user stays, but accepts no login.
    let mut set = words(["ACL", "SETUSER", user, "on", "resetpass"]);
    set.extend(wanted.into_iter().chain(words(REPLICATION_RIGHTS)));
    let others = users.of_groups().filter(|it| *it != user);
    let others = others.map(|it| words(["ACL", "DELUSER", it]));
    Some([set].into_iter().chain(others).collect())
}

fn bind(server: &Inspected, user: &str) -> Vec<Command> {
    let is_other = server.masteruser.as_deref() != Some(user);
    let user = is_other.then(|| set("masteruser", user));
    let password = server
        .masterauth
        .is_empty()
        .then(|| set("masterauth", NO_PASSWORD));
    user.into_iter().chain(password).collect()
}

/// Returns the commands that restore the login of a bound server.
fn unbind(server: &Inspected, record: &GroupIdentity) -> Vec<Command> {
    if server
        .masteruser
        .as_deref()
        .and_then(Binding::parse)
        .is_none()
    {
        return Vec::new();
    }
    let found = server
        .users
        .as_ref()
        .and_then(|it| it.owner_of(&server.masterauth));
    let user = set("masteruser", found.unwrap_or(&record.previous_user));
    let password = (server.masterauth == NO_PASSWORD).then(|| set("masterauth", ""));
    password.into_iter().chain([user]).collect()
}

/// Returns the commands that release a server which was removed from the group of `record`.
pub fn release(server: &Inspected, record: &GroupIdentity) -> Vec<Command> {
    if server.masteruser.as_ref() != Some(&record.user) {
        return Vec::new();
    }
    let mut commands = unbind(server, record);
    commands.extend(
        server
            .users
            .iter()
            .map(|_| words(["ACL", "DELUSER", &record.user])),
    );
    commands
}

fn set(name: &str, value: &str) -> Command {
    words(["CONFIG", "SET", name, value])
}

fn words<const N: usize>(words: [&str; N]) -> Command {
    words.map(str::to_owned).into()
}

/// Replaces the record of a group, unless it has changed since it was `planned_from`.
pub fn store(
    cluster: &Cluster,
    group: u32,
    planned_from: Option<&GroupIdentity>,
    record: GroupIdentity,
) -> Vec<Change> {
    if cluster.identity(group) != planned_from {
        return Vec::new();
    }
    changed(cluster, |all| drop(all.groups.insert(group, record)))
}

/// Records the id of a server, or that it has none. An id of another server is not recorded.
pub fn set_id(cluster: &Cluster, group: u32, addr: &str, id: Option<ServerId>) -> Vec<Change> {
    let id = id.filter(|id| cluster.server_with(*id).is_none_or(|it| it == addr));
    changed(cluster, |all| {
        let record = all.groups.entry(group).or_default();
        match id {
            Some(id) => drop(record.servers.insert(addr.to_owned(), id)),
            None => drop(record.servers.remove(addr)),
        }
    })
}

pub(super) fn changed(cluster: &Cluster, change: impl FnOnce(&mut Identities)) -> Vec<Change> {
    let mut all = cluster.identities().clone();
    change(&mut all);
    all.groups.retain(|_, it| !it.servers.is_empty());
    Vec::from_iter((all != *cluster.identities()).then_some(Change::PutIdentities(all)))
}

impl Cluster {
    /// Returns the record of a group's ids, if it has one.
    pub fn identity(&self, group: u32) -> Option<&GroupIdentity> {
        self.identities().groups.get(&group)
    }

    /// Returns the servers of a group that have ids.
    pub fn ids_of(&self, group: u32) -> impl Iterator<Item = (&String, ServerId)> {
        let (record, group) = (self.identity(group), self.group(group).ok());
        let servers = group.into_iter().flat_map(|it| &it.servers);
        servers.filter_map(move |it| Some((&it.addr, *record?.servers.get(&it.addr)?)))
    }

    /// Returns all servers that have ids.
    pub fn server_ids(&self) -> impl Iterator<Item = (&String, ServerId)> {
        self.identities()
            .groups
            .keys()
            .flat_map(|group| self.ids_of(*group))
    }

    /// Returns the address of the server that has this id.
    pub fn server_with(&self, id: ServerId) -> Option<&String> {
        self.server_ids()
            .find_map(|(addr, own)| (own == id).then_some(addr))
    }
}

#[cfg(test)]
mod tests;
