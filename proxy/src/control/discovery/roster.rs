//! Decides which proxies are named, and which of them a client gets. No clock, no I/O.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::time::Time;
use sha2::{Digest, Sha256};

use super::standing::{Announcement, Ports, SETTLE, STALL, Standing, Transport};

/// How long other proxies must be wanted before they are named. Proxies notice a common fault at
/// slightly different times, and that must move no client.
const STEADY: Duration = Duration::from_millis(1500);
/// How long a proxy that has come online waits for the dashboard to list its peers.
const PEERS_WAIT: Duration = Duration::from_secs(2);
const TRANSPORTS: [Transport; 2] = [Transport::Plain, Transport::Tls];

/// What one proxy knows about all proxies.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    /// By their admin addresses.
    peers: BTreeMap<String, Peer>,
    choices: [Choice; 2],
    online_since: Option<Time>,
    /// The time of the last view.
    viewed_at: Option<Time>,
}

#[derive(Debug, Default)]
struct Peer {
    /// Its last answer.
    announcement: Option<Announcement>,
    is_lost: bool,
    /// When it answered again after it was lost.
    found_at: Option<Time>,
}

/// The standing of a proxy, and whether it has been reachable for long. Higher is better.
type Rank = (Standing, bool);

/// The proxies for one transport.
#[derive(Debug, Default)]
struct Choice {
    named: BTreeSet<Addr>,
    wanted: BTreeSet<Addr>,
    wanted_since: Option<Time>,
}

/// What the port answers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// For each transport, the named proxies with the hashes of their addresses.
    named: [Vec<(Addr, u64)>; 2],
    /// The ports of the other proxies, and whether each is lost.
    peers: Vec<(Ports, bool)>,
}

/// The hash of a client's IP address.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientKey(u64);

impl Roster {
    /// Replaces the admin addresses of the other proxies.
    pub(crate) fn set_peers(&mut self, addrs: &BTreeSet<String>) {
        self.peers.retain(|addr, _| addrs.contains(addr));
        for addr in addrs {
            self.peers.entry(addr.clone()).or_default();
        }
    }

    /// Records the answer of a peer; `None` if it is lost.
    pub(crate) fn handle_answer(&mut self, now: Time, addr: &str, answer: Option<Announcement>) {
        let Some(peer) = self.peers.get_mut(addr) else {
            return;
        };
        if peer.is_lost && answer.is_some() {
            peer.found_at = Some(now);
        }
        peer.is_lost = answer.is_none();
        if answer.is_some() {
            peer.announcement = answer;
        }
    }

    /// Returns the answers from now on, or `None` while the peers are still unknown. Must be called
    /// several times a second once the proxy is online: a gap counts as a stall.
    pub(crate) fn view(&mut self, now: Time, own: &Announcement) -> Option<View> {
        if self.viewed_at.is_none() && !self.knows_peers(now) {
            return None;
        }
        let before = self.viewed_at.replace(now);
        let was_stalled = before.is_some_and(|at| now.since(at) >= STALL);
        let mut view = View::default();
        for transport in TRANSPORTS {
            let candidates = self.candidates(now, own, transport);
            let choice = &mut self.choices[transport as usize];
            if was_stalled && choice.named.len() > 1 {
                choice
                    .named
                    .retain(|it| Some(it) != own.ports.data(transport));
            }
            choice.update(now, &candidates);
            let hashed = |addr: &Addr| (addr.clone(), hash(&addr.to_string()));
            view.named[transport as usize] = choice.named.iter().map(hashed).collect();
        }
        let ports = |peer: &Peer| Some((peer.announcement.as_ref()?.ports.clone(), peer.is_lost));
        view.peers = self.peers.values().filter_map(ports).collect();
        view.peers.retain(|(ports, _)| *ports != own.ports);
        Some(view)
    }

    fn knows_peers(&mut self, now: Time) -> bool {
        let online_for = now.since(*self.online_since.get_or_insert(now));
        let is_asked = |peer: &Peer| peer.is_lost || peer.announcement.is_some();
        self.peers.values().all(is_asked) && (!self.peers.is_empty() || online_for >= PEERS_WAIT)
    }

    /// Returns the living proxies that have a port for `transport`.
    fn candidates(&self, now: Time, own: &Announcement, to: Transport) -> BTreeMap<Addr, Rank> {
        let living = self.peers.values().filter(|peer| !peer.is_lost);
        let peers = living.filter_map(|peer| {
            let is_reliable = peer.found_at.is_none_or(|at| now.since(at) >= SETTLE);
            Some((peer.announcement.as_ref()?, is_reliable))
        });
        let ranked = |(it, is_reliable): (&Announcement, bool)| {
            let is_best = is_reliable && it.standing == Standing::Settled;
            Some((it.ports.data(to)?.clone(), (it.standing, is_best)))
        };
        peers.chain([(own, true)]).filter_map(ranked).collect()
    }
}

impl Choice {
    fn update(&mut self, now: Time, candidates: &BTreeMap<Addr, Rank>) {
        let best = candidates.values().max();
        let stays = |rank: &Rank, least| Some(rank) == best || rank.0 >= least;
        let is_usable = |rank: &Rank| stays(rank, Standing::Unready);
        self.named
            .retain(|addr| candidates.get(addr).is_some_and(is_usable));
        let wanted = candidates.iter().filter(|(addr, rank)| {
            Some(*rank) == best || (self.named.contains(addr) && stays(rank, Standing::Returning))
        });
        let wanted = wanted.map(|(addr, _)| addr.clone()).collect();
        if wanted != self.wanted {
            (self.wanted, self.wanted_since) = (wanted, Some(now));
        }
        let is_steady = self.wanted_since.is_some_and(|at| now.since(at) >= STEADY);
        if is_steady || self.named.is_empty() {
            self.named.clone_from(&self.wanted);
        }
    }
}

impl View {
    /// Returns the proxy of a client. A change of the named proxies moves only the clients of those
    /// that it concerns.
    pub(crate) fn master(&self, client: ClientKey, transport: Transport) -> Option<&Addr> {
        let named = self.named[transport as usize].iter();
        let best = named.max_by_key(|(_, proxy)| mix(client.0 ^ proxy));
        best.map(|(addr, _)| addr)
    }

    pub(crate) fn named(&self, transport: Transport) -> impl Iterator<Item = &Addr> {
        self.named[transport as usize].iter().map(|(addr, _)| addr)
    }

    pub(crate) fn named_count(&self) -> usize {
        self.named.iter().map(Vec::len).max().unwrap_or(0)
    }

    /// Iterates over the other Sentinel ports that accept `transport`, and whether each is down.
    pub(super) fn sentinels(&self, transport: Transport) -> impl Iterator<Item = (&Addr, bool)> {
        self.peers.iter().filter_map(move |(ports, is_lost)| {
            ports.data(transport)?;
            Some((ports.sentinel.as_ref()?, *is_lost))
        })
    }
}

impl ClientKey {
    pub(super) fn of(ip: IpAddr) -> Self {
        Self(hash(&ip.to_canonical().to_string()))
    }
}

/// Proxies of different versions must agree, so neither this function nor [`mix`] may change.
fn hash(text: &str) -> u64 {
    let digest = Sha256::digest(text);
    (digest.iter().take(8)).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// The finaliser of SplitMix64.
const fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
