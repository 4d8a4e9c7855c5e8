//! The record `ha/placement`: the zones of hosts, the spare servers, and their use.
//!
//! See `docs/design/0036-spares-and-zones.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::addr::host_of;
use crate::epoch::Epoch;
use crate::identity::ServerId;
use crate::model::Group;

/// What the name of a zone may be, for messages.
pub const ZONE_FORM: &str = "1 to 63 letters, digits, `.`, `_` and `-`";

/// Returns true if `name` has the form [`ZONE_FORM`].
pub fn is_zone(name: &str) -> bool {
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"._-".contains(&it);
    (1..=63).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with('.')
}

/// Returns true if `name` can be the part of an address before its port.
pub fn is_host(name: &str) -> bool {
    let bracketed = name.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let (name, marks) = bracketed.map_or((name, "._-"), |it| (it, ":.%"));
    let is_plain = |it: char| it.is_ascii_alphanumeric() || marks.contains(it);
    (1..=253).contains(&name.len()) && name.chars().all(is_plain) && !name.starts_with('.')
}

/// Where processes are, and which servers can take the place of lost ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// The zone of each host that an operator has named, and the marks of [`crate::sites`].
    pub zones: BTreeMap<String, String>,
    /// The pool: servers that belong to no group.
    pub spares: BTreeSet<String>,
    /// The replacements in progress, by group.
    pub replacing: BTreeMap<u32, Replacement>,
    /// The servers that a replacement has removed from their groups.
    pub retired: BTreeMap<String, Retired>,
    /// By group, the servers whose place a spare has taken. A file may still list them there.
    pub replaced: BTreeMap<u32, BTreeSet<String>>,
}

/// A group that has both a lost server and its spare.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Replacement {
    pub lost: String,
    pub spare: String,
    /// When it began, in seconds since 1970.
    pub at: i64,
}

/// A server that a replacement has removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retired {
    /// Its former group.
    pub group: u32,
    /// The id that it had there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<ServerId>,
    /// An epoch of that group at which it was no member.
    pub epoch: Epoch,
    /// When it was removed, in seconds since 1970.
    pub at: i64,
    /// It is a spare that was not needed after all, and returns to the pool.
    pub is_withdrawn: bool,
}

impl Placement {
    /// Returns true if the product has spares, or has used one.
    pub fn uses_spares(&self) -> bool {
        !(self.spares.is_empty() && self.replacing.is_empty() && self.retired.is_empty())
    }

    /// Iterates over the servers outside the groups: the spares, and then the retired ones.
    pub fn idle(&self) -> impl Iterator<Item = &String> {
        self.spares.iter().chain(self.retired.keys())
    }

    /// Returns the zone of each host that has one. It defaults to the data centre of its servers.
    pub fn zones_of<'a>(
        &'a self,
        groups: impl IntoIterator<Item = &'a Group>,
    ) -> BTreeMap<&'a str, &'a str> {
        let mut zones: BTreeMap<&str, &str> = self.host_zones().collect();
        let servers = groups.into_iter().flat_map(|it| &it.servers);
        for server in servers.filter(|it| !it.datacenter.is_empty()) {
            let host = host_of(&server.addr);
            zones.entry(host).or_insert(&server.datacenter);
        }
        zones
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::GroupServer;

    #[test]
    fn a_named_zone_takes_precedence_over_the_data_centre() {
        let server = |(addr, datacenter): (&str, &str)| GroupServer {
            addr: addr.to_owned(),
            datacenter: datacenter.to_owned(),
            ..GroupServer::default()
        };
        let servers = [("a:1", "east"), ("b:1", ""), ("b:2", "west"), ("c:1", "")];
        let group = Group {
            servers: servers.map(server).into(),
            ..Group::default()
        };
        let placement = Placement {
            zones: [("a".to_owned(), "north".to_owned())].into(),
            ..Placement::default()
        };
        let expected = [("a", "north"), ("b", "west")].into();
        assert_eq!(placement.zones_of([&group]), expected);
    }

    #[test]
    fn names_need_no_quotes() {
        assert!(["eu-west-1a", "rack_7", "1"].into_iter().all(is_zone));
        assert!(!["", "a b", "a/b", "..", "é"].into_iter().any(is_zone));
        assert!(["10.0.0.1", "db-1.lan", "[::1]"].into_iter().all(is_host));
        assert!(!["", "a:1", "[]", "::1", ".."].into_iter().any(is_host));
    }
}
