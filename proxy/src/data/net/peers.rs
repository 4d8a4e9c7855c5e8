//! The sockets of one worker, each with the code that serves it.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;

use codis_core::api::ClientInfo;
use slotmap::SlotMap;

use super::poller::{PeerId, Poller, Ready};
use super::stream::Stream;

/// What happens to a peer after its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// It waits for the next event.
    Wait,
    /// It is closed once the other side has read the last reply.
    Linger,
    /// It is closed immediately.
    Close,
}

/// A client connection or a link to a backend.
pub(crate) trait Peer: Debug {
    fn socket(&self) -> &Stream;

    /// Runs until there is nothing to do.
    fn turn(&mut self, ready: Ready) -> Next;

    /// Cleans up after the last turn.
    fn end(self: Box<Self>, next: Next);

    /// Returns true if it has output, and more is about to follow.
    fn is_partly_answered(&self) -> bool {
        false
    }

    /// Describes it, if it is an open connection of a client.
    fn client(&self) -> Option<ClientInfo> {
        None
    }
}

/// The sessions and links of one worker, by id.
#[derive(Debug)]
pub(crate) struct Peers {
    pub poller: Poller,
    /// A peer is taken out during its turn.
    all: RefCell<SlotMap<PeerId, Option<Box<dyn Peer>>>>,
}

impl Peers {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            poller: Poller::new()?,
            all: RefCell::default(),
        })
    }

    /// Registers the socket of a peer.
    pub(crate) fn add(&self, peer: Box<dyn Peer>) -> io::Result<PeerId> {
        let mut all = self.all.borrow_mut();
        all.try_insert_with_key(|id| self.poller.add(peer.socket(), id).map(|()| Some(peer)))
    }

    pub(crate) fn is_partly_answered(&self, id: PeerId) -> bool {
        matches!(self.all.borrow().get(id), Some(Some(peer)) if peer.is_partly_answered())
    }

    /// Returns true if the other side has closed, and all its input is read. A peer whose turn it
    /// is counts as open.
    pub(crate) fn has_ended(&self, id: PeerId) -> bool {
        let all = self.all.borrow();
        let socket = all.get(id).and_then(|it| Some(it.as_ref()?.socket()));
        socket.is_some_and(|it| it.has_ended() && !it.has_input())
    }

    /// Describes the clients. Call it between turns.
    pub(crate) fn clients(&self) -> Vec<ClientInfo> {
        let all = self.all.borrow();
        all.values()
            .flatten()
            .filter_map(|it| it.client())
            .collect()
    }

    /// Runs one turn of a peer, and removes the peer if it has ended.
    pub(crate) fn run(&self, id: PeerId, ready: Ready) {
        let peer = self.all.borrow_mut().get_mut(id).and_then(Option::take);
        let Some(mut peer) = peer else {
            return;
        };
        let next = peer.turn(ready);
        if next != Next::Wait {
            self.all.borrow_mut().remove(id);
            peer.end(next);
        } else if let Some(place) = self.all.borrow_mut().get_mut(id) {
            *place = Some(peer);
        }
    }

    /// Closes all sockets.
    pub(crate) fn clear(&self) {
        self.all.borrow_mut().clear();
    }
}
