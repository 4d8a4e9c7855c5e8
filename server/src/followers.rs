//! Finds replicas of a server that is not running yet, by listening on its port.
//!
//! A replica reconnects to its master once a second, and names its address in the handshake. It
//! may use TLS or not, whatever the settings of this server are. The same listener shows the
//! dashboard why a server does not start.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::buffers::MIB;
use codis_core::placement::is_host;
use codis_core::sickness::DISK_IS_FULL;
use codis_runtime::peer::NOT_OPEN;
use codis_runtime::tls::{self, Settings, Stream, Tls};
use codis_runtime::usage;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::ask::Starting;

/// Longer than the pause between two attempts of a replica.
const LISTEN: Duration = Duration::from_millis(1300);
/// Longer than the pause between two polls of the dashboard.
const ANNOUNCE: Duration = Duration::from_secs(4);
/// More than the handshake of a replica.
const HANDSHAKE_MAX: usize = 4096;

/// Returns the replicas that try to follow any of these local addresses.
///
/// # Errors
/// None of the addresses can be bound, or TLS with a peer has failed, so a replica may have been
/// missed.
pub(crate) async fn find(local: &[Addr], tls: &Settings) -> Result<BTreeSet<Addr>, String> {
    answer(local, tls, (NOT_OPEN.to_owned(), LISTEN)).await
}

/// If the disk of `dir` is full, answers the next polls with that reason.
pub(crate) async fn announce_full_disk(dir: &Path, server: &Starting<'_>) {
    if usage::disk(dir).is_none_or(|it| it.free() >= MIB) {
        return;
    }
    tracing::error!("the server may not start: {DISK_IS_FULL}");
    let text = (format!("{NOT_OPEN}: {DISK_IS_FULL}"), ANNOUNCE);
    if let Err(error) = answer(server.endpoint.local(), server.tls, text).await {
        tracing::warn!("the dashboard may not learn that: {error}");
    }
}

/// Answers every request with `text` for some time. Returns the replicas among the callers.
async fn answer(
    local: &[Addr],
    tls: &Settings,
    (text, time): (String, Duration),
) -> Result<BTreeSet<Addr>, String> {
    let tls = Tls::load(tls.clone(), true).map_err(|error| error.to_string());
    let (tls, deadline) = (Arc::new(tls), Instant::now() + time);
    let reply: Arc<str> = format!("-NOAUTH {text}\r\n").into();
    let (mut listening, mut failures) = (JoinSet::new(), Vec::new());
    for addr in local {
        match TcpListener::bind((addr.host(), addr.port())).await {
            Ok(listener) => {
                listening.spawn(listen(listener, tls.clone(), reply.clone(), deadline));
            }
            Err(error) => failures.push(format!("{addr}: {error}")),
        }
    }
    if listening.is_empty() {
        let failures = failures.join("; ");
        return Err(format!("cannot listen for replicas ({failures})"));
    }
    listening.join_all().await.into_iter().flatten().collect()
}

/// The certificate of the server, or why it has none.
type Certificate = Arc<Result<Tls, String>>;

async fn listen(
    listener: TcpListener,
    tls: Certificate,
    reply: Arc<str>,
    deadline: Instant,
) -> Vec<Result<Addr, String>> {
    let mut greeted = JoinSet::new();
    while let Ok(Ok((tcp, peer))) = timeout_at(deadline, listener.accept()).await {
        let (tls, reply, ip) = (tls.clone(), reply.clone(), peer.ip().to_canonical());
        greeted.spawn(timeout_at(deadline, async move {
            match accept(tcp, &tls).await? {
                Ok(stream) => {
                    let requests = greet(stream, &reply).await;
                    replica_addr(&requests, &ip.to_string()).map(Ok)
                }
                Err(why) => Some(Err(format!("{ip} connects, and may be a replica: {why}"))),
            }
        }));
    }
    let replicas = greeted.join_all().await.into_iter();
    replicas.filter_map(|replica| replica.ok()?).collect()
}

/// Performs the TLS handshake if the peer starts one. Returns `None` if the peer has left.
async fn accept(tcp: TcpStream, tls: &Certificate) -> Option<Result<Stream, String>> {
    if !tls::starts_handshake(&tcp).await.ok()? {
        return Some(Ok(Stream::Plain(tcp)));
    }
    let acceptor = match &**tls {
        Ok(tls) => tls.acceptor()?,
        Err(why) => return Some(Err(why.clone())),
    };
    Some(
        Stream::accept(&acceptor, tcp)
            .await
            .map_err(|error| error.to_string()),
    )
}

/// Returns the requests of a peer. Those of a replica end with its capabilities.
async fn greet(mut stream: Stream, reply: &str) -> String {
    let mut received = Vec::new();
    while received.len() < HANDSHAKE_MAX {
        let has_more = stream.read_buf(&mut received).await.is_ok_and(|it| it > 0);
        if !has_more || String::from_utf8_lossy(&received).contains("\r\ncapa\r\n") {
            break;
        }
        // A replica continues its handshake after this answer.
        if stream.write_all(reply.as_bytes()).await.is_err() || stream.flush().await.is_err() {
            break;
        }
    }
    String::from_utf8_lossy(&received).into_owned()
}

/// Returns the address of a replica that has connected from `source`. It may announce another one.
fn replica_addr(requests: &str, source: &str) -> Option<Addr> {
    let value = |option: &str| {
        let (_, rest) = requests.split_once(&format!("{option}\r\n"))?;
        let (_, rest) = rest.split_once("\r\n")?;
        Some(rest.split_once("\r\n")?.0)
    };
    let announced = value("ip-address").filter(|it| is_host(it) || it.parse::<IpAddr>().is_ok());
    let port = value("listening-port")?.parse().ok()?;
    Some(Addr::new(announced.unwrap_or(source), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_at_the_address_that_it_announces() {
        let port = "$14\r\nlistening-port\r\n$4\r\n6380\r\n";
        let at = |host: &str| {
            let requests = format!("{port}$10\r\nip-address\r\n$1\r\n{host}\r\n");
            replica_addr(&requests, "10.0.0.1").unwrap().to_string()
        };
        assert_eq!(at("db-2"), "db-2:6380");
        assert_eq!(at("::1"), "[::1]:6380");
        assert_eq!(at("a b"), "10.0.0.1:6380");
        assert_eq!(replica_addr(port, "a"), Some(Addr::new("a", 6380)));
        assert_eq!(replica_addr(port.trim_end(), "a"), None);
    }
}
