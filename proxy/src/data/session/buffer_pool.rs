//! Buffers that only busy sessions need, kept by the worker.
//!
//! Of ten thousand clients few have a request in progress at any moment. What a session needs only
//! then it borrows from here, so that an idle one costs little more than its socket.

use std::cell::RefCell;
use std::collections::VecDeque;

use bytes::BytesMut;
use codis_core::resp::{Limits, RequestScanner};

use super::ring::Ring;
use crate::data::net::outgoing::Outgoing;
use crate::data::session::unread::Reader;

/// Unused pieces of each kind that a worker keeps.
const KEPT_MAX: usize = 64;
/// A fresh read buffer.
const READ_BYTES: usize = 64 * 1024;
/// The room that a read is given.
const READ_ROOM_MIN: usize = 16 * 1024;
/// A read buffer that has grown beyond this is not kept.
const READ_KEPT_MAX: usize = 256 * 1024;

/// What a session has in progress.
#[derive(Debug, Default)]
pub(crate) struct Busy {
    /// Requests that wait for replies.
    pub ring: Ring,
    /// Replies on their way out.
    pub out: Outgoing,
    /// Bytes of the replies to parts of commands that wait for their other parts.
    pub part_bytes: usize,
    /// The replies to the requests before this one have left.
    pub read_to: u64,
    /// How the client reads.
    pub reader: Reader,
    /// The places in the ring whose replies are not written, in order.
    pub(super) muted: VecDeque<u64>,
}

impl Busy {
    /// Returns the bytes of replies that have not been sent, including those that wait for earlier
    /// ones.
    pub(crate) fn reply_bytes(&self) -> usize {
        self.ring.done_bytes() + self.part_bytes + self.out.len()
    }
}

/// Where the bytes of requests arrive.
#[derive(Debug)]
pub(crate) struct Intake {
    /// Bytes that have been read but not consumed.
    pub buf: BytesMut,
    /// The scanner of the first request in the buffer.
    pub scanner: RequestScanner,
}

/// The unused buffers of one worker.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    #[expect(
        clippy::vec_box,
        reason = "sessions hold them boxed, so that idle ones are small"
    )]
    busy: RefCell<Vec<Box<Busy>>>,
    intake: RefCell<Option<Intake>>,
}

impl BufferPool {
    /// Room for requests and replies, whose next request has the number `next`.
    pub(crate) fn lend(&self, next: u64) -> Box<Busy> {
        let mut busy = self.busy.borrow_mut().pop().unwrap_or_default();
        busy.ring.start_at(next);
        busy.read_to = next;
        busy.reader = Reader::Reads;
        busy
    }

    /// Takes back empty buffers.
    pub(crate) fn take_back(&self, mut busy: Box<Busy>) {
        // A job can end while a reply that it no longer needs is waiting for replicas.
        busy.part_bytes = 0;
        let mut kept = self.busy.borrow_mut();
        if kept.len() < KEPT_MAX {
            busy.ring.trim();
            busy.out.trim();
            kept.push(busy);
        }
    }

    /// A place to read requests into.
    pub(crate) fn lend_intake(&self) -> Intake {
        let kept = self.intake.borrow_mut().take();
        let mut intake = kept.unwrap_or_else(|| Intake {
            buf: BytesMut::new(),
            scanner: RequestScanner::new(Limits::default()),
        });
        if intake.buf.capacity() < READ_ROOM_MIN {
            intake.buf.reserve(READ_BYTES);
        }
        intake
    }

    /// Takes back an intake whose buffer is empty and whose scanner has been reset.
    pub(crate) fn take_back_intake(&self, intake: Intake) {
        if intake.buf.capacity() <= READ_KEPT_MAX {
            *self.intake.borrow_mut() = Some(intake);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_session_is_not_charged_for_an_abandoned_reply() {
        let pool = BufferPool::default();
        let mut busy = pool.lend(0);
        busy.part_bytes = 68;
        pool.take_back(busy);
        assert_eq!(pool.lend(0).reply_bytes(), 0);
    }
}
