//! The epoll of one worker.
//!
//! Sessions and links to backends do not wait in tasks. Their sockets are registered here once,
//! edge-triggered, and one task of the runtime waits for the epoll itself.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use slotmap::{Key, KeyData, new_key_type};

/// Events taken from the kernel at once.
const EVENTS_MAX: usize = 256;

new_key_type! {
    /// Identifies a session or link of a worker. Ids are not reused.
    pub struct PeerId;
}

/// The readiness of a socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ready {
    /// A read will not block; it may return the end of the stream.
    pub readable: bool,
    /// There is room to write.
    pub writable: bool,
    /// The peer has closed, or the socket failed: reading will come to the end.
    pub ended: bool,
}

/// The sockets of one worker.
#[derive(Debug)]
pub(crate) struct Poller(OwnedFd);

impl Poller {
    /// A poller without sockets.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(CreateFlags::CLOEXEC)?))
    }

    /// Becomes readable when any of the sockets is ready.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub(crate) fn handle(&self) -> io::Result<OwnedFd> {
        self.0.try_clone()
    }

    /// Reports `socket` as `id` from now on, until it is closed or removed.
    ///
    /// # Errors
    /// The kernel's limit of watched sockets is reached.
    pub(crate) fn add(&self, socket: impl AsFd, id: PeerId) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        let data = EventData::new_u64(id.data().as_ffi());
        Ok(epoll::add(&self.0, socket, data, flags)?)
    }

    /// Deregisters a socket that stays open elsewhere.
    pub(crate) fn remove(&self, socket: impl AsFd) {
        let _ = epoll::delete(&self.0, socket);
    }

    /// Puts what is ready now into `events`, without waiting.
    ///
    /// # Errors
    /// The epoll itself failed.
    pub(crate) fn take(&self, events: &mut Vec<Event>) -> io::Result<()> {
        events.clear();
        events.reserve(EVENTS_MAX);
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        epoll::wait(&self.0, spare_capacity(events), Some(&now))?;
        Ok(())
    }
}

/// Returns the peer and the readiness of an event.
pub(crate) fn read(event: &Event) -> (PeerId, Ready) {
    let flags = event.flags;
    let ended = flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
    let ready = Ready {
        readable: ended || flags.contains(EventFlags::IN),
        writable: ended || flags.contains(EventFlags::OUT),
        ended,
    };
    (PeerId::from(KeyData::from_ffi(event.data.u64())), ready)
}
