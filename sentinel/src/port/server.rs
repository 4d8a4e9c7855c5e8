//! Accepts client connections.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::time::timeout;

use super::clients::Ends;
use super::listen::Listener;
use super::{Shared, Stats, session};
use crate::links::tls_log::TlsLog;
use crate::log::{Level, Log};
use crate::pubsub::SessionId;
use codis_runtime::tls::{self, HANDSHAKE_MAX, Mode, Stream, Tls};

/// The delay after a failed accept, for example when descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const DENIED: &[u8] = b"-DENIED Running in protected mode: there is no password and no bind \
address, so only connections from the loopback interface are accepted. Set a password, a bind \
address, or `protected-mode no`.\r\n";

const TOO_MANY: &[u8] = b"-ERR max number of clients reached\r\n";

/// The state that all listeners share.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Hall {
    /// The state shared by all sessions.
    pub shared: Arc<Shared>,
    /// The TLS configuration for incoming connections.
    pub tls: Arc<Tls>,
    /// The log for failed handshakes.
    pub tls_log: TlsLog,
    pub log: Log,
}

/// Spawns the task that accepts clients on a listener.
///
/// # Errors
///
/// Fails if the socket cannot be registered with the runtime.
pub(crate) fn start(listener: Listener, hall: Hall) -> io::Result<()> {
    match listener {
        Listener::Tcp(listener) => {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(serve(listener, hall, Mode::Off));
        }
        Listener::Tls(listener) => {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(serve(listener, hall, Mode::On));
        }
        Listener::Both(listener) => {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(serve(listener, hall, Mode::Mixed));
        }
        Listener::Unix(listener, path) => {
            let listener = UnixListener::from_std(listener)?;
            tokio::spawn(serve_unix(listener, path, hall));
        }
    }
    Ok(())
}

async fn serve(listener: TcpListener, hall: Hall, mode: Mode) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => hall.admit(stream, peer, mode),
            Err(error) => hall.not_accepted(&error).await,
        }
    }
}

async fn serve_unix(listener: UnixListener, path: std::path::PathBuf, hall: Hall) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => hall.admit_local(stream, &path),
            Err(error) => hall.not_accepted(&error).await,
        }
    }
}

impl Hall {
    async fn not_accepted(&self, error: &io::Error) {
        let text = format!("Accepting a client connection failed: {error}");
        self.log.write(Level::Verbose, &text);
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }

    fn admit(&self, stream: TcpStream, peer: SocketAddr, mode: Mode) {
        let (shared, with_tls) = (&self.shared, mode == Mode::On);
        if shared.is_protected() && !peer.ip().to_canonical().is_loopback() {
            refuse(stream, DENIED, with_tls);
            return;
        }
        let Ok(local) = stream.local_addr() else {
            return;
        };
        let Some(id) = self.register(Ends::tcp(peer, local)) else {
            refuse(stream, TOO_MANY, with_tls);
            return;
        };
        prepare(&stream, shared.tcp_keepalive_secs);
        if mode != Mode::Off {
            tokio::spawn(self.clone().greet(stream, id, peer, mode));
        } else {
            tokio::spawn(session::run(stream, id, Arc::clone(shared)));
        }
    }

    fn admit_local(&self, stream: UnixStream, path: &Path) {
        let Some(id) = self.register(Ends::unix(path)) else {
            refuse(stream, TOO_MANY, false);
            return;
        };
        tokio::spawn(session::run(stream, id, Arc::clone(&self.shared)));
    }

    /// Allocates a session id, unless the client limit is reached.
    fn register(&self, ends: Ends) -> Option<SessionId> {
        let shared = &self.shared;
        let admitted = shared.clients().add(ends, shared.clients_max);
        let counter = match admitted {
            Some(_) => &shared.stats.connections,
            None => &shared.stats.rejected,
        };
        Stats::add(counter, 1);
        admitted
    }

    /// Performs the handshake, outside the accepting task, and serves the client.
    async fn greet(self, tcp: TcpStream, id: SessionId, peer: SocketAddr, mode: Mode) {
        let error = match self.handshake(tcp, mode).await {
            Ok(stream) => return session::run(stream, id, Arc::clone(&self.shared)).await,
            Err(error) => error,
        };
        self.tls_log.note(&format!("client {}", peer.ip()), &error);
        self.shared.clients().remove(id);
        let text = format!("Error accepting a client connection: {error} (addr={peer})");
        self.log.write(Level::Verbose, &text);
    }

    async fn handshake(&self, tcp: TcpStream, mode: Mode) -> io::Result<Stream> {
        // A plaintext client may stay silent indefinitely, so silence is treated as plaintext.
        if mode == Mode::Mixed {
            let starts = timeout(HANDSHAKE_MAX, tls::starts_handshake(&tcp)).await;
            if !starts.unwrap_or(Ok(false))? {
                return Ok(Stream::Plain(tcp));
            }
        }
        let acceptor = self.tls.acceptor().ok_or(io::ErrorKind::Unsupported)?;
        Stream::accept(&acceptor, tcp).await
    }
}

/// Sets the options of a client socket. Errors are ignored, because the options are not essential.
fn prepare(stream: &TcpStream, keepalive_secs: u64) {
    let _ = stream.set_nodelay(true);
    if keepalive_secs > 0 {
        let interval = Duration::from_secs(keepalive_secs);
        let probe = (interval / 3).max(Duration::from_secs(1));
        let keepalive = TcpKeepalive::new()
            .with_time(interval)
            .with_interval(probe)
            .with_retries(3);
        let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
    }
}

/// Sends the reason for a refusal, without waiting for a client that does not read. Nothing is sent
/// to a TLS client, which could not parse it.
fn refuse<S>(mut stream: S, text: &'static [u8], with_tls: bool)
where
    S: AsyncWrite + Unpin + Send + 'static,
{
    if !with_tls {
        tokio::spawn(async move {
            let _ = timeout(ACCEPT_PAUSE, stream.write_all(text)).await;
        });
    }
}
