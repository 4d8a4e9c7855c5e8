//! The roles of zones, and what sentinels know of them (`docs/design/0053-standby-zones.md`).
//!
//! The records keep them as *marks*: entries of [`Placement::zones`] whose key names no host.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::addr::{Addr, host_of};
use crate::api::MasterFields;
use crate::model::Group;
use crate::placement::{Placement, is_zone};

/// The option of a monitor that has its [`SiteList`].
pub const SITES_OPTION: &str = "product-sites";
/// The option of a monitor that lists the sentinels whose hellos it ignores.
pub const REMOVED_OPTION: &str = "removed-sentinels";
/// The field of a monitor that has the age of each replica, as `RUNID=MILLISECONDS,...`.
pub const AGES_FIELD: &str = "replica-ages";
/// What a sentinel says of a standby replica that keeps it from promoting another one.
pub const MAY_BE_AHEAD: &str = "may have later writes";

const ZONE_MARK: &str = "zone:";
const SENTINEL_MARK: &str = "sentinel:";
const SKIP_MARK: &str = "migrations:skip-standby";
/// The most entries of a [`SiteList`].
const SERVERS_MAX: usize = 4096;

/// What a zone is for. Masters move to the first role that has a replica in sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It gets the masters.
    Preferred,
    /// Its replicas are members of the in-sync sets.
    #[default]
    Active,
    /// Writes do not wait for its replicas, and no failover chooses them.
    Standby,
}

impl Role {
    /// Returns its name in records, routes and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Preferred => "preferred",
            Self::Active => "active",
            Self::Standby => "standby",
        }
    }

    /// Returns the role with this name.
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = [Self::Preferred, Self::Active, Self::Standby].into_iter();
        all.find(|role| role.as_str() == name)
    }
}

/// A time in which migrations do not wait for the standby zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// It lasts until no slot migrates.
    Open,
    /// It has ended at this time, in seconds since 1970.
    Ended(i64),
}

impl Placement {
    /// Iterates over the hosts that an operator has put into a zone, each with that zone.
    pub fn host_zones(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_mark = |key: &str| key.contains(':') && !key.starts_with('[');
        let entries = self.zones.iter().map(|(key, value)| (&**key, &**value));
        entries.filter(move |(key, _)| !is_mark(key))
    }

    fn marks(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.zones.range(prefix.to_owned()..);
        entries.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    }

    fn set_mark(&mut self, key: String, value: Option<String>) {
        match value {
            Some(value) => self.zones.insert(key, value),
            None => self.zones.remove(&key),
        };
    }

    /// Iterates over the zones that are not just active.
    pub fn roles(&self) -> impl Iterator<Item = (&str, Role)> {
        let marks = self.marks(ZONE_MARK);
        marks.filter_map(|(zone, role)| Some((zone, Role::parse(role)?)))
    }

    /// Iterates over the standby zones.
    pub fn standby_zones(&self) -> impl Iterator<Item = &str> {
        let roles = self.roles();
        roles.filter_map(|(zone, role)| (role == Role::Standby).then_some(zone))
    }

    /// Returns the role of a zone.
    pub fn role(&self, zone: &str) -> Role {
        let found = self.roles().find(|(name, _)| *name == zone);
        found.map_or(Role::Active, |(_, role)| role)
    }

    /// Changes the role of a zone.
    pub fn set_role(&mut self, zone: &str, role: Role) {
        let value = (role != Role::Active).then(|| role.as_str().to_owned());
        self.set_mark(format!("{ZONE_MARK}{zone}"), value);
    }

    /// Returns the zone of the process at `addr`, by the rule of [`Self::zones_of`].
    pub fn zone_at<'a>(
        &'a self,
        addr: &str,
        groups: impl IntoIterator<Item = &'a Group>,
    ) -> Option<&'a str> {
        let host = host_of(addr);
        let named = self.zones.get(host).or_else(|| {
            let servers = groups.into_iter().flat_map(|group| &group.servers);
            let mut there = servers.filter(|server| host_of(&server.addr) == host);
            there.find_map(|server| Some(&server.datacenter).filter(|name| !name.is_empty()))
        });
        named.map(String::as_str)
    }

    /// Returns the role of that zone.
    pub fn role_at<'a>(&'a self, addr: &str, groups: impl IntoIterator<Item = &'a Group>) -> Role {
        let zone = self.roles().next().and_then(|_| self.zone_at(addr, groups));
        zone.map_or(Role::Active, |zone| self.role(zone))
    }

    /// Iterates over the sentinels that were removed by force, and may still run.
    pub fn removed_sentinels(&self) -> impl Iterator<Item = &str> {
        self.marks(SENTINEL_MARK).map(|(addr, _)| addr)
    }

    /// Adds a sentinel to those, or removes it from them.
    pub fn set_removed(&mut self, sentinel: &str, is_removed: bool) {
        let value = is_removed.then(|| "removed".to_owned());
        self.set_mark(format!("{SENTINEL_MARK}{sentinel}"), value);
    }

    /// Returns the record as the statistics show it. Earlier clients take each entry of the zones
    /// for a host, so it has marks only if an operator has given a zone a role.
    #[must_use]
    pub fn shown(&self) -> Self {
        let mut shown = self.clone();
        shown.zones.retain(|key, _| !key.starts_with(SENTINEL_MARK));
        shown
    }

    /// Returns the last time in which migrations have not waited for the standby zones.
    pub fn skip(&self) -> Option<Skip> {
        let value = self.zones.get(SKIP_MARK)?;
        Some(value.parse().map_or(Skip::Open, Skip::Ended))
    }

    /// Replaces that time.
    pub fn set_skip(&mut self, skip: Option<Skip>) {
        let value = skip.map(|skip| match skip {
            Skip::Open => "open".to_owned(),
            Skip::Ended(at) => at.to_string(),
        });
        self.set_mark(SKIP_MARK.to_owned(), value);
    }
}

/// The site of each server of a group, as `ADDR=SITE,...`. That of an unlisted server is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteList(BTreeMap<Addr, String>);

impl SiteList {
    /// Iterates over the listed servers, each with its site.
    pub fn iter(&self) -> impl Iterator<Item = (&Addr, &str)> {
        self.0.iter().map(|(addr, site)| (addr, site.as_str()))
    }

    /// Returns true if the group has no server in a standby zone.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(Addr, String)> for SiteList {
    fn from_iter<T: IntoIterator<Item = (Addr, String)>>(entries: T) -> Self {
        Self(BTreeMap::from_iter(entries))
    }
}

impl FromStr for SiteList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |entry: &str| {
            let (addr, site) = entry.split_once('=')?;
            let is_valid = site.is_empty() || is_zone(site);
            Some((addr.parse().ok().filter(|_| is_valid)?, site.to_owned()))
        };
        let entries = text.split(',').filter(|entry| !entry.is_empty());
        let list: Option<Self> = entries.map(parse).collect();
        let invalid = || format!("`{text}`: must be at most {SERVERS_MAX} times HOST:PORT=ZONE");
        list.filter(|list| list.0.len() <= SERVERS_MAX)
            .ok_or_else(invalid)
    }
}

impl fmt::Display for SiteList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(addr, site)| format!("{addr}={site}"));
        f.write_str(&Vec::from_iter(entries).join(","))
    }
}

/// Formats the value of [`AGES_FIELD`].
pub fn format_ages(ages: &[(String, Duration)]) -> String {
    let entry = |(run_id, age): &(String, Duration)| format!("{run_id}={}", age.as_millis() + 1);
    Vec::from_iter(ages.iter().map(entry)).join(",")
}

/// Returns the age of the replica `run_id`: it has each write that was acknowledged so long ago.
///
/// One sentinel may have sampled a master that was already replaced. So this is the lowest age
/// that a majority of all `sentinels` confirms.
pub fn age<'a>(
    run_id: &str,
    monitors: impl IntoIterator<Item = &'a MasterFields>,
    sentinels: usize,
) -> Option<Duration> {
    let reported = |monitor: &MasterFields| {
        let mut entries = monitor.get(AGES_FIELD)?.split(',');
        let millis = entries.find_map(|entry| entry.strip_prefix(run_id)?.strip_prefix('='))?;
        millis.parse().ok().map(Duration::from_millis)
    };
    let mut ages = Vec::from_iter(monitors.into_iter().filter_map(reported));
    ages.sort_unstable();
    ages.get(sentinels / 2).copied()
}

/// Returns an age in seconds, rounded up.
pub fn whole_seconds(age: Duration) -> u64 {
    age.as_secs()
        .saturating_add((age.subsec_nanos() > 0).into())
}
