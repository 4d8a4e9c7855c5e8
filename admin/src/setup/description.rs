//! What a description means for its hosts, whether it is safe, and its text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use codis_core::addr::host_of;
use codis_core::units::ByteSize;
use serde_json::json;

use crate::apply::cluster::{
    Backup, Cluster, DASHBOARD_PORT, ETCD_PEER_PORT, ETCD_PORT, Host, PAGE_PORT, PROXY_ADMIN_PORT,
    PROXY_PORT, PROXY_SENTINEL_PORT, PROXY_TLS_PORT, Role, SENTINEL_METRICS_PORT,
};
use crate::apply::file::{Description, Place};
use crate::apply::step::ranges;

/// For the system and the other processes.
const HOST_MEMORY: ByteSize = ByteSize::from_mib(512);
const FIXED_PORTS: [u16; 9] = [
    SENTINEL_METRICS_PORT,
    ETCD_PORT,
    ETCD_PEER_PORT,
    DASHBOARD_PORT,
    PAGE_PORT,
    PROXY_PORT,
    PROXY_ADMIN_PORT,
    PROXY_TLS_PORT,
    PROXY_SENTINEL_PORT,
];

impl Description {
    /// Iterates over the servers of all groups, and the spares.
    pub(crate) fn all_servers(&self) -> impl Iterator<Item = &String> {
        self.groups.values().chain(&self.spares).flatten()
    }

    pub(crate) fn all_sentinels(&self) -> &[String] {
        self.sentinels.as_deref().unwrap_or_default()
    }

    pub(crate) fn server_ports(&self, host: &Host) -> BTreeSet<u16> {
        ports_at(host, self.all_servers()).collect()
    }

    pub(crate) fn sentinel_port(&self, host: &Host) -> Option<u16> {
        ports_at(host, self.all_sentinels().iter()).next()
    }

    pub(crate) fn zone_of(&self, host: &Host) -> Option<&String> {
        self.zones.as_ref()?.get(&host.address.to_string())
    }

    /// Returns the memory that a host needs. A fork and a sync take half as much again as the data.
    pub(crate) fn memory_of(&self, cluster: &Cluster, host: &Host) -> u64 {
        let servers = self.server_ports(host).len() as u64;
        let each = cluster.maxmemory.bytes().unsigned_abs();
        let data = servers.saturating_mul(each.saturating_add(each / 2));
        data.saturating_add(HOST_MEMORY.bytes().unsigned_abs())
    }

    /// Returns why the hosts cannot run this description, or would not survive the loss of one.
    pub(crate) fn problems(&self, cluster: &Cluster) -> Vec<String> {
        let mut problems = Vec::new();
        if self.write_ack.is_none() {
            problems.push(
                "`write_ack` is missing, so a failover could lose writes: add \
                 `write_ack = \"sync\"` as the first line"
                    .to_owned(),
            );
        }
        for addr in self.all_servers().chain(self.all_sentinels()) {
            if !(cluster.hosts.iter()).any(|it| it.address.to_string() == host_of(addr)) {
                problems.push(format!("{addr} is at no `address` of [[hosts]]"));
            } else if FIXED_PORTS.contains(&port_of(addr)) {
                problems.push(format!("{addr} has the port of another program: change it"));
            }
        }
        problems.extend(self.group_problems());
        let sentinels = self.all_sentinels();
        if host_count(sentinels) < sentinels.len().max(3) {
            problems.push("`sentinels` must list three or more, each on another host".to_owned());
        }
        let count = |role| cluster.hosts_with(role).count();
        match (&cluster.coordinator, count(Role::Etcd)) {
            (None, 0..3) => problems.push("three hosts or more need the role \"etcd\"".to_owned()),
            (Some(it), 1..) => problems.push(format!(
                "with `{}` in [cluster], no host may have the role \"etcd\"",
                it.kind
            )),
            _ => {}
        }
        for role in [Role::Dashboard, Role::Proxy] {
            let problem = format!("two hosts or more need the role \"{}\"", role.as_str());
            problems.extend((count(role) < 2).then_some(problem));
        }
        problems
    }

    /// Describes the groups that would not survive the loss of one host.
    pub(crate) fn group_problems(&self) -> Vec<String> {
        let groups = self.groups.iter();
        let weak = groups.filter(|(_, servers)| host_count(servers) < servers.len().max(2));
        weak.map(|(id, _)| format!("group {id} needs two servers or more, each on another host"))
            .collect()
    }

    /// Returns the text that parses as this description.
    pub(crate) fn text(&self, cluster: &Cluster) -> String {
        let mut text = format!(
            "# The cluster {}, for `codis-admin init` and `apply`. This file has no secret.\n\
             # `init` drops your comments when it changes the file.\n",
            cluster.name
        );
        let mut line = |line: String| text += &(line + "\n");
        let mode = self.write_ack.iter();
        mode.for_each(|it| line(format!("write_ack = \"{it}\"")));
        for (key, addrs) in [("sentinels", &self.sentinels), ("spares", &self.spares)] {
            (addrs.iter()).for_each(|it| line(format!("{key} = {}", list(it))));
        }
        let roles = &self.roles;
        for (key, zones) in [("standby", &roles.standby), ("preferred", &roles.preferred)] {
            (zones.iter()).for_each(|it| line(format!("{key} = {}", list(it))));
        }
        if !self.rebalance {
            line("rebalance = false".to_owned());
        }
        line(cluster_text(cluster));
        for (id, servers) in &self.groups {
            line(format!(
                "\n[[groups]]\nid = {id}\nservers = {}",
                list(servers)
            ));
        }
        if let Some(pins) = &self.pins {
            line("\n[pins]".to_owned());
            for (place, databases) in inverted(pins) {
                let place = match place {
                    Place::Any => "\"any\"".to_owned(),
                    Place::Group(id) => format!("{{ group = {id} }}"),
                    Place::Slot(id) => format!("{{ slot = {id} }}"),
                };
                line(format!("\"{}\" = {place}", ranges(databases)));
            }
        }
        if let Some(zones) = &self.zones {
            line("\n[zones]".to_owned());
            for (zone, hosts) in inverted(zones) {
                line(format!("\"{zone}\" = {}", list(hosts)));
            }
        }
        let backup = cluster.backup.as_ref().map(backup_text).unwrap_or_default();
        format!("{}{}{backup}\n", text.trim_end(), cluster.settings.text(""))
    }
}

fn host_count(addrs: &[String]) -> usize {
    BTreeSet::from_iter(addrs.iter().map(|it| host_of(it))).len()
}

pub(crate) fn backup_text(backup: &Backup) -> String {
    let mut lines = vec![format!("\n\n[backup]\ntarget = {}", json!(backup.target))];
    lines.extend(backup.keep.iter().map(|it| format!("keep = {}", json!(it))));
    lines.extend(backup.host.map(|it| format!("host = \"{it}\"")));
    lines.extend(backup.adopts.then(|| "adopt = true".to_owned()));
    lines.join("\n")
}

fn cluster_text(cluster: &Cluster) -> String {
    let mut text = format!(
        "\n[cluster]\nname = \"{}\"\nmaxmemory = \"{}\"\ncache = {}\ntls = {}\n\
         sentinel_masters = {}",
        cluster.name,
        cluster.maxmemory,
        cluster.is_cache,
        cluster.uses_tls,
        list(&cluster.sentinel_masters)
    );
    let mut key = |key: &str, value: String| {
        let _infallible = write!(text, "\n{key} = {value}");
    };
    if let Some(unsharded) = cluster.unsharded {
        key("unsharded", unsharded.to_string());
    }
    if !cluster.proxy_names.is_empty() {
        key("proxy_names", list(&cluster.proxy_names));
    }
    if let Some(coordinator) = &cluster.coordinator {
        key(coordinator.kind, json!(coordinator.addr).to_string());
    }
    for host in &cluster.hosts {
        key("\n[[hosts]]\naddress", json!(host.address).to_string());
        (host.name.iter()).for_each(|it| key("name", json!(it).to_string()));
        let roles = list(host.roles.iter().map(|it| it.as_str()));
        let settings = host.settings.text("hosts.");
        if host.replaces.is_empty() {
            key("roles", roles + &settings);
        } else {
            key("roles", roles);
            key("replaces", list(&host.replaces) + &settings);
        }
    }
    for host in &cluster.removed {
        key("\n[[removed]]\naddress", json!(host.address).to_string());
        (host.name.iter()).for_each(|it| key("name", json!(it).to_string()));
        key("groups", json!(host.groups).to_string());
    }
    text
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let quoted = items
        .into_iter()
        .map(|it| json!(it.to_string()).to_string());
    format!("[{}]", Vec::from_iter(quoted).join(", "))
}

/// Returns the keys of each value.
fn inverted<K, V: Ord>(map: &BTreeMap<K, V>) -> BTreeMap<&V, Vec<&K>> {
    let mut keys: BTreeMap<&V, Vec<&K>> = BTreeMap::new();
    for (key, value) in map {
        keys.entry(value).or_default().push(key);
    }
    keys
}

pub(crate) fn port_of(addr: &str) -> u16 {
    let port = addr.rsplit(':').next();
    port.and_then(|it| it.parse().ok()).unwrap_or_default()
}

fn ports_at<'a>(host: &Host, addrs: impl Iterator<Item = &'a String>) -> impl Iterator<Item = u16> {
    let address = host.address.to_string();
    let own = addrs.filter(move |it| host_of(it) == address);
    own.map(|it| port_of(it))
}
