//! What all parts of a term work with.

use codis_core::time::Time;

use super::calls::Calls;
use super::proxies::Proxies;
use super::records::Owner;

/// The time, the records, the proxies, and the outgoing calls.
#[derive(Debug)]
pub(super) struct Context {
    /// Now.
    pub now: Time,
    /// The date and time of day, as records have them.
    pub date: String,
    /// The records.
    pub records: Owner,
    /// The proxies.
    pub proxies: Proxies,
    /// The calls in flight.
    pub calls: Calls,
}
