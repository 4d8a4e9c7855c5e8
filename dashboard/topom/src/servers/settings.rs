//! Decides how the servers get the settings of the product.
//!
//! See `docs/design/0030-daily-operations.md`.

#[cfg(test)]
mod tests;

use codis_core::buffers::Memory;
use codis_core::fsync::{ALWAYS, SETTING, SKIPS_SETTING};
use codis_core::records::ServerSettings;
use codis_core::server_settings::{
    CLIENTS_LIMIT, FILE_PREFIX, FILE_SETTINGS, NORMAL_LIMIT, NOTE_BYTES_MAX, Values, read_note,
    read_pairs, write_note, write_pairs,
};

use crate::Edit;
use crate::judge::{self, Harm, Process, Product};
use crate::{Change, Cluster, Refusal};

/// The settings that decide whether a master evicts keys.
pub const MAXMEMORY: &str = "maxmemory";
/// See [`MAXMEMORY`].
pub const POLICY: &str = "maxmemory-policy";
/// The setting that can lock the dashboard out.
pub const MAXCLIENTS: &str = "maxclients";
/// The start of the word in a server's note with the settings that no longer apply to it.
const LEFT_PREFIX: &str = "codis-left:";

/// What a server has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// The value of the setting with the note; `None` if it lacks that.
    pub note: Option<String>,
    /// Its values of the wanted settings and of those that it needs, as far as it has them.
    pub values: Values,
    /// The memory that counts towards its `maxmemory`.
    pub used: u64,
    /// The memory that its replication backlog has yet to take.
    pub backlog_free: u64,
    /// Its connections.
    pub clients: u64,
}

/// What an operator is setting right now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Order<'a> {
    /// The setting, which replaces a value that was set by hand; empty for none.
    pub name: &'a str,
    /// It may evict keys.
    pub is_forced: bool,
}

/// Stores a value for one group, or for those without one of their own. `None` removes it.
///
/// # Errors
/// The group does not exist, or a server could not keep so many settings.
pub fn store(cluster: &Cluster, group: Option<u32>, name: &str, value: Option<&str>) -> Edit {
    let mut record = cluster.server_settings().clone();
    let values = match group {
        Some(group) => record.groups.entry(cluster.group(group)?.id).or_default(),
        None => &mut record.all,
    };
    match value {
        Some(value) => values.insert(name.to_owned(), value.to_owned()),
        None => values.remove(name),
    };
    record.groups.retain(|_, values| !values.is_empty());
    let groups = record.groups.keys().copied().chain([0]);
    let sizes = groups.map(|group| write_note("", &record.of_group(group)).len());
    if sizes.max() > Some(NOTE_BYTES_MAX) {
        return Err(Refusal::TooManySettings);
    }
    Ok(changed(cluster, record))
}

/// Removes the settings of a group, so that a later group with its id does not inherit them.
pub(crate) fn forget_group(cluster: &Cluster, group: u32) -> Vec<Change> {
    let mut record = cluster.server_settings().clone();
    record.groups.remove(&group);
    changed(cluster, record)
}

fn changed(cluster: &Cluster, record: ServerSettings) -> Vec<Change> {
    let differs = record != *cluster.server_settings();
    Vec::from_iter(differs.then_some(Change::PutServerSettings(record)))
}

/// Returns true if these values ask for a sync to disk after each write.
pub fn asks_for_fsync(values: &Values) -> bool {
    values.get(SETTING).is_some_and(|it| it == ALWAYS)
}

/// Returns whether all servers of a group sync each write to disk; `None` if that depends on one
/// that has not answered.
pub fn syncs_each_write(servers: &[Option<Values>]) -> Option<bool> {
    let syncs =
        |it: &Values| asks_for_fsync(it) && it.get(SKIPS_SETTING).is_some_and(|it| it == "no");
    if servers.iter().flatten().all(syncs) {
        servers.iter().all(Option::is_some).then_some(true)
    } else {
        Some(false)
    }
}

/// Returns why a value could cost a group keys or writes. That holds for its replicas too, since
/// one of them may be promoted. `master` is `None` if it does not answer.
pub fn hazard(name: &str, value: &str, master: Option<&Server>) -> Option<String> {
    let found = harms(name, value, &[("its master", master)]);
    found.first().map(ToString::to_string)
}

/// Returns what a value would break in a group with these servers, of which the first is the
/// master. `None` is one that does not answer.
pub fn harms(name: &str, value: &str, servers: &[(&str, Option<&Server>)]) -> Vec<Harm> {
    let judged = |(addr, server): &(&str, Option<&Server>)| {
        let mut judged = judge::Server {
            process: Process::new(addr, server.is_some()),
            used: server.map_or(0, |it| it.used),
            clients: server.map_or(0, |it| it.clients),
            ..judge::Server::default()
        };
        for (name, value) in server.iter().flat_map(|it| &it.values) {
            judged.limits.set(name, value);
        }
        judged
    };
    let group = judge::Group {
        servers: servers.iter().map(judged).collect(),
        ..judge::Group::default()
    };
    let before = Product {
        groups: [(0, group)].into(),
        ..Product::default()
    };
    let mut after = before.clone();
    after.set(name, value);
    judge::harms(&before, &after)
}

/// Returns the risk of a value whose harm depends on the requests of clients.
pub fn warning(name: &str, value: &str) -> Option<String> {
    let text = "proxies are normal clients: when a reply exceeds this limit, all requests on that \
                connection fail";
    let is_limited = match name {
        NORMAL_LIMIT => !value.starts_with("0 0 "),
        CLIENTS_LIMIT => value != "0",
        _ => false,
    };
    is_limited.then(|| text.to_owned())
}

/// Returns the harmful value that a server would read from its file if `name` were not stored.
pub fn harm_of_file(name: &str, server: &Server, master: Option<&Server>) -> Option<String> {
    let file = read_pairs(server.note.as_deref()?, FILE_PREFIX);
    let (_, default) = FILE_SETTINGS.into_iter().find(|it| it.0 == name)?;
    let value = file.get(name).map_or(default, String::as_str);
    let why = hazard(name, value, master)?;
    Some(format!("{name} {value} from its file, and {why}"))
}

/// Returns the values of its file for the memory settings that a server still has from the product.
/// It has missed their removal, so its last start has not read them.
pub fn missed_unsets(wanted: &Values, server: &Server, order: Order<'_>) -> Values {
    let note = server
        .note
        .as_deref()
        .filter(|it| Memory::read(it).is_some())
        .unwrap_or_default();
    let (noted, file) = (read_note(note), read_pairs(note, FILE_PREFIX));
    let is_missed =
        |name: &str| noted.contains_key(name) && !wanted.contains_key(name) && order.name != name;
    let missed = FILE_SETTINGS.into_iter().filter(|it| is_missed(it.0));
    missed
        .map(|(name, default)| {
            (
                name.to_owned(),
                file.get(name).map_or(default, String::as_str).to_owned(),
            )
        })
        .collect()
}

/// Returns the settings to send to a server, each with the hazard that forbids it, if any.
pub fn changes<'a>(
    wanted: &'a Values,
    server: &Server,
    master: Option<&Server>,
    order: Order<'_>,
) -> Vec<(&'a str, &'a str, Option<String>)> {
    let noted = read_note(server.note.as_deref().unwrap_or_default());
    let change = |(name, value): (&'a String, &'a String)| {
        let is_ordered = order.name == name;
        let is_set_by_hand = noted.get(name) == Some(value);
        let is_due = server.values.get(name)? != value && (is_ordered || !is_set_by_hand);
        let hazard = match name.as_str() {
            MAXCLIENTS => harms(name, value, &[("it", Some(server))])
                .pop()
                .map(|it| it.to_string()),
            _ => hazard(name, value, master).filter(|_| !(is_ordered && order.is_forced)),
        };
        is_due.then_some((name.as_str(), value.as_str(), hazard))
    };
    wanted.iter().filter_map(change).collect()
}

/// Returns the new value of the setting with the note, if it must change. A value enters the note
/// only after the server has accepted it.
pub fn note(wanted: &Values, server: &Server) -> Option<String> {
    let text = server.note.as_deref()?;
    let noted = read_note(text);
    let kept = |(name, value): (&String, &String)| {
        let accepted = Some(value).filter(|_| server.values.get(name) == Some(value));
        Some((name.clone(), accepted.or_else(|| noted.get(name))?.clone()))
    };
    let values = wanted.iter().filter_map(kept).collect();
    let left = left_over(wanted, server);
    let is_same = values == noted && left == read_pairs(text, LEFT_PREFIX);
    (!is_same).then(|| write_pairs(&write_note(text, &values), LEFT_PREFIX, &left))
}

/// Returns the values that a server has from an earlier record or group. Only a restart shows it
/// those of its file again.
pub fn left_over(wanted: &Values, server: &Server) -> Values {
    let text = server.note.as_deref().unwrap_or_default();
    let mut left = read_pairs(text, LEFT_PREFIX);
    left.extend(read_note(text));
    left.retain(|name, _| !wanted.contains_key(name));
    let room = NOTE_BYTES_MAX.saturating_sub(write_note("", wanted).len());
    while write_pairs("", LEFT_PREFIX, &left).len() > room {
        left.pop_first();
    }
    left
}
