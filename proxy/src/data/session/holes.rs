//! Keeps a pipeline from continuing behind a write that a failover has lost.
//!
//! If `DEL list` is lost and `RPUSH list new` runs, the list is in a state that one Redis could not
//! have produced. So the lost write leaves a *hole*, and the writes to its group that the client
//! has sent behind it are refused, wherever they wait: at a link, behind a job, or in the socket.
//!
//! Refusing a write is always safe, but it must end, also for a client that never stops sending.
//! A client that has read all its replies is never refused.

use std::ops::Range;

use codis_core::slot::SlotId;

use super::Session;
use crate::route::SlotSet;

/// With this many bytes that wait in the socket or its buffer, or this many unanswered requests,
/// flow control may hold back more of the pipeline.
const BACKLOG_BYTES_MIN: u64 = 16 * 1024;
const BACKLOG_REQUESTS_MIN: u64 = 256;
/// How many microseconds such a backlog can extend the pipeline.
const BACKLOG_MAX: u64 = 2_000_000;

/// How much of a client's input has arrived, and how much of it has become requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InputProgress {
    /// All bytes that have been read from the socket.
    pub read: u64,
    /// Those of them that have no place in the ring yet.
    pub buffered: u64,
    /// The bytes that are still in the socket. With TLS, they include its framing.
    pub unread: u64,
}

/// A write that its group may lack.
#[derive(Debug)]
pub(super) struct Hole {
    /// Its place in the ring.
    place: u64,
    /// The slots of its group.
    slots: SlotSet,
    end: End,
}

/// Where the pipeline behind a hole ends.
#[derive(Clone, Copy, Debug)]
enum End {
    /// It may still be arriving, until this time.
    Open { until: u64 },
    /// At this byte of the client's input.
    Byte(u64),
    /// Before this place in the ring.
    Place(u64),
}

impl Hole {
    const fn new(place: u64, slots: SlotSet, now: u64) -> Self {
        let until = now + BACKLOG_MAX;
        Self {
            place,
            slots,
            end: End::Open { until },
        }
    }

    const fn precedes(&self, place: u64) -> bool {
        self.place < place && !self.ends_before(place)
    }

    const fn ends_before(&self, place: u64) -> bool {
        matches!(self.end, End::Place(end) if end <= place)
    }

    /// `unanswered` are the places from the oldest request without a reply on.
    fn handle_input(&mut self, input: InputProgress, unanswered: Range<u64>, now: u64) {
        let (arrived, next_place) = (input.read + input.unread, unanswered.end);
        // An empty socket alone does not end the pipeline: its sender needs time to fill it again.
        let has_backlog = input.unread + input.buffered >= BACKLOG_BYTES_MIN
            || unanswered.end - unanswered.start >= BACKLOG_REQUESTS_MIN;
        let last_byte = match self.end {
            End::Place(_) => return,
            End::Open { until } if has_backlog && now < until => return,
            End::Open { .. } => arrived,
            // The framing of TLS has made the earlier figure too large.
            End::Byte(byte) => byte.min(arrived),
        };
        self.end = match input.read >= last_byte + input.buffered {
            true => End::Place(next_place),
            false => End::Byte(last_byte),
        };
    }
}

impl Session {
    /// Records that the group with these slots may lack the write at `place`.
    pub(crate) fn add_hole(&self, place: u64, slots: SlotSet) {
        self.holes
            .borrow_mut()
            .push(Hole::new(place, slots, self.local.now()));
    }

    /// Returns true if some of its writes may have to be refused.
    #[inline]
    pub(crate) fn has_holes(&self) -> bool {
        !self.holes.borrow().is_empty()
    }

    /// Returns true if the request at `place` must not write to `slot`.
    pub(crate) fn is_behind_hole(&self, place: u64, slot: SlotId) -> bool {
        let holes = self.holes.borrow();
        holes
            .iter()
            .any(|hole| hole.precedes(place) && hole.slots.contains(slot.get()))
    }

    /// Finds the end of the pipeline behind each hole, and forgets those that are answered.
    ///
    /// It must be called before each flush, so that a client's reaction to its last reply does not
    /// count as a part of the pipeline.
    pub(crate) fn bound_holes(&self, input: InputProgress) {
        let state = self.state.borrow();
        let oldest = state
            .busy
            .as_ref()
            .map_or(state.next, |busy| busy.ring.head());
        self.holes.borrow_mut().retain_mut(|hole| {
            hole.handle_input(input, oldest..state.next, self.local.now());
            !hole.ends_before(oldest)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the last place that is refused behind a hole at place 0. Each turn has the bytes
    /// that are read, buffered and unread. A request has 10 bytes, and a turn takes 1 s.
    fn last_refused(turns: &[[u64; 3]]) -> Option<u64> {
        let mut hole = Hole::new(0, SlotSet::default(), 0);
        for (second, &[read, buffered, unread]) in (0..).zip(turns) {
            let input = InputProgress {
                read,
                buffered,
                unread,
            };
            let next = (read - buffered) / 10;
            hole.handle_input(input, next..next, second * 1_000_000);
        }
        (0..100_000).rfind(|place| hole.precedes(*place))
    }

    #[test]
    fn a_client_that_waits_for_its_replies_is_not_refused_afterwards() {
        assert_eq!(last_refused(&[[10, 0, 0], [20, 0, 0]]), None);
        assert_eq!(last_refused(&[[30, 0, 0], [40, 0, 0]]), Some(2));
    }

    #[test]
    fn the_pipeline_includes_the_buffer_and_the_socket_but_nothing_later() {
        let turns = [[30, 20, 20], [30, 0, 50], [80, 30, 50], [130, 30, 50]];
        assert_eq!(last_refused(&turns), Some(4));
    }

    #[test]
    fn the_framing_of_tls_does_not_extend_the_pipeline() {
        assert_eq!(
            last_refused(&[[10, 0, 32], [20, 0, 0], [30, 0, 0]]),
            Some(1)
        );
    }

    #[test]
    fn a_long_pipeline_does_not_end_while_its_sender_refills_the_socket() {
        let mut hole = Hole::new(0, SlotSet::default(), 0);
        for unanswered in [1..9000, 4000..11_000, 11_000..11_000, 11_000..11_001] {
            let input = InputProgress {
                read: unanswered.end * 10,
                buffered: 0,
                unread: 0,
            };
            hole.handle_input(input, unanswered, 0);
        }
        assert!(hole.precedes(10_999) && !hole.precedes(11_000));
    }

    #[test]
    fn a_full_socket_extends_the_pipeline_for_a_limited_time() {
        let turns = [1, 2, 3, 4, 5, 6].map(|turn| [turn * 20_000, 0, 20_000]);
        assert_eq!(last_refused(&turns), Some(7_999));
    }
}
