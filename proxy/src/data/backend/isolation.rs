//! Keeps a read that makes its server close the link from failing the requests of other clients.
//!
//! A server closes a connection whose replies exceed `client-output-buffer-limit` or
//! `maxmemory-clients`, and sends none of them. Any read in flight may be the cause. So these reads
//! are repeated while the link carries nothing else: first together, and then one at a time.

use codis_core::command::Access;

use super::flow::Estimate;
use crate::data::request::Request;

/// The reason in the error for such a read.
pub(super) const BREAKS_LINK: &str = "the server closes the connection instead of answering this \
    read: request less at a time, or raise its maxmemory-clients or its \
    client-output-buffer-limit for normal clients";

/// What may be in flight together with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    /// All that have not broken a link.
    Ordinary,
    /// The other reads of the link that it may have broken.
    Suspects,
    None,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Isolation {
    /// The last ticket before a server has closed a link.
    pub suspect_to: u64,
    /// Writes wait for their marks, and would fail with the link.
    pub has_unconfirmed: bool,
}

impl Isolation {
    #[inline]
    pub(crate) fn company_of(self, request: &Request, estimate: Estimate) -> Company {
        let is_suspect = request.ticket <= self.suspect_to
            && request.access != Access::Write
            && !request.is_unrepeatable();
        match request.attempts {
            _ if estimate.breaks_link => Company::None,
            1 if is_suspect => Company::Suspects,
            2.. if is_suspect => Company::None,
            _ => Company::Ordinary,
        }
    }

    /// Returns true if a request may be sent. `in_flight` is the company of those in flight.
    #[inline]
    pub(crate) fn admits(self, own: Company, in_flight: Option<Company>) -> bool {
        match in_flight {
            Some(others) => own == others && own != Company::None,
            None => own == Company::Ordinary || !self.has_unconfirmed,
        }
    }
}
