//! The part of a description that `init` adds: the hosts, and what their files need.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use codis_core::units::ByteSize;

pub const PROXY_PORT: u16 = 19000;
pub const PROXY_TLS_PORT: u16 = 19443;
pub const PROXY_SENTINEL_PORT: u16 = 19379;
pub const PROXY_ADMIN_PORT: u16 = 11080;
pub const DASHBOARD_PORT: u16 = 18080;
pub const PAGE_PORT: u16 = 18090;
pub const ETCD_PORT: u16 = 2379;
pub const ETCD_PEER_PORT: u16 = 2380;

/// The tables `[cluster]` and `[[hosts]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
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
    pub hosts: Vec<Host>,
}

/// A coordinator that exists already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coordinator {
    /// One of [`Self::KINDS`].
    pub kind: &'static str,
    pub addr: String,
}

/// Its servers and its sentinel are those with its address in the rest of the description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub address: Ipv4Addr,
    pub name: Option<String>,
    pub roles: BTreeSet<Role>,
    /// The lost hosts in whose place it is. One may have had the same address.
    pub replaces: BTreeSet<Ipv4Addr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Etcd,
    /// With the web page.
    Dashboard,
    Proxy,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Etcd, Self::Dashboard, Self::Proxy];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Dashboard => "dashboard",
            Self::Proxy => "proxy",
        }
    }
}

impl Coordinator {
    pub const KINDS: [&str; 2] = ["etcd", "zookeeper"];

    /// Returns true if settings files can have the address without quoting. It has no login.
    pub fn is_addr(text: &str) -> bool {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:,/?=&[]".contains(c);
        !text.is_empty() && text.chars().all(is_plain)
    }
}

impl Host {
    pub fn has(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Returns its name, or else its address.
    pub fn label(&self) -> String {
        let name = self.name.clone();
        name.unwrap_or_else(|| self.address.to_string())
    }

    pub fn addr(&self, port: u16) -> String {
        format!("{}:{port}", self.address)
    }
}

impl Cluster {
    pub fn hosts_with(&self, role: Role) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(move |it| it.has(role))
    }

    /// Returns the addresses of a port at all hosts with this role.
    pub fn addrs(&self, role: Role, port: u16) -> Vec<String> {
        self.hosts_with(role).map(|it| it.addr(port)).collect()
    }

    pub fn host(&self, address: Ipv4Addr) -> Option<&Host> {
        self.hosts.iter().find(|it| it.address == address)
    }

    /// Iterates over the replaced hosts whose addresses no host has now.
    pub fn lost_hosts(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        let replaced = self.hosts.iter().flat_map(|it| &it.replaces).copied();
        replaced.filter(|it| self.host(*it).is_none())
    }
}

/// Returns true if other hosts can reach a host at this address.
pub const fn is_host_address(address: Ipv4Addr) -> bool {
    !(address.is_loopback()
        || address.is_unspecified()
        || address.is_multicast()
        || address.is_broadcast())
}

/// Returns true for a DNS name. A mistyped IP address is none.
pub fn is_host_name(name: &str) -> bool {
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

/// Returns true for a master name of the Sentinel port.
pub fn is_master_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:".contains(c);
    !name.is_empty() && name.chars().all(is_plain)
}
