//! Reads `standby` and `preferred`, the roles of zones.

use std::collections::BTreeSet;

use codis_core::addr::host_of;
use toml::de::DeTable;

use super::{Description, Reader, Value};

/// The keys of the lists.
pub(crate) const KEYS: [&str; 2] = ["standby", "preferred"];

/// The zones with each role. All have a host in `[zones]`, and none has both roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roles {
    pub standby: Option<BTreeSet<String>>,
    pub preferred: Option<BTreeSet<String>>,
}

impl Description {
    /// Returns the zone of a host, if that is listed in `standby`.
    pub(crate) fn site_of(&self, host: &str) -> Option<&String> {
        let zone = self.zones.as_ref()?.get(host)?;
        self.roles.standby.as_ref()?.get(zone)
    }
}

/// Returns true if an entry of `[zones]` is a list of roles. A zone may have the name of a role.
pub(crate) fn lists_zones(zones: &DeTable<'_>, name: &str, value: &Value<'_>) -> bool {
    let is_zone = |it: &str| it != name && zones.get(it.trim()).is_some();
    let mut items = value
        .get_ref()
        .as_array()
        .into_iter()
        .flat_map(|it| it.iter());
    KEYS.contains(&name) && items.any(|it| it.get_ref().as_str().is_some_and(is_zone))
}

impl Reader<'_> {
    /// Adds the roles to the rest of the description.
    pub(super) fn add_roles(&mut self, table: &DeTable<'_>, wanted: &mut Description) {
        wanted.roles.standby = self.role(table, "standby", wanted);
        wanted.roles.preferred = self.role(table, "preferred", wanted);
        let Some(standby) = table.get("standby") else {
            return;
        };
        for (id, servers) in wanted.groups.iter().filter(|it| !it.1.is_empty()) {
            if (servers.iter()).all(|it| wanted.site_of(host_of(it)).is_some()) {
                let text = format!("group {id} needs a server outside the standby zones");
                self.problem(standby, text);
            }
        }
    }

    fn role(
        &mut self,
        table: &DeTable<'_>,
        key: &str,
        wanted: &Description,
    ) -> Option<BTreeSet<String>> {
        let value = table.get(key)?;
        let form = format!("`{key}` must be a list of zones in quotes, such as [\"east\"]");
        let known = BTreeSet::from_iter(wanted.zones.iter().flatten().map(|it| it.1.as_str()));
        let mut zones = BTreeSet::new();
        let items = self.or_problem(value.get_ref().as_array(), value, &form);
        for item in items.into_iter().flat_map(|it| it.iter()) {
            let zone = item.get_ref().as_str().map(str::trim);
            let Some(zone) = self.or_problem(zone, item, &form) else {
                continue;
            };
            if !known.contains(zone) {
                let advice = match Vec::from_iter(known.iter().copied()).join(", ") {
                    names if names.is_empty() => "list its hosts in [zones]".to_owned(),
                    names => format!("[zones] has hosts in {names}"),
                };
                self.problem(item, format!("unknown zone {zone:?}: {advice}"));
            } else if wanted.roles.standby.iter().any(|it| it.contains(zone)) {
                let text = format!("zone {zone} is also listed in `standby`: choose one role");
                self.problem(item, text);
            }
            zones.insert(zone.to_owned());
        }
        Some(zones)
    }
}
