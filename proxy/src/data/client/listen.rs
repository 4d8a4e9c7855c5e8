//! Accepts clients. Each worker has a listening socket of its own for each address.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use codis_runtime::usage;
use rustix::net::sockopt::set_tcp_nodelay;
use tokio::io::unix::AsyncFd;

use super::connection::{self, Alive};
use super::handshake::{self, Outcome};
use super::io::linger;
use super::registry::Clients;
use crate::data::net::packets;
use crate::data::net::socket::{self, Bound, Listener, Purpose};
use crate::data::net::stream::Stream;
use crate::data::net::unsafe_io::watch;
use crate::data::reply;
use crate::data::shared::Shared;
use crate::data::shared::tls_port::TlsPort;
use crate::data::stats::tls::Reason;

/// The maximum number of refused clients per worker that get time to read the error.
const LINGERING_MAX: usize = 1024;
/// The most open files that clients cannot take.
const FILES_RESERVED_MAX: u64 = 1024;
/// The delay after `accept` has failed, usually for lack of file descriptors.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What happens to the clients of a listening socket.
enum Admission {
    Plain,
    Tls(Arc<TlsPort>),
    /// `proxy_tls_only` refuses them with this reply.
    TlsOnly(Bytes),
    Unused(&'static [u8]),
}

/// Accepts clients until the worker stops accepting. Those that wait in the kernel's queue then
/// are still taken, unless a successor listens on the same socket.
pub(crate) async fn accept(clients: Rc<Clients>, listener: Listener) {
    let settings = &clients.local.settings;
    let period = settings.session_keepalive_period.duration();
    let purpose = listener.purpose;
    let first_db = if purpose == Purpose::Pinned {
        settings.proxy_pinned_database
    } else {
        0
    };
    let acceptor = match Acceptor::new(listener, period) {
        Ok(acceptor) => acceptor,
        Err(error) => return tracing::error!(%error, "cannot accept clients"),
    };
    let admission = Admission::new(&clients.local.shared, purpose, acceptor.is_tcp);
    let mut closing = clients.closing.subscribe();
    let mut accepting = clients.local.shared.accepting.subscribe();
    let mut failing = false;
    tokio::select! {
        _ = closing.wait_for(|closing| *closing) => return,
        _ = accepting.wait_for(|accepting| *accepting) => {}
    }
    loop {
        let accepted = tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => break,
            accepted = acceptor.accept() => accepted,
        };
        match accepted {
            Ok((accepted, peer)) => {
                failing = false;
                admission.admit(&clients, accepted, peer, first_db).await;
            }
            Err(error) => {
                if !std::mem::replace(&mut failing, true) {
                    tracing::warn!(%error, "cannot accept connections, retrying");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    if !clients.local.shared.handed_over.load(Ordering::Relaxed) {
        while let Ok((accepted, peer)) = acceptor.accept_now() {
            admission.admit(&clients, accepted, peer, first_db).await;
        }
    }
}

impl Admission {
    fn new(shared: &Shared, purpose: Purpose, is_tcp: bool) -> Self {
        let port = shared.tls_port.as_ref();
        let required = port.filter(|_| is_tcp && shared.settings.proxy_tls.only);
        match (purpose, port, required) {
            (Purpose::Tls, Some(port), _) | (Purpose::Pinned, _, Some(port)) => {
                Self::Tls(port.clone())
            }
            (Purpose::Main, _, Some(port)) => Self::TlsOnly(reply::tls_only(port.number)),
            (Purpose::Main | Purpose::Pinned, _, None) => Self::Plain,
            (Purpose::Tls, None, _) => Self::Unused(reply::TLS_OFF),
            (Purpose::Sentinel, ..) => Self::Unused(reply::SENTINEL_OFF),
            (Purpose::Unused(refusal), ..) => Self::Unused(refusal),
        }
    }

    /// Waits only while too many handshakes are in progress, which leaves further clients in the
    /// kernel's queue.
    async fn admit(
        &self,
        clients: &Rc<Clients>,
        accepted: OwnedFd,
        peer: Option<SocketAddr>,
        first_db: u16,
    ) {
        let counters = &clients.local.counters().tls;
        if is_reserved(&accepted) {
            clients.local.counters().fails.add(1);
            note_rejected(clients);
            if !matches!(self, Self::Tls(_)) {
                let _ = Stream::from(accepted).write(reply::NO_FILES);
            }
            return;
        }
        match self {
            Self::Plain => greet(clients, accepted.into(), peer, first_db),
            Self::Tls(port) => {
                let permit = port.permits.clone().acquire_owned().await;
                counters.in_progress.add(1);
                let (clients, port) = (clients.clone(), port.clone());
                tokio::task::spawn_local(async move {
                    if let Some(stream) = secure(&clients, &port, accepted, peer).await {
                        greet(&clients, stream, peer, first_db);
                    }
                    clients.local.counters().tls.in_progress.sub(1);
                    drop(permit);
                });
            }
            Self::TlsOnly(refusal) => {
                counters.refused.add(1);
                refuse(clients, accepted.into(), refusal);
            }
            Self::Unused(refusal) => refuse(clients, accepted.into(), refusal),
        }
    }
}

/// Runs the handshake of a client on another thread, and reports a failure.
async fn secure(
    clients: &Rc<Clients>,
    port: &Arc<TlsPort>,
    accepted: OwnedFd,
    peer: Option<SocketAddr>,
) -> Option<Stream> {
    let (shared, copy) = (clients.local.shared.clone(), port.clone());
    let running = async move { copy.count(handshake::run(&shared, &copy, accepted)).await };
    let outcome = port.threads.spawn(running).await;
    let counters = &clients.local.counters().tls;
    match outcome.unwrap_or_else(|error| Err(error.into())) {
        Ok(Outcome::Established(stream)) => {
            counters.completed.add(1);
            return Some(stream);
        }
        Ok(Outcome::Failed(stream, failure)) => {
            counters.failed[failure.reason as usize].add(1);
            if port.logged[failure.reason as usize].is_due() {
                let client = peer.map(tracing::field::display);
                tracing::warn!(client, cause = failure.cause, "TLS handshake failed");
            }
            match failure.reason {
                Reason::Plaintext => refuse(clients, stream, reply::TLS_EXPECTED),
                Reason::Certificate | Reason::Protocol => close_later(clients, stream),
                Reason::Closed | Reason::Evicted | Reason::Timeout => {}
            }
        }
        Ok(Outcome::Probed) => {}
        Err(error) => tracing::warn!(%error, "cannot start a session"),
    }
    None
}

/// A listening socket that is watched.
pub(crate) struct Acceptor {
    listener: AsyncFd<OwnedFd>,
    has_packets: bool,
    is_tcp: bool,
}

impl Acceptor {
    /// Accepted sockets inherit the options of the listening socket.
    pub(crate) fn new(listener: Listener, keepalive_period: Duration) -> io::Result<Self> {
        let has_packets = listener.has_packets()?;
        let is_tcp = matches!(listener.bound()?, Bound::Tcp(_));
        let listener = OwnedFd::from(listener);
        if is_tcp {
            set_tcp_nodelay(&listener, true)?;
            socket::keepalive(&listener, keepalive_period)?;
        }
        Ok(Self {
            listener: watch(listener)?,
            has_packets,
            is_tcp,
        })
    }

    pub(crate) async fn accept(&self) -> io::Result<(OwnedFd, Option<SocketAddr>)> {
        loop {
            let mut ready = self.listener.readable().await?;
            match self.accept_now() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready.clear_ready(),
                accepted => return accepted,
            }
        }
    }

    /// Accepts a client that is already in the queue, without waiting.
    fn accept_now(&self) -> io::Result<(OwnedFd, Option<SocketAddr>)> {
        let (accepted, peer) = socket::accept(self.listener.get_ref())?;
        if self.has_packets {
            Ok((packets::as_stream(accepted)?, None))
        } else {
            Ok((accepted, peer))
        }
    }
}

/// Returns how many of its open files a proxy may have before it refuses clients. The others are
/// for its connections to servers and sentinels, and for its admin port.
pub(crate) fn files_for_clients(limit: u64) -> u64 {
    limit - (limit / 4).min(FILES_RESERVED_MAX)
}

/// Returns true if a new client has taken one of the descriptors that are not for clients.
pub(crate) fn is_reserved(accepted: &OwnedFd) -> bool {
    // A new descriptor has the lowest free number, so all below it are in use.
    u64::from(accepted.as_raw_fd().unsigned_abs()) >= files_for_clients(usage::files_max())
}

fn note_rejected(clients: &Clients) {
    let rejected = &clients.local.shared.own_counts.rejected;
    rejected.fetch_add(1, Ordering::Relaxed);
}

fn greet(clients: &Rc<Clients>, stream: Stream, peer: Option<SocketAddr>, first_db: u16) {
    clients.local.tick();
    let settings = &clients.local.settings;
    let counters = clients.local.counters();
    let alive = clients.local.shared.alive.fetch_add(1, Ordering::Relaxed) + 1;
    let alive_guard = Alive(clients.local.shared.clone());
    let departed = clients.local.shared.departed.load(Ordering::Relaxed);
    counters.sessions.add(1);
    let refusal = if !clients.local.shared.online.load(Ordering::Relaxed) {
        Some(reply::NOT_ONLINE)
    } else if alive.saturating_sub(departed) > settings.proxy_max_clients {
        note_rejected(clients);
        Some(reply::MAX_CLIENTS)
    } else {
        None
    };
    match refusal {
        Some(refusal) => {
            counters.fails.add(1);
            // A refused client does not count towards the limit.
            drop(alive_guard);
            refuse(clients, stream, refusal);
        }
        None => {
            if let Err(error) = connection::start(clients, stream, peer, first_db, alive_guard) {
                tracing::warn!(%error, "cannot start a session");
            }
        }
    }
}

fn refuse(clients: &Rc<Clients>, stream: Stream, refusal: &[u8]) {
    if stream.write(refusal).is_ok() {
        close_later(clients, stream);
    }
}

/// Leaves a refused client time to read why, unless too many are waiting for that.
fn close_later(clients: &Rc<Clients>, stream: Stream) {
    if clients.lingering.get() >= LINGERING_MAX {
        return;
    }
    clients.lingering.set(clients.lingering.get() + 1);
    let clients = clients.clone();
    tokio::task::spawn_local(async move {
        linger(stream).await;
        clients.lingering.set(clients.lingering.get() - 1);
    });
}
