//! Accepts clients. Each worker has a listening socket of its own for each address.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::net::sockopt::set_tcp_nodelay;
use tokio::io::unix::AsyncFd;

use super::connection::{self, Alive};
use super::io::linger;
use super::registry::Clients;
use crate::data::net::packets;
use crate::data::net::socket::{self, Bound, Listener};
use crate::data::net::stream::Stream;
use crate::data::net::unsafe_io::watch;
use crate::data::reply;

/// Refused clients of one worker that are given the time to read why.
const LINGERING_MAX: usize = 1024;
/// The pause after a failed accept: out of file descriptors, most often.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accepts clients until the worker stops accepting. Those that wait in the kernel's queue then
/// are still taken, unless a successor listens on the same socket.
pub(crate) async fn accept(clients: Rc<Clients>, listener: Listener) {
    let settings = &clients.local.settings;
    let period = settings.session_keepalive_period.duration();
    let first_db = if listener.is_pinned {
        settings.proxy_pinned_database
    } else {
        0
    };
    let acceptor = match Acceptor::new(listener, period) {
        Ok(acceptor) => acceptor,
        Err(error) => return tracing::error!(%error, "cannot accept clients"),
    };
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
                greet(&clients, accepted, peer, first_db);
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
            greet(&clients, accepted, peer, first_db);
        }
    }
}

/// A listening socket that is watched.
struct Acceptor {
    listener: AsyncFd<OwnedFd>,
    has_packets: bool,
}

impl Acceptor {
    /// What is set on a listening socket holds for the clients that it accepts.
    fn new(listener: Listener, keepalive_period: Duration) -> io::Result<Self> {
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
        })
    }

    async fn accept(&self) -> io::Result<(OwnedFd, Option<SocketAddr>)> {
        loop {
            let mut ready = self.listener.readable().await?;
            match self.accept_now() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready.clear_ready(),
                accepted => return accepted,
            }
        }
    }

    /// A client that is in the queue now.
    fn accept_now(&self) -> io::Result<(OwnedFd, Option<SocketAddr>)> {
        let (accepted, peer) = socket::accept(self.listener.get_ref())?;
        if self.has_packets {
            Ok((packets::as_stream(accepted)?, None))
        } else {
            Ok((accepted, peer))
        }
    }
}

fn greet(clients: &Rc<Clients>, accepted: OwnedFd, peer: Option<SocketAddr>, first_db: u16) {
    clients.local.tick();
    let settings = &clients.local.settings;
    let counters = clients.local.counters();
    let alive = clients.local.shared.alive.fetch_add(1, Ordering::Relaxed) + 1;
    let alive_guard = Alive(clients.local.shared.clone());
    counters.sessions.add(1);
    let refusal = if !clients.local.shared.online.load(Ordering::Relaxed) {
        Some(reply::NOT_ONLINE)
    } else if alive > settings.proxy_max_clients {
        Some(reply::MAX_CLIENTS)
    } else {
        None
    };
    let stream = Stream::from(accepted);
    match refusal {
        Some(refusal) => {
            counters.fails.add(1);
            // It takes no place of those that could be served.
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

/// Says why, and stays for a moment so that the client can read it; unless too many do.
fn refuse(clients: &Rc<Clients>, stream: Stream, refusal: &'static [u8]) {
    if stream.write(refusal).is_err() || clients.lingering.get() >= LINGERING_MAX {
        return;
    }
    clients.lingering.set(clients.lingering.get() + 1);
    let clients = clients.clone();
    tokio::task::spawn_local(async move {
        linger(stream).await;
        clients.lingering.set(clients.lingering.get() - 1);
    });
}
