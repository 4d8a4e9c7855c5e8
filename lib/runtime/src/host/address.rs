//! The address that a daemon advertises to its peers.
//!
//! A daemon may listen on all interfaces, and then peers cannot use its bound address. As in Codis
//! 3.2, the order of preference is: the operator's override, the bound address, the host name if it
//! resolves to a public address, and the address of an interface.

use std::borrow::Cow;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use codis_core::addr::{Addr, lone_port};

/// The IPv6 addresses of this host; missing where the system has no IPv6.
const V6_ADDRESSES: &str = "/proc/net/if_inet6";
/// The timeout for resolving a name at startup.
const RESOLVE_MAX: Duration = Duration::from_millis(500);

/// Why a daemon has no address to advertise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdvertiseError {
    /// The operator's override is not a valid address.
    #[error(
        "address to advertise `{0}`: expected host:port, or :port for this host, with a port of \
         1..=65535"
    )]
    Override(String),
    /// Neither the host name nor an interface has a public address.
    #[error(
        "no address to advertise for `{0}`: the host name resolves to no public address and no \
         interface has one; set it with --host-admin or --host-proxy"
    )]
    Nowhere(SocketAddr),
}

/// Returns the address to bind for `addr`. A port alone (`:18080`) means all interfaces.
pub fn to_listen(addr: &str) -> Cow<'_, str> {
    match lone_port(addr) {
        Some(port) if fs::exists(V6_ADDRESSES).unwrap_or_default() => {
            Cow::Owned(format!("[::]:{port}"))
        }
        Some(port) => Cow::Owned(format!("0.0.0.0:{port}")),
        None => Cow::Borrowed(addr),
    }
}

/// Returns the address to advertise for the socket bound to `bound`. A port alone in `wanted` is
/// another port of this host that forwards to that socket.
///
/// # Errors
/// The override is malformed, or `bound` is a wildcard and the host has no public address.
pub fn advertise(bound: SocketAddr, wanted: Option<&str>) -> Result<String, AdvertiseError> {
    let mut bound = bound;
    if let Some(port) = wanted.and_then(lone_port).filter(|port| *port > 0) {
        bound.set_port(port);
    } else if let Some(wanted) = wanted.filter(|text| !text.is_empty()) {
        let bad = || AdvertiseError::Override(wanted.to_owned());
        let addr: Addr = wanted.parse().map_err(|_| bad())?;
        if addr.port() == 0 {
            return Err(bad());
        }
        if resolve(&addr).iter().any(|ip| !ip.is_unspecified()) {
            return Ok(wanted.to_owned());
        }
        tracing::warn!(
            address = wanted,
            "cannot resolve the address to advertise, using the bound one"
        );
    }
    if !bound.ip().is_unspecified() {
        return Ok(bound.to_string());
    }
    let named = Addr::new(super::hostname(), bound.port());
    if resolve(&named).iter().any(is_global_unicast) {
        return Ok(named.to_string());
    }
    interface_ip(bound.is_ipv4())
        .map(|ip| SocketAddr::new(ip, bound.port()).to_string())
        .ok_or(AdvertiseError::Nowhere(bound))
}

/// Resolves the host of `addr`. Returns no addresses on a timeout.
fn resolve(addr: &Addr) -> Vec<IpAddr> {
    if let Ok(ip) = addr.host().parse::<IpAddr>() {
        return vec![ip];
    }
    // The resolver of the C library cannot be interrupted, only abandoned.
    let (found, wait) = mpsc::sync_channel(1);
    let target = (addr.host().to_owned(), addr.port());
    thread::spawn(move || {
        let ips = target
            .to_socket_addrs()
            .map(|all| all.map(|a| a.ip()).collect());
        let _ = found.send(ips.unwrap_or_default());
    });
    wait.recv_timeout(RESOLVE_MAX).unwrap_or_default()
}

/// Returns true if another host could connect to this address.
fn is_global_unicast(ip: &IpAddr) -> bool {
    let link_local = match ip {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !(link_local || ip.is_unspecified() || ip.is_loopback() || ip.is_multicast())
}

/// An address of this host: the one that the default route uses, else the first that is global.
fn interface_ip(v4_only: bool) -> Option<IpAddr> {
    let routed_v4 = || route_source((Ipv4Addr::UNSPECIFIED, 0).into(), "192.0.2.1:9");
    let routed_v6 = || route_source((Ipv6Addr::UNSPECIFIED, 0).into(), "[2001:db8::1]:9");
    let listed = || addresses().into_iter().next();
    routed_v4()
        .or_else(listed)
        .or_else(|| if v4_only { None } else { routed_v6() })
}

/// Returns the IPv4 addresses of this host that other hosts could connect to.
pub fn addresses() -> Vec<IpAddr> {
    let table = fs::read_to_string("/proc/net/fib_trie").unwrap_or_default();
    let mut found = local_addresses(&table);
    found.retain(is_global_unicast);
    found.sort();
    found.dedup();
    found
}

/// The source address of packets to `target`. Connecting a datagram socket sends nothing.
fn route_source(from: SocketAddr, target: &str) -> Option<IpAddr> {
    let socket = UdpSocket::bind(from).ok()?;
    socket.connect(target).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    is_global_unicast(&ip).then_some(ip)
}

/// The addresses that `/proc/net/fib_trie` marks as local to this host.
fn local_addresses(table: &str) -> Vec<IpAddr> {
    let mut found = Vec::new();
    let mut leaf = None;
    for line in table.lines() {
        if let Some(text) = line.trim().strip_prefix("|-- ") {
            leaf = text.parse::<IpAddr>().ok();
        } else if line.contains("/32 host LOCAL") {
            found.extend(leaf.take());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_leaves_count() {
        let table = [
            "Local:",
            "  +-- 0.0.0.0/0 3 0 5",
            "     |-- 10.0.0.0",
            "        /24 link UNICAST",
            "     |-- 10.0.0.5",
            "        /32 host LOCAL",
            "     |-- 10.0.0.255",
            "        /32 link BROADCAST",
        ];
        let ip: IpAddr = "10.0.0.5".parse().unwrap();
        assert_eq!(local_addresses(&table.join("\n")), [ip]);
    }

    #[test]
    fn a_port_alone_listens_everywhere() {
        let everywhere: SocketAddr = to_listen(":18080").parse().unwrap();
        assert!(everywhere.ip().is_unspecified() && everywhere.port() == 18080);
        assert_eq!(to_listen("127.0.0.1:1"), "127.0.0.1:1");
    }

    #[test]
    fn the_rules_come_in_order() {
        let bound: SocketAddr = "127.0.10.25:18080".parse().unwrap();
        assert_eq!(advertise(bound, None).unwrap(), "127.0.10.25:18080");
        assert_eq!(advertise(bound, Some("")).unwrap(), "127.0.10.25:18080");
        assert_eq!(
            advertise(bound, Some("10.1.2.3:99")).unwrap(),
            "10.1.2.3:99"
        );
        assert_eq!(
            advertise(bound, Some("0.0.0.0:99")).unwrap(),
            "127.0.10.25:18080"
        );
        assert_eq!(advertise(bound, Some(":99")).unwrap(), "127.0.10.25:99");
        for bad in ["nohost", "10.1.2.3:0", "10.1.2.3:99999", ":0", ":x"] {
            let refused = AdvertiseError::Override(bad.to_owned());
            assert_eq!(advertise(bound, Some(bad)), Err(refused));
        }
    }
}
