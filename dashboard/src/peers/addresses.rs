//! Resolves the address of a server for the sentinels and for its replicas.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use codis_core::addr::Addr;

/// How long a name may take to resolve.
const RESOLVE_MAX: Duration = Duration::from_secs(1);

/// The address of a server for a sentinel, which takes numbers only.
pub(crate) async fn resolve_ip(addr: &Addr) -> io::Result<String> {
    if addr.host().parse::<IpAddr>().is_ok() {
        return Ok(addr.host().to_owned());
    }
    let lookup = codis_runtime::resolver::resolve(addr.host());
    let found = tokio::time::timeout(RESOLVE_MAX, lookup).await;
    let found =
        found.map_err(|_| io::Error::other(format!("resolve {addr}: no answer in time")))??;
    let ip = codis_runtime::resolver::answering(addr, &found).await;
    let ip = ip.ok_or_else(|| io::Error::other(format!("resolve {addr}: no address")))?;
    Ok(ip.to_string())
}

/// Returns true if the host of `addr` is a name with several addresses.
pub(crate) async fn has_several_ips(addr: &Addr) -> bool {
    let found = tokio::time::timeout(RESOLVE_MAX, codis_runtime::resolver::resolve(addr.host()));
    matches!(found.await, Ok(Ok(ips)) if ips.len() > 1)
}

/// The address of a server for the sentinels, which is the same for all: they agree about an
/// address.
///
/// A name of the dashboard's own host may stand for a loopback address there, as Debian writes it
/// into /etc/hosts, which means nothing on other hosts: they get the one by which they see this
/// host.
pub(crate) async fn address_for(server: &Addr, sentinels: &[String]) -> io::Result<String> {
    let ip = resolve_ip(server).await?;
    let is_name = server.host().parse::<IpAddr>().is_err();
    if !is_name || !ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
        return Ok(ip);
    }
    let mut own = None;
    for sentinel in sentinels
        .iter()
        .filter_map(|addr| addr.parse::<Addr>().ok())
    {
        let Ok(Ok(peer)) = resolve_ip(&sentinel).await.map(|ip| ip.parse::<IpAddr>()) else {
            continue;
        };
        match seen_by(peer, sentinel.port()) {
            // One that is on this host sees it by any of its addresses.
            Ok(seen) if seen != peer && !seen.is_loopback() => return Ok(seen.to_string()),
            Ok(seen) if !seen.is_loopback() && own.is_none() => own = Some(seen.to_string()),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(own.unwrap_or(ip))
}

/// Returns true if an address means another host to each sentinel.
pub(crate) async fn is_loopback(addr: &Addr) -> bool {
    let ip = resolve_ip(addr)
        .await
        .ok()
        .and_then(|it| it.parse::<IpAddr>().ok());
    ip.is_some_and(|it| it.is_loopback())
}

/// By which address a peer sees this host. Nothing is sent for that.
fn seen_by(peer: IpAddr, port: u16) -> io::Result<IpAddr> {
    let any: IpAddr = match peer {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect((peer, port))?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_loopback_address_is_given_to_those_who_share_it() {
        let server = "localhost:6379".parse().unwrap();
        let here = ["127.0.0.1:26379".to_owned()];
        let told = address_for(&server, &here).await.unwrap();
        assert!(told.parse::<IpAddr>().unwrap().is_loopback(), "{told}");
        let number = "127.0.1.1:6379".parse().unwrap();
        assert_eq!(address_for(&number, &here).await.unwrap(), "127.0.1.1");
    }
}
