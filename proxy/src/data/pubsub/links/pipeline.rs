//! The commands of one link that have no reply yet.
//!
//! Each command gets exactly one reply, so the position of an error shows what it refuses. Only a
//! window of commands is in flight, because their confirmations count towards the server's limit
//! for the output buffer.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::resp::encode_command;

use crate::data::shared::pubsub::TOPICS_BYTES_MAX;
use crate::data::shared::pubsub::names::Topic;

/// A batch ends with the command that reaches this size.
const BATCH_BYTES: usize = 32 * 1024;
/// No batch is sent while this much is in flight.
const WINDOW_BYTES: usize = 256 * 1024;
/// The commands that may wait for a server that does not answer.
const QUEUED_BYTES_MAX: usize = TOPICS_BYTES_MAX + 1024 * 1024;

/// Encoded commands with one argument each.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// Each with its number of commands.
    batches: Vec<(Bytes, usize)>,
}

impl Commands {
    pub(crate) fn new<'a>(commands: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        let (mut batches, mut raw, mut count) = (Vec::new(), Vec::new(), 0);
        let mut commands = commands.into_iter().peekable();
        while let Some((name, argument)) = commands.next() {
            encode_command(&mut raw, &[name.as_bytes(), argument]);
            count += 1;
            if raw.len() >= BATCH_BYTES || commands.peek().is_none() {
                batches.push((std::mem::take(&mut raw).into(), std::mem::take(&mut count)));
            }
        }
        Self { batches }
    }
}

/// What the commands of a change do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// They subscribe for the client with this id.
    Subscribe(u64),
    /// They unsubscribe from topics without clients. There may be none.
    Unsubscribe(Rc<[Topic]>),
}

/// Why a command was sent.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// It subscribes a new connection.
    Opening,
    /// It is part of the change with this number.
    Change(u64, Change),
    /// It is the `PING` with this number.
    Ping(u64),
}

#[derive(Debug)]
struct Batch {
    raw: Bytes,
    unanswered: usize,
    purpose: Purpose,
}

/// The queued and in-flight commands of one link.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    /// Oldest first.
    batches: VecDeque<Batch>,
    bytes: usize,
    /// How many of the batches are in flight, and their size.
    sent: usize,
    sent_bytes: usize,
}

impl Pipeline {
    pub(super) fn push(&mut self, commands: &Commands, purpose: &Purpose) {
        for (raw, count) in &commands.batches {
            self.bytes += raw.len();
            self.batches.push_back(Batch {
                raw: raw.clone(),
                unanswered: *count,
                purpose: purpose.clone(),
            });
        }
    }

    pub(crate) const fn is_overfull(&self) -> bool {
        self.bytes > QUEUED_BYTES_MAX
    }

    /// Returns the next batch that may be sent, and counts it as in flight.
    pub(crate) fn poll_send(&mut self) -> Option<Bytes> {
        let batch = self.batches.get(self.sent);
        let batch = batch.filter(|_| self.sent_bytes < WINDOW_BYTES)?;
        self.sent += 1;
        self.sent_bytes += batch.raw.len();
        Some(batch.raw.clone())
    }

    /// Returns the purpose of the command that the next reply answers, if one is in flight.
    pub(crate) fn handle_reply(&mut self) -> Option<Purpose> {
        let batch = self.batches.front_mut().filter(|_| self.sent > 0)?;
        batch.unanswered -= 1;
        let purpose = batch.purpose.clone();
        if let Some(batch) = self.batches.pop_front_if(|it| it.unanswered == 0) {
            self.sent -= 1;
            self.sent_bytes -= batch.raw.len();
            self.bytes -= batch.raw.len();
        }
        Some(purpose)
    }
}
