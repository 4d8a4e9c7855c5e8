//! Limits the memory of the reply that is arriving on a connection.
//!
//! A reply that is too large is read to its end and discarded, and an error takes its place. So
//! the connection stays usable for the requests of other clients.

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use codis_core::resp::{ProtocolError, ReplyScanner};

use crate::data::reply;
use crate::data::session::memory::{STEP_BYTES, Share};
use crate::data::shared::Shared;

/// The buffer into which a discarded reply is read.
const SINK_BYTES: usize = 256 * 1024;
/// Replaces a push message, which answers no request. As an invalidation it stands for all keys.
const EMPTY_PUSH: &[u8] = b">0\r\n";

/// The size limit of the reply that is being read.
#[derive(Debug)]
pub(super) struct ReplyLimit {
    share: Share,
    max: usize,
    /// The first byte of the reply that is being discarded.
    discarded: Option<u8>,
}

impl ReplyLimit {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            share: Share::new(shared.clone(), None),
            max: shared.buffered_max(),
            discarded: None,
        }
    }

    /// Applies the limit to the reply at the start of `buf`, after each read. `whole` receives its
    /// size so far, and returns that of the client's reply, of which it may be a part.
    #[inline]
    pub(crate) fn enforce(
        &mut self,
        buf: &mut BytesMut,
        scanner: &mut ReplyScanner,
        whole: impl FnOnce(usize) -> usize,
    ) -> Result<(), ProtocolError> {
        if buf.len() < STEP_BYTES && self.discarded.is_none() {
            return Ok(());
        }
        let end = scanner.scan(buf)?;
        if self.discarded.is_none() {
            let len = end.unwrap_or(buf.len());
            self.share.set(0, if end.is_some() { 0 } else { len });
            if len < STEP_BYTES || (whole(len) <= self.max && !self.share.must_discard()) {
                return Ok(());
            }
        }
        self.discard(buf, scanner, end);
        Ok(())
    }

    /// `end` is the length of the reply in `buf`, if it is complete.
    #[cold]
    fn discard(&mut self, buf: &mut BytesMut, scanner: &mut ReplyScanner, end: Option<usize>) {
        let kind = *self.discarded.get_or_insert_with(|| buf[0]);
        if let Some(end) = end {
            let error = reply::TOO_LARGE;
            let substitute = if kind == b'>' { EMPTY_PUSH } else { &error };
            *buf = substitute.iter().chain(&buf[end..]).collect();
            scanner.reset();
            self.discarded = None;
            return;
        }
        let len = scanner.discard(buf);
        buf.advance(len);
        if self.share.is_counted() {
            let mut sink = BytesMut::with_capacity(SINK_BYTES);
            sink.extend_from_slice(buf);
            *buf = sink;
            self.share.set(0, 0);
        }
    }
}
