//! Hundreds of simulated servers in one process, for quorums that watch more masters than a machine
//! has room for real ones.
//!
//! Each has an address of its own and implements what a sentinel needs: PING, INFO, PUBLISH
//! and SUBSCRIBE of the hello channel, and the transaction that changes its role. Servers come in
//! pairs: a master and its replica.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::Context as _;
use codis_core::addr::Addr;
use codis_peers::fake::Fake;

mod connection;

const PORT: u16 = 6379;

/// The pairs, served until this is dropped.
#[derive(Debug)]
pub(crate) struct Fleet {
    servers: Arc<[Server]>,
    /// The listener of each server.
    fakes: Vec<Fake>,
}

/// One simulated server.
#[derive(Debug)]
struct Server {
    /// Where it listens.
    addr: Addr,
    /// The other one of its pair.
    partner: usize,
    run_id: String,
    is_alive: AtomicBool,
    state: Mutex<State>,
}

/// The role of a server.
#[derive(Debug)]
struct State {
    /// Its master, if it is a replica.
    master: Option<Addr>,
    /// When it was promoted.
    promoted: Option<Instant>,
}

impl Server {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fleet {
    /// Starts `pairs` masters at `<net>.0.1`, `<net>.0.2`, ..., 200 a block, each with its replica
    /// at the same place of `<net>.128.*`. `net` is the first two bytes.
    ///
    /// # Errors
    /// An address cannot be listened on.
    pub(crate) fn start(net: (u8, u8), pairs: usize) -> anyhow::Result<Self> {
        anyhow::ensure!(pairs <= 200 * 100, "more pairs than addresses: {pairs}");
        let place = |block: usize, number: usize| {
            let third = block + number / 200;
            Ipv4Addr::new(net.0, net.1, third as u8, (number % 200) as u8 + 1)
        };
        let addr = |ip: Ipv4Addr| Addr::new(ip.to_string(), PORT);
        let mut servers = Vec::with_capacity(2 * pairs);
        for number in 0..pairs {
            let partner = pairs + number;
            servers.push(server(addr(place(0, number)), partner, None));
        }
        for number in 0..pairs {
            let master = addr(place(0, number));
            servers.push(server(addr(place(128, number)), number, Some(master)));
        }
        let servers: Arc<[Server]> = servers.into();
        let listen = |(index, server): (usize, &Server)| {
            let mut script = connection::Script::new(Arc::clone(&servers), index);
            let addr = server.addr.to_string();
            Fake::start_at(&addr, move |words, client| script.execute(words, client))
                .with_context(|| format!("listen on {addr}"))
        };
        let fakes = servers.iter().enumerate().map(listen);
        let fakes = fakes.collect::<anyhow::Result<_>>()?;
        Ok(Self { servers, fakes })
    }

    /// The masters as they were at the start.
    pub(crate) fn masters(&self) -> impl Iterator<Item = &Addr> {
        self.servers[..self.servers.len() / 2]
            .iter()
            .map(|it| &it.addr)
    }

    /// The replica of a pair.
    pub(crate) fn replica(&self, pair: usize) -> &Addr {
        &self.servers[self.servers[pair].partner].addr
    }

    /// Kills the masters of the first `count` pairs: their sockets are closed.
    pub(crate) fn kill_masters(&self, count: usize) {
        for (server, fake) in self.servers[..count].iter().zip(&self.fakes) {
            server.is_alive.store(false, Ordering::Relaxed);
            fake.kill();
        }
    }

    /// When the replica of a pair was promoted.
    pub(crate) fn promoted(&self, pair: usize) -> Option<Instant> {
        self.servers[self.servers[pair].partner].state().promoted
    }
}

fn server(addr: Addr, partner: usize, master: Option<Addr>) -> Server {
    let text: String = addr.host().bytes().map(|b| format!("{b:02x}")).collect();
    Server {
        run_id: format!("{text:0>40}")[..40].to_owned(),
        addr,
        partner,
        is_alive: AtomicBool::new(true),
        state: Mutex::new(State {
            master,
            promoted: None,
        }),
    }
}
