//! The part of a description that `init` adds: the hosts, and what their files need.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use codis_core::server_settings::Values;
use codis_core::units::ByteSize;
use codis_topom::servers::settings::{MAXMEMORY, POLICY};

use super::settings::{Program, Settings, Table, rules};

pub(crate) const PROXY_PORT: u16 = 19000;
pub(crate) const PROXY_TLS_PORT: u16 = 19443;
pub(crate) const PROXY_SENTINEL_PORT: u16 = 19379;
pub(crate) const PROXY_ADMIN_PORT: u16 = 11080;
pub(crate) const DASHBOARD_PORT: u16 = 18080;
pub(crate) const PAGE_PORT: u16 = 18090;
pub(crate) const SENTINEL_METRICS_PORT: u16 = 9355;
pub(crate) const ETCD_PORT: u16 = 2379;
pub(crate) const ETCD_PEER_PORT: u16 = 2380;

/// The tables that `init` adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    pub name: String,
    /// Of each server.
    pub maxmemory: ByteSize,
    /// Full servers evict keys.
    pub is_cache: bool,
    pub uses_tls: bool,
    /// True while an added host gets no group. With either value, slots leave their only group
    /// only after a clean check.
    pub unsharded: Option<bool>,
    /// The names for which the proxies answer as sentinels.
    pub sentinel_masters: Vec<String>,
    /// `None` if the hosts run etcd.
    pub coordinator: Option<Coordinator>,
    /// Further names in the certificates of the proxies, such as that of a load balancer.
    pub proxy_names: Vec<String>,
    pub settings: Settings,
    pub backup: Option<Backup>,
    pub hosts: Vec<Host>,
    pub removed: Vec<Removed>,
}

/// The table `[backup]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backup {
    pub target: String,
    /// As for `backup prune --keep`. Without it, no backup is deleted.
    pub keep: Option<String>,
    /// The host of the follower, if it is not that of the last sentinel.
    pub host: Option<Ipv4Addr>,
    /// The follower may write to the target of another cluster.
    pub adopts: bool,
}

/// A host that `init --remove` has taken out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Removed {
    pub address: Ipv4Addr,
    pub name: Option<String>,
    /// The groups that end with it.
    pub groups: BTreeSet<u32>,
}

/// A coordinator that exists already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Coordinator {
    /// One of [`Self::KINDS`].
    pub kind: &'static str,
    pub addr: String,
}

/// Its servers and its sentinel are those with its address in the rest of the description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    pub address: Ipv4Addr,
    pub name: Option<String>,
    pub roles: BTreeSet<Role>,
    /// The lost hosts in whose place it is. One may have had the same address.
    pub replaces: BTreeSet<Ipv4Addr>,
    /// In the place of the cluster's.
    pub settings: Settings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Etcd,
    /// With the web page.
    Dashboard,
    Proxy,
}

impl Role {
    pub(crate) const ALL: [Self; 3] = [Self::Etcd, Self::Dashboard, Self::Proxy];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Dashboard => "dashboard",
            Self::Proxy => "proxy",
        }
    }
}

impl Coordinator {
    pub(crate) const KINDS: [&str; 2] = ["etcd", "zookeeper"];

    /// Returns true if settings files can have the address without quoting. It has no login.
    pub(crate) fn is_addr(text: &str) -> bool {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:,/?=&[]".contains(c);
        !text.is_empty() && text.chars().all(is_plain)
    }
}

impl Backup {
    pub(crate) fn is_in_bucket(&self) -> bool {
        self.target.starts_with("s3://")
    }
}

impl Removed {
    /// Returns the host, which runs nothing.
    pub(crate) fn host(&self) -> Host {
        Host {
            address: self.address,
            name: self.name.clone(),
            roles: BTreeSet::new(),
            replaces: BTreeSet::new(),
            settings: Settings::default(),
        }
    }
}

impl Host {
    /// Returns true if `text` is its address or its name.
    pub(crate) fn is_named(&self, text: &str) -> bool {
        let mut name = self.name.iter();
        self.address.to_string() == text || name.any(|it| it.eq_ignore_ascii_case(text))
    }

    pub(crate) fn has(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Returns its name, or else its address.
    pub(crate) fn label(&self) -> String {
        let name = self.name.clone();
        name.unwrap_or_else(|| self.address.to_string())
    }

    pub(crate) fn addr(&self, port: u16) -> String {
        format!("{}:{port}", self.address)
    }
}

impl Cluster {
    pub(crate) fn hosts_with(&self, role: Role) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(move |it| it.has(role))
    }

    /// Returns the addresses of a port at all hosts with this role.
    pub(crate) fn addrs(&self, role: Role, port: u16) -> Vec<String> {
        self.hosts_with(role).map(|it| it.addr(port)).collect()
    }

    pub(crate) fn host(&self, address: Ipv4Addr) -> Option<&Host> {
        self.hosts.iter().find(|it| it.address == address)
    }

    pub(crate) fn settings_at(&self, host: &Host, program: Program) -> Table {
        self.settings.of(program, &host.settings)
    }

    /// Returns the values of all servers that can change while they run.
    pub(crate) fn live_values(&self) -> Values {
        let policy = match self.is_cache {
            true => "allkeys-lru",
            false => "noeviction",
        };
        let mut values = Values::from([
            (MAXMEMORY.to_owned(), self.maxmemory.bytes().to_string()),
            (POLICY.to_owned(), policy.to_owned()),
        ]);
        values.extend(self.settings.live_values());
        values
    }

    /// Describes each setting that removes a protection.
    pub(crate) fn risks(&self) -> Vec<String> {
        let of_hosts = self.hosts.iter().flat_map(|it| it.settings.all());
        let risks = self
            .settings
            .all()
            .chain(of_hosts)
            .filter_map(|(program, key, value)| {
                let effect = rules::risk(key, value, self.is_cache)?;
                let (table, value) = (program.as_str(), value.toml());
                Some(format!(
                    "{key} = {value} in [{table}] removes a protection: {effect}"
                ))
            });
        risks.chain(self.missing_databases()).collect()
    }

    /// Describes the databases that proxies offer and servers lack.
    fn missing_databases(&self) -> Option<String> {
        let most = |wanted: &str| {
            let of_hosts = self.hosts.iter().flat_map(|it| it.settings.all());
            let all = self.settings.all().chain(of_hosts);
            let counts = all.filter_map(|(_, key, value)| value.count().filter(|_| key == wanted));
            counts.max().unwrap_or(rules::DATABASES)
        };
        let (offered, present) = (most("backend_number_databases"), most("databases"));
        (offered > present).then(|| {
            format!(
                "the proxies offer {offered} databases, and the servers have {present}: set \
                 `databases = {offered}` in [server]"
            )
        })
    }

    /// Iterates over the replaced hosts whose addresses no host has now.
    pub(crate) fn lost_hosts(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        let replaced = self.hosts.iter().flat_map(|it| &it.replaces).copied();
        replaced.filter(|it| self.host(*it).is_none())
    }
}

/// Returns true if other hosts can reach a host at this address.
pub(crate) const fn is_host_address(address: Ipv4Addr) -> bool {
    !(address.is_loopback()
        || address.is_unspecified()
        || address.is_multicast()
        || address.is_broadcast())
}

/// Returns true for a DNS name. A mistyped IP address is none.
pub(crate) fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        (1..64).contains(&label.len()) && !label.starts_with('-') && label.chars().all(is_plain)
    };
    let last = name.rsplit('.').next().unwrap_or_default();
    let begins_like_address = name.split('.').take(3).all(|it| it.parse::<u8>().is_ok());
    name.len() < 240
        && name.split('.').all(is_label)
        && !last.chars().all(|c| c.is_ascii_digit())
        && !(begins_like_address && name.split('.').count() == 4)
}

/// Returns true for a name or an address that a certificate can have.
pub(crate) fn is_certificate_name(name: &str) -> bool {
    name.parse::<std::net::IpAddr>().is_ok() || is_host_name(name.trim_start_matches("*."))
}

/// Returns true for a master name of the Sentinel port.
pub(crate) fn is_master_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:".contains(c);
    !name.is_empty() && name.chars().all(is_plain)
}
