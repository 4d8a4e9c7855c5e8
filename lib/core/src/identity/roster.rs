//! The servers of one group with their ids, as sentinels store and publish them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{Binding, Mismatch, ServerId};
use crate::addr::Addr;

/// The most servers of a roster.
const SERVERS_MAX: usize = 1024;

/// The servers of a group. Its text is `ADDR=ID,ADDR=,USER`: an id may be missing, and the user is
/// present while the group is bound.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Roster {
    /// The id of each server, if it has one.
    pub servers: BTreeMap<Addr, Option<ServerId>>,
    /// The login of the group's replicas.
    pub binding: Option<Binding>,
}

impl Roster {
    /// Returns true if no server has an id, so that there is nothing to check.
    pub fn is_empty(&self) -> bool {
        self.servers.values().all(Option::is_none)
    }

    /// Returns true if every server has an id.
    pub fn is_complete(&self) -> bool {
        !self.is_empty() && self.servers.values().all(Option::is_some)
    }

    /// Returns the id on record for an address.
    pub fn id_at(&self, addr: &Addr) -> Option<ServerId> {
        self.servers.get(addr).copied().flatten()
    }

    /// Returns the address on record for an id.
    pub fn addr_of(&self, id: ServerId) -> Option<&Addr> {
        let mut servers = self.servers.iter();
        servers.find_map(|(addr, own)| (*own == Some(id)).then_some(addr))
    }

    /// Returns the hosts that are names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let hosts = self.servers.keys().map(Addr::host);
        hosts.filter(|host| host.parse::<IpAddr>().is_err())
    }

    /// Checks whether the process at `addr` may be treated as a server of the group.
    ///
    /// # Errors
    /// It is another server of the group, or none.
    pub fn check(&self, addr: &Addr, shown: Option<ServerId>) -> Result<(), Mismatch> {
        let is_member = shown.is_some_and(|id| self.addr_of(id).is_some());
        let is_right = match self.servers.get(addr) {
            Some(Some(expected)) => return Mismatch::check(*expected, shown),
            Some(None) => !is_member,
            // A server may have several addresses.
            None => is_member || !self.is_complete(),
        };
        let expected = None;
        is_right.then_some(()).ok_or(Mismatch { expected, shown })
    }
}

impl FromStr for Roster {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut roster = Self::default();
        for entry in text.split(',').filter(|it| !it.is_empty()) {
            let invalid = || format!("`{entry}`: must be HOST:PORT=ID, or the user of a group");
            let Some((addr, id)) = entry.split_once('=') else {
                roster.binding = Some(Binding::parse(entry).ok_or_else(invalid)?);
                continue;
            };
            let addr = addr.parse::<Addr>().ok().filter(is_plain);
            let id = (!id.is_empty()).then(|| id.parse()).transpose();
            let (addr, id) = addr.zip(id.ok()).ok_or_else(invalid)?;
            roster.servers.insert(addr, id);
            if roster.servers.len() > SERVERS_MAX {
                return Err(format!("must have at most {SERVERS_MAX} servers"));
            }
        }
        Ok(roster)
    }
}

/// Returns true if an address can be written to hellos and files without quotes.
fn is_plain(addr: &Addr) -> bool {
    let in_host = |it: u8| it.is_ascii_alphanumeric() || b".-_:".contains(&it);
    !addr.host().is_empty() && addr.host().bytes().all(in_host)
}

impl fmt::Display for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entry = |(addr, id): (&Addr, &Option<ServerId>)| {
            format!("{addr}={}", id.map(String::from).unwrap_or_default())
        };
        let entries = self.servers.iter().map(entry);
        let binding = self.binding.iter().map(Binding::to_string);
        f.write_str(&entries.chain(binding).collect::<Vec<_>>().join(","))
    }
}

impl From<Roster> for String {
    fn from(roster: Roster) -> Self {
        roster.to_string()
    }
}

impl TryFrom<String> for Roster {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}
