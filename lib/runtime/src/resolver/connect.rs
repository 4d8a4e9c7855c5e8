//! Connects to a name with several addresses, of which a process may listen on only some.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::addr::Addr;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::resolve;

/// How long an address may be silent before the next one is dialed too.
const STAGGER: Duration = Duration::from_millis(150);
/// How long [`answering`] looks for an address that answers.
const SEARCH_MAX: Duration = Duration::from_millis(500);
/// The most processes whose address is remembered.
const ANSWERED_MAX: usize = 8192;

/// The IP address at which each process with several has last accepted a connection.
static ANSWERED: Mutex<BTreeMap<Addr, IpAddr>> = Mutex::new(BTreeMap::new());

fn answered() -> MutexGuard<'static, BTreeMap<Addr, IpAddr>> {
    ANSWERED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Opens a connection to `host:port`, at the address that has last answered if it still does.
///
/// # Errors
/// The name does not resolve, or none of its addresses accepts the connection.
pub async fn connect(addr: &str) -> io::Result<TcpStream> {
    let invalid = |error| io::Error::new(ErrorKind::InvalidInput, format!("{error}"));
    connect_to(&addr.parse().map_err(invalid)?).await
}

pub(crate) async fn connect_to(addr: &Addr) -> io::Result<TcpStream> {
    // An IP address cannot carry the zone of a link-local one.
    if addr.host().contains('%') {
        return TcpStream::connect((addr.host(), addr.port())).await;
    }
    match &resolve(addr.host()).await?[..] {
        [ip] => TcpStream::connect((*ip, addr.port())).await,
        ips => Box::pin(race(addr, ips)).await,
    }
}

/// Returns the IP address that another process should use for `addr`: the one that has last
/// answered, or else the preferred one. `ips` are the addresses of its host.
pub async fn answering(addr: &Addr, ips: &[IpAddr]) -> Option<IpAddr> {
    let mut usable = ips.to_vec();
    // A loopback address may answer here, but not on other hosts.
    if !ips.iter().all(IpAddr::is_loopback) {
        usable.retain(|it| !it.is_loopback());
    }
    if usable.len() > 1 && known(addr, &usable).is_none() {
        drop(timeout(SEARCH_MAX, race(addr, &usable)).await);
    }
    known(addr, &usable).or(usable.first().copied())
}

fn known(addr: &Addr, ips: &[IpAddr]) -> Option<IpAddr> {
    answered().get(addr).copied().filter(|it| ips.contains(it))
}

/// Dials the addresses one after the other, without waiting long for a silent one.
async fn race(addr: &Addr, ips: &[IpAddr]) -> io::Result<TcpStream> {
    let known = known(addr, ips);
    let others = ips.iter().copied().filter(|it| Some(*it) != known);
    let mut left = Vec::from_iter(known.into_iter().chain(others)).into_iter();
    let dial = async |ip: IpAddr| (ip, TcpStream::connect((ip, addr.port())).await);
    let (mut attempts, mut errors) = (FuturesUnordered::new(), Vec::new());
    loop {
        attempts.extend(left.next().map(dial));
        // A silent address must not hide that the process at the known one has died.
        let has_known_failed = errors.iter().any(|(ip, _)| Some(*ip) == known);
        let ended = tokio::select! {
            ended = attempts.next() => ended,
            () = sleep(STAGGER), if left.len() > 0 || has_known_failed => match left.len() {
                0 => None,
                _ => continue,
            },
        };
        match ended {
            Some((ip, Ok(stream))) => {
                remember(addr, ip);
                return Ok(stream);
            }
            Some((ip, Err(error))) => errors.push((ip, error)),
            None => return Err(most_relevant(errors, known)),
        }
    }
}

fn remember(addr: &Addr, ip: IpAddr) {
    let mut answered = answered();
    if answered.len() >= ANSWERED_MAX {
        answered.clear();
    }
    answered.insert(addr.clone(), ip);
}

/// Chooses the error to report. Callers take a refusal as proof that the process is gone, so it
/// counts only at the known address, or if all addresses that this host can use refuse.
fn most_relevant(errors: Vec<(IpAddr, io::Error)>, known: Option<IpAddr>) -> io::Error {
    let rank = |(ip, error): &(IpAddr, io::Error)| match error.kind() {
        _ if Some(*ip) == known => 0,
        ErrorKind::ConnectionRefused => 2,
        ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable if ip.is_ipv6() => 3,
        _ => 1,
    };
    let error = errors.into_iter().min_by_key(rank);
    error.map_or_else(|| ErrorKind::AddrNotAvailable.into(), |it| it.1)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn the_address_that_answers_is_kept_until_it_stops() {
        let ips = [ip("127.0.0.2"), ip("127.0.0.3")];
        let second = TcpListener::bind((ips[1], 0)).await.unwrap();
        let addr = Addr::new("db", second.local_addr().unwrap().port());
        assert_eq!(answering(&addr, &ips).await, Some(ips[1]));
        let first = TcpListener::bind((ips[0], addr.port())).await.unwrap();
        let peer = async || {
            race(&addr, &ips)
                .await
                .map(|it| it.peer_addr().unwrap().ip())
        };
        assert_eq!(peer().await.unwrap(), ips[1]);
        drop(second);
        assert_eq!(peer().await.unwrap(), ips[0]);
        drop(first);
        assert_eq!(
            peer().await.unwrap_err().kind(),
            ErrorKind::ConnectionRefused
        );
        assert_eq!(answering(&addr, &ips).await, Some(ips[0]));
    }

    #[test]
    fn a_refusal_at_another_address_is_no_proof() {
        use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
        let (v4, v6) = (ip("10.0.0.1"), ip("fd00::1"));
        let kind = |of_v4: ErrorKind, of_v6: ErrorKind, known| {
            most_relevant(vec![(v6, of_v6.into()), (v4, of_v4.into())], known).kind()
        };
        assert_eq!(
            kind(HostUnreachable, ConnectionRefused, None),
            HostUnreachable
        );
        assert_eq!(
            kind(ConnectionRefused, NetworkUnreachable, None),
            ConnectionRefused
        );
        assert_eq!(
            kind(ConnectionRefused, HostUnreachable, Some(v4)),
            ConnectionRefused
        );
    }
}
