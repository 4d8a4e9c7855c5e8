//! The address under which the cluster knows this server, and which of the addresses that sentinels
//! list are its own.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_runtime::resolver;

/// How long a name may take to resolve.
const RESOLVE_MAX: Duration = Duration::from_millis(500);

/// The address of the server: hosts, any of which may be the one that others use, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// Names or addresses; empty means every address of this host.
    hosts: Vec<String>,
    port: u16,
    /// The addresses that it listens on. Behind NAT they differ from the announced one.
    local: Vec<Addr>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.hosts.as_slice() {
            [] => f.write_str("any address")?,
            hosts => f.write_str(&hosts.join(" or "))?,
        }
        write!(f, ", port {}", self.port)
    }
}

impl Endpoint {
    /// An endpoint from an announced host, or from the values of `bind`.
    pub(crate) fn new(hosts: &[&str], port: u16) -> Self {
        let is_wildcard = |host: &&str| matches!(*host, "*" | "0.0.0.0" | "::" | "");
        // A leading `-` marks an address as optional.
        let hosts: Vec<&str> = hosts
            .iter()
            .map(|host| host.strip_prefix('-').unwrap_or(host))
            .collect();
        let mut kept = match hosts.iter().any(is_wildcard) {
            true => Vec::new(),
            false => hosts,
        };
        // If there is another address, the cluster does not use the loopback one.
        if !kept.iter().all(|host| is_loopback(host)) {
            kept.retain(|host| !is_loopback(host));
        }
        let local = match kept.as_slice() {
            [] => &["::", "0.0.0.0"],
            hosts => hosts,
        };
        Self {
            local: local.iter().map(|host| Addr::new(*host, port)).collect(),
            hosts: kept.into_iter().map(str::to_owned).collect(),
            port,
        }
    }

    /// Returns the same server as others know it by the host or port that it announces.
    pub(crate) fn announced_as(self, host: Option<&str>, port: Option<u16>) -> Self {
        let port = port.unwrap_or(self.port);
        let hosts = host.map_or(self.hosts, |host| Self::new(&[host], port).hosts);
        let local = self.local;
        Self { hosts, port, local }
    }

    /// The addresses on which the server listens.
    pub(crate) fn local(&self) -> &[Addr] {
        &self.local
    }

    /// Returns true if a connection to this IP address and port reaches the server, whatever its
    /// own name resolves to.
    pub(crate) fn listens_on(&self, addr: &Addr) -> bool {
        let ip = |addr: &Addr| addr.host().parse::<IpAddr>().ok();
        let same_port = self.local.iter().filter(|it| it.port() == addr.port());
        let mut pairs = same_port.filter_map(|it| ip(it).zip(ip(addr)));
        pairs.any(|(bound, ip)| bound == ip || (bound.is_unspecified() && is_of_this_host(ip)))
    }

    /// Returns those of `listed` that refer to this server.
    pub(crate) async fn own(&self, listed: impl IntoIterator<Item = &Addr>) -> BTreeSet<Addr> {
        let same_port = listed.into_iter().filter(|addr| addr.port() == self.port);
        let same_port: BTreeSet<&Addr> = same_port.collect();
        same_port
            .iter()
            .for_each(|it| resolver::prefetch(it.host()));
        let mut ips = Vec::new();
        for host in &self.hosts {
            ips.extend(resolve(host).await);
        }
        let mut own = BTreeSet::new();
        for addr in same_port {
            let is_same = |host: &String| host.eq_ignore_ascii_case(addr.host());
            let is_own = self.hosts.iter().any(is_same)
                || resolve(addr.host())
                    .await
                    .iter()
                    .any(|ip| match ips.as_slice() {
                        [] => self.hosts.is_empty() && is_of_this_host(*ip),
                        ips => ips.contains(ip),
                    });
            if is_own {
                own.insert(addr.clone());
            }
        }
        own
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Resolves a host. Returns no addresses on a timeout.
pub(crate) async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = tokio::time::timeout(RESOLVE_MAX, resolver::resolve(host)).await;
    found.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns true if an interface has this address, which is then the source of packets sent to it.
/// Connecting a datagram socket sends nothing.
fn is_of_this_host(ip: IpAddr) -> bool {
    let any: IpAddr = match ip {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let source = UdpSocket::bind(SocketAddr::new(any, 0)).and_then(|socket| {
        socket.connect(SocketAddr::new(ip, 9))?;
        socket.local_addr()
    });
    source.is_ok_and(|source| source.ip() == ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_addresses_of_this_server_are_its_own() {
        let addr = |text: &str| text.parse::<Addr>().unwrap();
        let listed = [
            "198.51.100.1:1",
            "198.51.100.2:1",
            "198.51.100.1:2",
            "127.0.0.1:1",
            "localhost:1",
        ];
        let listed = listed.map(addr);
        let own = async |hosts: &[&str]| {
            let own = Endpoint::new(hosts, 1).own(&listed).await;
            own.iter()
                .map(Addr::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(own(&["127.0.0.1", "198.51.100.1"]).await, "198.51.100.1:1");
        assert_eq!(own(&["LOCALHOST"]).await, "127.0.0.1:1 localhost:1");
        // No interface of a test machine has the others.
        assert_eq!(own(&["0.0.0.0"]).await, "127.0.0.1:1 localhost:1");
        assert_eq!(own(&["198.51.100.9"]).await, "");
    }
}
