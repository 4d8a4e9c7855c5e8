//! The other sentinels that monitor a master.

mod opinion;
mod promises;
mod rank;
mod verdicts;

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use self::opinion::Answers;

pub(crate) use self::opinion::Poll;
use crate::core::Core;
use crate::ids::SentinelId;
use crate::input::Opinion;
use crate::master::instance::Node;

/// The most forgotten sentinels that are remembered; the oldest is dropped first.
const FORGOTTEN_MAX: usize = 64;

/// The other voters of a master, and their answers.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    known: BTreeMap<SentinelId, Peer>,
    /// Sentinels that were forgotten and are no longer voters, oldest first.
    forgotten: Vec<SentinelId>,
    /// When a voter was last forgotten or readmitted.
    changed_at: Option<Time>,
    /// When a peer last asked whether the master is down, which suggests that it is S_DOWN there.
    prompted_at: Option<Time>,
}

/// Another sentinel.
#[derive(Debug)]
pub(crate) struct Peer {
    node: Node,
    created: Time,
    last_hello: Option<LastHello>,
    answers: Answers,
    promises: promises::Questions,
    verdicts: verdicts::Questions,
}

/// The contents of a sentinel's last hello.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastHello {
    pub(crate) at: Time,
    pub(crate) config_epoch: Epoch,
    pub(crate) wanted_min: Option<u8>,
    pub(crate) has_state: bool,
}

impl Peers {
    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    pub(crate) fn contains(&self, id: &SentinelId) -> bool {
        self.known.contains_key(id)
    }

    pub(crate) fn get(&self, id: &SentinelId) -> Option<&Peer> {
        self.known.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SentinelId, &Peer)> {
        self.known.iter()
    }

    pub(crate) fn node_mut(&mut self, id: &SentinelId) -> Option<&mut Node> {
        self.known.get_mut(id).map(|peer| &mut peer.node)
    }

    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.known.values_mut().map(|peer| &mut peer.node)
    }

    pub(crate) fn add(&mut self, now: Time, id: SentinelId, node: Node) {
        let peer = Peer {
            node,
            created: now,
            last_hello: None,
            answers: Answers::default(),
            promises: promises::Questions::default(),
            verdicts: verdicts::Questions::default(),
        };
        let before = self.known.insert(id, peer);
        assert!(before.is_none(), "a sentinel is added once");
    }

    pub(crate) fn remove(&mut self, id: &SentinelId) -> Option<Node> {
        self.known.remove(id).map(|peer| peer.node)
    }

    /// Returns the number of known sentinels, including this one.
    pub(crate) fn voters(&self) -> usize {
        self.len() + 1
    }

    /// Returns the number of voters that are not S_DOWN, including this one.
    pub(crate) fn usable_voters(&self) -> usize {
        let peers = self.known.values();
        peers.filter(|peer| peer.node.s_down.is_none()).count() + 1
    }

    /// Returns the number of usable voters that are also connected, including this one.
    pub(crate) fn reachable_voters(&self, core: &Core) -> usize {
        self.reachable(core).count() + 1
    }

    fn reachable(&self, core: &Core) -> impl Iterator<Item = &SentinelId> {
        self.iter()
            .filter(|(_, peer)| peer.node.s_down.is_none() && core.link_is_up(peer.node.link))
            .map(|(id, _)| id)
    }

    pub(crate) fn note_hello(&mut self, id: &SentinelId, hello: LastHello) {
        if let Some(peer) = self.known.get_mut(id) {
            peer.last_hello = Some(hello);
        }
    }

    /// Returns the number of peers whose last hello matches.
    pub(crate) fn count_hellos(&self, matches: impl Fn(&LastHello) -> bool) -> usize {
        let hellos = self.known.values().filter_map(|peer| peer.last_hello);
        hellos.filter(matches).count()
    }

    pub(crate) fn forgotten(&self) -> &[SentinelId] {
        &self.forgotten
    }

    pub(crate) fn set_forgotten(&mut self, forgotten: Vec<SentinelId>) {
        self.forgotten = forgotten;
    }

    /// Records that a sentinel is no longer a voter.
    pub(crate) fn mark_forgotten(&mut self, now: Time, id: &SentinelId) {
        self.forgotten.push(id.clone());
        if self.forgotten.len() > FORGOTTEN_MAX {
            self.forgotten.remove(0);
        }
        self.changed_at = Some(now);
    }

    /// Allows a forgotten sentinel to become a voter again.
    pub(crate) fn readmit(&mut self, now: Time, id: &SentinelId) {
        self.forgotten.retain(|it| it != id);
        self.changed_at = Some(now);
    }

    /// Returns true if no voter was forgotten or readmitted for `span`.
    pub(crate) fn is_stable_for(&self, now: Time, span: Duration) -> bool {
        self.changed_at.is_none_or(|at| now.since(at) >= span)
    }
}

impl Peer {
    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) const fn created(&self) -> Time {
        self.created
    }

    pub(crate) fn last_hello_at(&self) -> Option<Time> {
        self.last_hello.map(|hello| hello.at)
    }

    /// Returns its last answer about the master.
    pub(crate) fn opinion(&self) -> Option<&Opinion> {
        self.answers.opinion()
    }
}
