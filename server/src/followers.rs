//! Finds replicas of a server that is not running yet, by listening on its port.
//!
//! A replica reconnects to its master once a second, and names its own port in the handshake.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::addr::Addr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Longer than the pause between two attempts of a replica.
const LISTEN: Duration = Duration::from_millis(1300);
/// More than the handshake of a replica.
const HANDSHAKE_MAX: usize = 4096;
/// A replica continues its handshake after this answer to `PING`; other clients see an error.
const NOT_OPEN: &[u8] = b"-NOAUTH this server is not open yet\r\n";

/// Returns the replicas that try to follow any of these local addresses.
///
/// # Errors
/// None of the addresses can be bound, so no replica could have been seen.
pub(crate) async fn find(local: &[Addr]) -> Result<BTreeSet<Addr>, String> {
    let deadline = Instant::now() + LISTEN;
    let (mut listening, mut failures) = (JoinSet::new(), Vec::new());
    for addr in local {
        match TcpListener::bind((addr.host(), addr.port())).await {
            Ok(listener) => drop(listening.spawn(listen(listener, deadline))),
            Err(error) => failures.push(format!("{addr}: {error}")),
        }
    }
    if listening.is_empty() {
        let failures = failures.join("; ");
        return Err(format!("cannot listen for replicas ({failures})"));
    }
    Ok(listening.join_all().await.into_iter().flatten().collect())
}

async fn listen(listener: TcpListener, deadline: Instant) -> Vec<Addr> {
    let mut greeted = JoinSet::new();
    while let Ok(Ok((stream, _))) = timeout_at(deadline, listener.accept()).await {
        greeted.spawn(timeout_at(deadline, greet(stream)));
    }
    let replicas = greeted.join_all().await.into_iter();
    replicas.filter_map(|replica| replica.ok()?).collect()
}

/// Returns the address of the peer if it is a replica.
async fn greet(mut stream: TcpStream) -> Option<Addr> {
    let mut heard = Vec::new();
    while heard.len() < HANDSHAKE_MAX {
        if stream.read_buf(&mut heard).await.ok()? == 0 {
            break;
        }
        if let Some(port) = listening_port(&String::from_utf8_lossy(&heard)) {
            let ip = stream.peer_addr().ok()?.ip().to_canonical();
            return Some(Addr::new(ip.to_string().as_str(), port));
        }
        stream.write_all(NOT_OPEN).await.ok()?;
    }
    None
}

/// Returns the value of `REPLCONF listening-port`, once it has arrived whole.
fn listening_port(requests: &str) -> Option<u16> {
    let (_, rest) = requests.split_once("listening-port\r\n")?;
    let (_, rest) = rest.split_once("\r\n")?;
    rest.split_once("\r\n")?.0.parse().ok()
}
