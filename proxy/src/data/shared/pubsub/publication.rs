//! What a message takes in the output buffer of a proxy's subscriber connection at a server.

use bytes::Bytes;
use codis_core::command::Channels;
use codis_core::glob;
use codis_core::resp::{Limits, RequestScanner};

use super::{Counts, PubSub};

/// What a message takes beside its channel, pattern and payload.
const OVERHEAD_BYTES: usize = 64;
/// Messages that take less are published without asking the server for its limit.
const LARGE_BYTES: usize = 256 * 1024;
/// Smaller messages are matched against the patterns only if a copy for each would take this much.
const MATCHED_BYTES: usize = 16 * 1024 * 1024;

/// The message of a `PUBLISH` or `SPUBLISH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Publication<C = Bytes> {
    pub is_shard: bool,
    pub channel: C,
    /// The size of one copy.
    pub bytes: usize,
}

impl<'a> Publication<&'a [u8]> {
    pub(crate) const fn new(is_shard: bool, channel: &'a [u8], payload: &[u8]) -> Self {
        Self {
            is_shard,
            channel,
            bytes: channel.len() + payload.len() + OVERHEAD_BYTES,
        }
    }

    /// Returns the message of an encoded request, if that publishes one.
    pub(crate) fn of(request: &'a [u8]) -> Option<Self> {
        let name = request.strip_prefix(b"*3\r\n$")?.get(..11)?;
        let is_shard = name.eq_ignore_ascii_case(b"8\r\nSPUBLISH");
        if !is_shard && !name.eq_ignore_ascii_case(b"7\r\nPUBLISH\r") {
            return None;
        }
        let mut scanner = RequestScanner::new(Limits::default());
        scanner.scan(request).ok()??;
        let word = |index: usize| request.get(scanner.args().get(index)?.clone());
        Some(Self::new(is_shard, word(1)?, word(2)?))
    }

    pub(crate) fn owned(&self) -> Publication {
        Publication {
            is_shard: self.is_shard,
            channel: Bytes::copy_from_slice(self.channel),
            bytes: self.bytes,
        }
    }
}

impl Counts {
    /// Returns the bytes that a server queues for this proxy: one copy of each message for its
    /// channel, and one for each matching pattern.
    pub(crate) fn load<C: AsRef<[u8]>>(&self, messages: &[Publication<C>]) -> usize {
        let load = |message: &Publication<C>| {
            let (channel, is_shard) = (message.channel.as_ref(), message.is_shard);
            let direct = self.of(super::names::kind(is_shard), channel).map(|_| 0);
            let patterns = (!is_shard).then(|| self.0[Channels::Pattern as usize].keys());
            let patterns = patterns.into_iter().flatten();
            let matching = patterns.filter(|pattern| glob::matches(pattern, channel));
            let copies = matching.map(Bytes::len).chain(direct);
            let sizes = copies.map(|pattern| message.bytes.saturating_add(pattern));
            sizes.fold(0, usize::saturating_add)
        };
        messages.iter().map(load).fold(0, usize::saturating_add)
    }
}

impl PubSub {
    /// Returns true if messages that are published together need a check of the server's limit.
    pub(crate) fn are_large(&self, messages: &[Publication<&[u8]>]) -> bool {
        let bytes: usize = messages.iter().map(|it| it.bytes).sum();
        if bytes >= LARGE_BYTES || bytes == 0 || !self.is_active() {
            return bytes >= LARGE_BYTES;
        }
        let counts = self.counts();
        let patterns = counts.0[Channels::Pattern as usize].len();
        bytes * patterns >= MATCHED_BYTES && counts.load(messages) >= LARGE_BYTES
    }
}
