//! TLS to one server, through a port on loopback that the client library connects to.
//!
//! The library accepts no socket from its caller, and its own TLS would add a second cryptography
//! provider, written in C, and a second way to load certificates.
//!
//! A connection to the port acts with our client certificate, so the port serves only sockets of
//! our own user, who can read the key anyway.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_runtime::tls::HANDSHAKE_MAX;
use tokio::io::{copy, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::tls::Certificates;

const PORT_DEFAULT: u16 = 2181;
/// The kernel's table of IPv4 sockets.
const SOCKETS: &str = "/proc/self/net/tcp";
/// The table can omit a row if it changes while it is read.
const SOCKETS_READS: usize = 3;
/// The delay after `accept` has failed, usually for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// A port that leads to a server. Open connections outlive it, so that a session can end properly.
#[derive(Debug)]
pub(crate) struct Tunnel {
    addr: SocketAddr,
    server: Arc<Server>,
    accepting: JoinHandle<()>,
}

#[derive(Debug)]
struct Server {
    host: String,
    port: u16,
    certificates: Certificates,
    /// Why the latest connection failed.
    failure: Mutex<Option<String>>,
}

impl Tunnel {
    /// Opens a port for `server`, which is `host` or `host:port`.
    pub(super) async fn open(server: &str, certificates: Certificates) -> io::Result<Self> {
        let with_port = server.rsplit_once(':');
        let with_port = with_port.and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = with_port.unwrap_or((server, PORT_DEFAULT));
        let server = Arc::new(Server {
            host: host.to_owned(),
            port,
            certificates,
            failure: Mutex::default(),
        });
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let addr = listener.local_addr()?;
        Ok(Self {
            addr,
            accepting: tokio::spawn(accept(listener, addr, Arc::clone(&server))),
            server,
        })
    }

    /// Returns the address for the client library.
    pub(super) const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the server and the reason, if the latest connection failed.
    pub(super) fn failure(&self) -> Option<String> {
        let Server { host, port, .. } = &*self.server;
        let failure = self.server.failure().clone()?;
        Some(format!("{host}:{port}: {failure}"))
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, addr: SocketAddr, server: Arc<Server>) {
    loop {
        let Ok((mut client, peer)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        let checked = spawn_blocking(move || is_own(addr, peer)).await;
        match checked.unwrap_or_else(|error| Err(error.into())) {
            Ok(true) => {
                let server = Arc::clone(&server);
                tokio::spawn(async move {
                    // Recorded before `client` is closed, which makes the library report an error.
                    if let Err(error) = server.forward(&mut client).await {
                        *server.failure() = Some(server.certificates.explain(&error));
                    }
                });
            }
            Ok(false) => tracing::debug!(%peer, "closed a foreign connection to a tunnel"),
            Err(error) => {
                *server.failure() = Some(format!("TLS needs to read {SOCKETS}: {error}"));
            }
        }
    }
}

impl Server {
    fn failure(&self) -> MutexGuard<'_, Option<String>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards both directions until either side closes.
    async fn forward(&self, client: &mut TcpStream) -> io::Result<()> {
        let connect = async {
            let tcp = TcpStream::connect((self.host.trim_matches(['[', ']']), self.port)).await?;
            tcp.set_nodelay(true)?;
            self.certificates.handshake(&self.host, tcp, &[]).await
        };
        let (mut from_server, mut to_server) = split(timeout(HANDSHAKE_MAX, connect).await??);
        *self.failure() = None;
        client.set_nodelay(true)?;
        let (mut from_client, mut to_client) = client.split();
        tokio::select! {
            copied = copy(&mut from_server, &mut to_client) => copied.map(drop),
            copied = copy(&mut from_client, &mut to_server) => copied.map(drop),
        }
    }
}

/// Returns true if the socket at `peer` belongs to the user who listens at `listener`.
fn is_own(listener: SocketAddr, peer: SocketAddr) -> io::Result<bool> {
    for _ in 0..SOCKETS_READS {
        let rows = BufReader::new(File::open(SOCKETS)?).lines();
        if let Some(is_same) = have_same_user(rows.map_while(Result::ok), listener, peer) {
            return Ok(is_same);
        }
    }
    Ok(false)
}

/// Compares the users of two sockets in the rows of [`SOCKETS`]. Returns `None` if one is missing.
fn have_same_user(
    rows: impl Iterator<Item = String>,
    listener: SocketAddr,
    peer: SocketAddr,
) -> Option<bool> {
    const LISTENING: &str = "0A";
    // A socket that its process has closed is listed as root's, but in another state.
    const ESTABLISHED: &str = "01";
    let (listener, peer) = (hexadecimal(listener)?, hexadecimal(peer)?);
    let (mut ours, mut theirs) = (None, None);
    for row in rows {
        match row.split_ascii_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, LISTENING, _, _, _, user, ..] if local == listener => {
                ours = Some(user.to_owned());
            }
            [_, local, remote, ESTABLISHED, _, _, _, user, ..]
                if local == peer && remote == listener =>
            {
                theirs = Some(user.to_owned());
            }
            _ => {}
        }
        if ours.is_some() && theirs.is_some() {
            return Some(ours == theirs);
        }
    }
    None
}

fn hexadecimal(addr: SocketAddr) -> Option<String> {
    let SocketAddr::V4(addr) = addr else {
        return None;
    };
    let ip = u32::from_ne_bytes(addr.ip().octets());
    Some(format!("{ip:08X}:{:04X}", addr.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(port: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, port).into()
    }

    fn row(local: u16, remote: u16, state: &str, user: u32) -> String {
        let [local, remote] = [local, remote].map(|port| hexadecimal(addr(port)).unwrap());
        format!("  7: {local} {remote} {state} 00000000:00000000 00:00000000 00000000 {user:5} 0 9")
    }

    #[test]
    fn only_an_open_socket_of_the_same_user_is_served() {
        let verdict = |client: String| {
            // The accepted end of the connection is always ours.
            let rows = [row(1, 0, "0A", 0), row(1, 2, "01", 0), client];
            have_same_user(rows.into_iter(), addr(1), addr(2))
        };
        assert_eq!(verdict(row(2, 1, "01", 0)), Some(true));
        assert_eq!(verdict(row(2, 1, "01", 1000)), Some(false));
        assert_eq!(verdict(row(2, 1, "05", 0)), None, "closed");
        assert_eq!(verdict(row(2, 3, "01", 0)), None, "another connection");
        assert_eq!(verdict("sl local_address".to_owned()), None);
    }

    #[test]
    fn the_kernel_lists_a_socket_of_this_process() {
        let listener = std::net::TcpListener::bind(addr(0)).unwrap();
        let listening = listener.local_addr().unwrap();
        let client = std::net::TcpStream::connect(listening).unwrap();
        assert!(is_own(listening, client.local_addr().unwrap()).unwrap());
        assert!(!is_own(listening, addr(1)).unwrap());
    }
}
