//! Reads `[cluster]`, `[[hosts]]` and `[[removed]]`.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use codis_core::paths::check_product_name;
use codis_core::units::ByteSize;
use toml::de::DeTable;

use super::{GROUP_IDS, Reader, Value, word};
use crate::apply::cluster::{
    Cluster, Coordinator, Host, Removed, Role, is_certificate_name, is_host_address, is_host_name,
    is_master_name,
};

/// The tables that a file can have only beside `[cluster]`.
pub(crate) const TABLES: [&str; 7] = [
    "server",
    "sentinel",
    "proxy",
    "dashboard",
    "page",
    "backup",
    "removed",
];
const HOST_KEYS: [&str; 6] = ["address", "name", "roles", "replaces", "server", "proxy"];
const ADDRESS: &str =
    "`address` must be an IPv4 address that the other hosts reach, without a port";
const CLUSTER_KEYS: [&str; 9] = [
    "name",
    "maxmemory",
    "cache",
    "tls",
    "unsharded",
    "sentinel_masters",
    "proxy_names",
    "etcd",
    "zookeeper",
];
/// A server needs this much for its replication backlog and its clients alone.
const MAXMEMORY_MIN: ByteSize = ByteSize::from_mib(128);

impl Reader<'_> {
    pub(super) fn cluster(&mut self, root: &DeTable<'_>) -> Option<Cluster> {
        const FORM: &str = "[cluster] needs `name` and `maxmemory`, and [[hosts]] beside it";
        let (cluster, hosts) = (root.get("cluster"), root.get("hosts"));
        let at = cluster.or(hosts)?;
        let table = cluster.and_then(|it| it.get_ref().as_table());
        let (table, hosts) = self.or_problem(table.zip(hosts), at, FORM)?;
        self.check_keys(table, &CLUSTER_KEYS);
        let hosts = self.hosts(hosts);
        let required = table.get("name").zip(table.get("maxmemory"));
        let (name, maxmemory) = self.or_problem(required, at, FORM)?;
        let valid_name = word(name).filter(|it| check_product_name(it).is_ok());
        let size = word(maxmemory).and_then(|it| it.parse().ok());
        let size = size.filter(|it| *it >= MAXMEMORY_MIN);
        let sizes = "`maxmemory` must be a size of at least \"128mb\", such as \"4gb\"";
        let names = "`name` may have only letters, digits, `_`, `.` and `-`";
        let masters = table.get("sentinel_masters").map(|value| {
            let text = "`sentinel_masters` must be a list of names, such as [\"mymaster\"]";
            self.list(value, text, |it| is_master_name(it).then(|| it.to_owned()))
        });
        let proxy_names = table.get("proxy_names").map(|value| {
            let text = "`proxy_names` must be a list of DNS names and IP addresses, without ports";
            self.list(value, text, |it| {
                is_certificate_name(it).then(|| it.to_ascii_lowercase())
            })
        });
        let removed = root.get("removed").map(|it| self.removed(it, &hosts));
        Some(Cluster {
            name: self.or_problem(valid_name, name, names).unwrap_or_default(),
            maxmemory: self.or_problem(size, maxmemory, sizes).unwrap_or_default(),
            is_cache: self.flag(table, "cache").unwrap_or(false),
            uses_tls: self.flag(table, "tls").unwrap_or(false),
            unsharded: self.flag(table, "unsharded"),
            sentinel_masters: masters.unwrap_or_default(),
            coordinator: self.coordinator(table),
            proxy_names: proxy_names.unwrap_or_default(),
            settings: self.settings(root, false),
            backup: root.get("backup").and_then(|it| self.backup(it, &hosts)),
            removed: removed.unwrap_or_default(),
            hosts,
        })
    }

    fn removed(&mut self, value: &Value<'_>, hosts: &[Host]) -> Vec<Removed> {
        const FORM: &str = "each removed host must be a [[removed]] section with an `address`";
        let items = self.or_problem(value.get_ref().as_array(), value, FORM);
        let mut one = |item: &Value<'_>| {
            let table = self.or_problem(item.get_ref().as_table(), item, FORM)?;
            self.check_keys(table, &["address", "name", "groups"]);
            let address = self.or_problem(table.get("address"), item, FORM)?;
            let Host { address, name, .. } = self.host(table, address)?;
            if hosts.iter().any(|it| it.address == address) {
                self.problem(item, format!("{address} is also in [[hosts]]: delete one"));
            }
            let id = |it: &str| it.parse().ok().filter(|it| GROUP_IDS.contains(it));
            let groups = table.get("groups");
            let groups = groups.map(|it| self.list(it, "`groups` must be a list of ids", id));
            Some(Removed {
                address,
                name,
                groups: groups.into_iter().flatten().collect(),
            })
        };
        let items = items.into_iter().flat_map(|it| it.iter());
        items.filter_map(&mut one).collect()
    }

    fn coordinator(&mut self, table: &DeTable<'_>) -> Option<Coordinator> {
        let kinds = Coordinator::KINDS.into_iter();
        let mut given = kinds.filter_map(|kind| Some((kind, table.get(kind)?)));
        let (kind, value) = given.next()?;
        if let Some((_, other)) = given.next() {
            self.problem(other, "set only one of `etcd` and `zookeeper`");
        }
        let addr = word(value).filter(|it| Coordinator::is_addr(it));
        let text = format!("`{kind}` must be \"host:port,host:port\", without a login");
        let addr = self.or_problem(addr, value, &text)?;
        Some(Coordinator { kind, addr })
    }

    fn hosts(&mut self, value: &Value<'_>) -> Vec<Host> {
        const FORM: &str = "each host must be a [[hosts]] section with an `address`";
        let (mut hosts, mut labels) = (Vec::new(), BTreeSet::new());
        let items = self.or_problem(value.get_ref().as_array(), value, FORM);
        for item in items.into_iter().flat_map(|it| it.iter()) {
            let table = item.get_ref().as_table();
            let Some(table) = self.or_problem(table, item, FORM) else {
                continue;
            };
            self.check_keys(table, &HOST_KEYS);
            let address = self.or_problem(table.get("address"), item, FORM);
            let Some(host) = address.and_then(|it| self.host(table, it)) else {
                continue;
            };
            let name = host.name.iter().map(|it| it.to_ascii_lowercase());
            for label in name.chain([host.address.to_string()]) {
                if !labels.insert(label.clone()) {
                    self.problem(item, format!("host {label} is listed twice"));
                }
            }
            hosts.push(host);
        }
        hosts
    }

    fn host(&mut self, table: &DeTable<'_>, address: &Value<'_>) -> Option<Host> {
        let ip = |text: &str| {
            text.parse::<Ipv4Addr>()
                .ok()
                .filter(|it| is_host_address(*it))
        };
        let name = table.get("name").and_then(|value| {
            let name = word(value).filter(|it| is_host_name(it));
            self.or_problem(name, value, "the `name` of a host must be a DNS name")
        });
        let roles = table.get("roles").map(|value| {
            let text = "`roles` must be a list of \"etcd\", \"dashboard\" and \"proxy\"";
            self.list(value, text, |it| {
                Role::ALL.into_iter().find(|role| role.as_str() == it)
            })
        });
        let replaces = table
            .get("replaces")
            .map(|value| self.list(value, "`replaces` must be a list of IPv4 addresses", ip));
        Some(Host {
            address: self.or_problem(word(address).and_then(|it| ip(&it)), address, ADDRESS)?,
            name,
            roles: roles.into_iter().flatten().collect(),
            replaces: replaces.into_iter().flatten().collect(),
            settings: self.settings(table, true),
        })
    }

    /// Converts each string of a list.
    fn list<T>(
        &mut self,
        value: &Value<'_>,
        text: &str,
        convert: impl Fn(&str) -> Option<T>,
    ) -> Vec<T> {
        let items = self.or_problem(value.get_ref().as_array(), value, text);
        let items = items.into_iter().flat_map(|it| it.iter());
        let mut one = |item| self.or_problem(word(item).and_then(|it| convert(&it)), item, text);
        items.filter_map(&mut one).collect()
    }
}
