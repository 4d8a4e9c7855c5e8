//! Reads the description of a product. All problems are reported at once, each with its line.
//!
//! An unknown key is an error: with `--prune`, a misspelt one could remove servers.

mod hosts;
mod roles;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;

use anyhow::{Context as _, anyhow};
use codis_core::addr::Addr;
use codis_core::placement::{ZONE_FORM, is_host, is_zone};
use codis_core::slot::SLOTS;
use codis_core::write_ack::WriteAck;
use serde::Serialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

pub(crate) use self::roles::Roles;
use super::cluster::Cluster;

const GROUP_IDS: RangeInclusive<u32> = 1..=9999;
const SLOT_IDS: RangeInclusive<u16> = 0..=1023;
/// The dashboard's limit.
const PINS_MAX: usize = 1024;

/// The wanted state of a product. A part that is `None` stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Description {
    /// At least one group, each with at least one server. No address occurs twice.
    pub groups: BTreeMap<u32, Vec<String>>,
    pub sentinels: Option<Vec<String>>,
    pub spares: Option<Vec<String>>,
    /// The zone of each host.
    pub zones: Option<BTreeMap<String, String>>,
    pub roles: Roles,
    pub pins: Option<BTreeMap<u16, Place>>,
    pub write_ack: Option<WriteAck>,
    /// Migrate slots to the groups that have none.
    pub rebalance: bool,
    /// Servers that may have an old copy of their group's data, which is overwritten when they
    /// join it. No file lists them.
    pub returning: BTreeSet<String>,
    /// The hosts, if `init` has written the file.
    pub cluster: Option<Cluster>,
}

/// Where to pin a database that is not pinned yet. `Any` sorts last, so that it evens out the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Place {
    Slot(u16),
    Group(u32),
    Any,
}

type Value<'a> = Spanned<DeValue<'a>>;

struct Reader<'a> {
    text: &'a str,
    /// With their lines.
    problems: Vec<(usize, String)>,
    /// The line of each address, in lower case.
    addresses: BTreeMap<String, usize>,
}

/// Reads a file; `-` is the standard input.
pub(crate) fn load(file: &str) -> anyhow::Result<Description> {
    let text = crate::store::read_file(file)?;
    let name = if file == "-" {
        "the standard input"
    } else {
        file
    };
    let parsed = parse(&text).map_err(|problems| anyhow!(super::list(&problems)));
    parsed.with_context(|| name.to_owned())
}

/// Parses a description, or returns its problems.
pub(crate) fn parse(text: &str) -> Result<Description, Vec<String>> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = Reader {
        text: &text,
        problems: Vec::new(),
        addresses: BTreeMap::new(),
    };
    let table = DeTable::parse(&text).map_err(|error| vec![reader.syntax(&error)])?;
    let description = reader.description(table.get_ref());
    reader.problems.sort_by_key(|(line, _)| *line);
    let problems = reader.problems.iter();
    let problems: Vec<String> = problems
        .map(|(at, it)| format!("line {at}: {it}"))
        .collect();
    match description.groups.len() {
        _ if !problems.is_empty() => Err(problems),
        0 => Err(vec![
            "no groups: add [[groups]] with `id` and `servers`".into(),
        ]),
        1..=SLOTS => Ok(description),
        _ => Err(vec![format!("more groups than the {SLOTS} slots")]),
    }
}

impl Description {
    /// Returns the listed servers of a group.
    pub(crate) fn servers(&self, group: u32) -> &[String] {
        self.groups.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Returns true if `host` has been replaced by one with another address.
    pub(crate) fn is_lost(&self, host: &str) -> bool {
        let mut lost = self.cluster.iter().flat_map(Cluster::lost_hosts);
        lost.any(|it| it.to_string() == host)
    }

    /// Returns true if `init --remove` has removed `host`.
    pub(crate) fn is_removed(&self, host: &str) -> bool {
        let mut removed = self.cluster.iter().flat_map(|it| &it.removed);
        removed.any(|it| it.address.to_string() == host)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slot(slot) => write!(f, "slot {slot}"),
            Self::Group(group) => write!(f, "group {group}"),
            Self::Any => f.write_str("any group"),
        }
    }
}

impl Reader<'_> {
    fn line(&self, offset: usize) -> usize {
        let before = self.text.bytes().take(offset);
        1 + before.filter(|byte| *byte == b'\n').count()
    }

    /// Describes a syntax error. A pasted no-break space or quotation mark is hard to see.
    fn syntax(&self, error: &toml::de::Error) -> String {
        let line = self.line(error.span().map_or(0, |span| span.start));
        let written = self.text.lines().nth(line - 1).unwrap_or_default();
        let mut code = written.chars().take_while(|it| *it != '#');
        let hint = match code.find(|it| !it.is_ascii()).map(u32::from) {
            Some(odd) => format!("; replace the character U+{odd:04X}, which is not ASCII"),
            None => String::new(),
        };
        format!(
            "line {line}: invalid TOML: {}{hint}",
            error.message().trim()
        )
    }

    fn problem<T>(&mut self, at: &Spanned<T>, text: impl Into<String>) {
        let line = self.line(at.span().start);
        self.problems.push((line, text.into()));
    }

    /// Adds a problem if a value could not be converted.
    fn or_problem<T>(&mut self, converted: Option<T>, at: &Value<'_>, text: &str) -> Option<T> {
        if converted.is_none() {
            self.problem(at, text);
        }
        converted
    }

    fn description(&mut self, table: &DeTable<'_>) -> Description {
        const KEYS: [&str; 11] = [
            "groups",
            "sentinels",
            "pins",
            "write_ack",
            "rebalance",
            "spares",
            "zones",
            "standby",
            "preferred",
            "cluster",
            "hosts",
        ];
        let of_init = hosts::TABLES
            .iter()
            .filter(|_| table.get("cluster").is_some());
        self.check_keys(table, &Vec::from_iter(KEYS.iter().chain(of_init).copied()));
        let groups = table.get("groups").map(|it| self.groups(it));
        let groups = groups.unwrap_or_default();
        let write_ack = table.get("write_ack").and_then(|value| {
            let mode = word(value).and_then(|it| it.parse().ok());
            let text = "`write_ack` must be \"sync\" or a number of replicas from 0 to 255";
            self.or_problem(mode, value, text)
        });
        let sentinels = table.get("sentinels");
        let mut wanted = Description {
            sentinels: sentinels.map(|it| self.addresses("sentinels", it)),
            spares: table.get("spares").map(|it| self.addresses("spares", it)),
            zones: table.get("zones").map(|it| self.zones(it)),
            roles: Roles::default(),
            pins: table.get("pins").map(|it| self.pins(it, &groups)),
            groups,
            write_ack,
            rebalance: self.flag(table, "rebalance").unwrap_or(true),
            returning: BTreeSet::new(),
            cluster: self.cluster(table),
        };
        self.add_roles(table, &mut wanted);
        wanted
    }

    fn flag(&mut self, table: &DeTable<'_>, key: &str) -> Option<bool> {
        let value = table.get(key)?;
        let text = format!("`{key}` must be true or false, without quotes");
        self.or_problem(value.get_ref().as_bool(), value, &text)
    }

    fn check_keys(&mut self, table: &DeTable<'_>, known: &[&str]) {
        for (key, _) in table {
            let name: &str = key.get_ref();
            if !known.contains(&name) && !self.is_misplaced(key, name) {
                let known = known.join(", ");
                self.problem(
                    key,
                    format!("unknown key `{name}`, expected one of {known}"),
                );
            }
        }
    }

    /// Reports a key of the product that follows a table header, and so belongs to that table.
    fn is_misplaced<T>(&mut self, key: &Spanned<T>, name: &str) -> bool {
        let tables = match name {
            "sentinels" | "spares" | "write_ack" | "rebalance" => "[[groups]] and [pins]",
            _ if roles::KEYS.contains(&name) => "the first table, such as [[groups]] or [zones]",
            _ => return false,
        };
        self.problem(key, format!("move `{name}` above {tables}"));
        true
    }

    fn groups(&mut self, value: &Value<'_>) -> BTreeMap<u32, Vec<String>> {
        const FORM: &str = "each group must be a [[groups]] section with `id` and `servers`";
        let mut groups = BTreeMap::new();
        let items = self.or_problem(value.get_ref().as_array(), value, FORM);
        for item in items.into_iter().flat_map(|it| it.iter()) {
            let Some(table) = self.or_problem(item.get_ref().as_table(), item, FORM) else {
                continue;
            };
            self.check_keys(table, &["id", "servers"]);
            let both = table.get("id").zip(table.get("servers"));
            let Some((id, servers)) = self.or_problem(both, item, FORM) else {
                continue;
            };
            if servers.get_ref().as_array().is_some_and(|it| it.is_empty()) {
                self.problem(servers, "a group needs at least one server");
            }
            let servers = self.addresses("servers", servers);
            let text = "`id` must be a number from 1 to 9999";
            if let Some(number) = self.or_problem(number(id, &GROUP_IDS), id, text)
                && groups.insert(number, servers).is_some()
            {
                self.problem(id, format!("group {number} is listed twice"));
            }
        }
        groups
    }

    fn addresses(&mut self, key: &str, value: &Value<'_>) -> Vec<String> {
        let text = format!("`{key}` must be a list, such as [\"host-1:port\", \"host-2:port\"]");
        let items = self.or_problem(value.get_ref().as_array(), value, &text);
        let items = items.into_iter().flat_map(|it| it.iter());
        items.filter_map(|item| self.address(item)).collect()
    }

    fn address(&mut self, value: &Value<'_>) -> Option<String> {
        let text = value.get_ref().as_str().map(str::trim);
        let text = self.or_problem(text, value, "an address must be \"host:port\", in quotes")?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
        let is_valid = |it: &Addr| it.port() > 0 && it.host().chars().all(is_plain);
        let Some(addr) = text.parse::<Addr>().ok().filter(is_valid) else {
            // A password may precede the host.
            let shown = text.rsplit_once('@').map(|it| format!("...@{}", it.1));
            let shown = shown.as_deref().unwrap_or(text);
            let text = format!("invalid address {shown:?}: expected host:port or [ipv6]:port");
            self.problem(value, text);
            return None;
        };
        let (addr, line) = (addr.to_string(), self.line(value.span().start));
        if let Some(other) = self.addresses.insert(addr.to_ascii_lowercase(), line) {
            self.problem(value, format!("{addr} is also listed in line {other}"));
        }
        Some(addr)
    }

    fn zones(&mut self, value: &Value<'_>) -> BTreeMap<String, String> {
        const FORM: &str = "[zones] must have lines such as rack-1 = [\"host-1\", \"host-2\"]";
        const HOST: &str = "a host must be in quotes, as in its addresses, without a port";
        let mut zones = BTreeMap::new();
        let table = self.or_problem(value.get_ref().as_table(), value, FORM);
        for (key, hosts) in table.into_iter().flatten() {
            let zone: &str = key.get_ref();
            let lists_zones = table.is_some_and(|it| roles::lists_zones(it, zone, hosts));
            if (lists_zones || !roles::KEYS.contains(&zone)) && self.is_misplaced(key, zone) {
                continue;
            } else if !is_zone(zone) {
                self.problem(key, format!("invalid zone {zone:?}: expected {ZONE_FORM}"));
            }
            let items = self.or_problem(hosts.get_ref().as_array(), hosts, FORM);
            for item in items.into_iter().flat_map(|it| it.iter()) {
                let host = item.get_ref().as_str().map(str::trim);
                if let Some(host) = self.or_problem(host.filter(|it| is_host(it)), item, HOST)
                    && let Some(other) = zones.insert(host.to_owned(), zone.to_owned())
                {
                    self.problem(item, format!("{host} is also listed in zone {other}"));
                }
            }
        }
        zones
    }

    fn pins(
        &mut self,
        value: &Value<'_>,
        groups: &BTreeMap<u32, Vec<String>>,
    ) -> BTreeMap<u16, Place> {
        const FORM: &str = "[pins] must have lines such as \"1-15\" = \"any\"";
        const PLACES: &str = "a pin must be \"any\", { group = N } or { slot = N } with a slot \
                              from 0 to 1023";
        let mut pins = BTreeMap::new();
        let table = self.or_problem(value.get_ref().as_table(), value, FORM);
        for (key, item) in table.into_iter().flatten() {
            let name: &str = key.get_ref();
            let Some(databases) = databases(name) else {
                if !self.is_misplaced(key, name) {
                    self.problem(key, format!("`{name}` is no list of databases: {FORM}"));
                }
                continue;
            };
            let Some(place) = self.or_problem(place(item), item, PLACES) else {
                continue;
            };
            if matches!(place, Place::Group(id) if !groups.contains_key(&id)) {
                self.problem(item, format!("{place} is not in the file"));
            }
            let mut all = databases.into_iter().flatten();
            if let Some(db) = all.find(|db| pins.insert(*db, place).is_some()) {
                self.problem(key, format!("db {db} is listed twice"));
            }
        }
        if pins.len() > PINS_MAX {
            self.problem(value, format!("at most {PINS_MAX} databases can be pinned"));
        }
        pins
    }
}

/// Returns a string, or an integer in decimal: templates often put numbers in quotes.
fn word(value: &Value<'_>) -> Option<String> {
    if let Some(number) = value.get_ref().as_integer() {
        let number = i64::from_str_radix(number.as_str(), number.radix());
        return number.ok().map(|it| it.to_string());
    }
    value.get_ref().as_str().map(|it| it.trim().to_owned())
}

fn number<T>(value: &Value<'_>, range: &RangeInclusive<T>) -> Option<T>
where
    T: std::str::FromStr + PartialOrd,
{
    word(value)?.parse().ok().filter(|it| range.contains(it))
}

/// Parses a list such as `1,3,5-9`.
fn databases(text: &str) -> Option<Vec<RangeInclusive<u16>>> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range = first.trim().parse::<u16>().ok()?..=last.trim().parse().ok()?;
        (!range.is_empty()).then_some(range)
    };
    text.split(',').map(range).collect()
}

fn place(value: &Value<'_>) -> Option<Place> {
    let Some(table) = value.get_ref().as_table() else {
        return word(value)?
            .eq_ignore_ascii_case("any")
            .then_some(Place::Any);
    };
    match (table.get("group"), table.get("slot"), table.len()) {
        (Some(group), None, 1) => number(group, &GROUP_IDS).map(Place::Group),
        (None, Some(slot), 1) => number(slot, &SLOT_IDS).map(Place::Slot),
        _ => None,
    }
}
