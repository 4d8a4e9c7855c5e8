//! What a sentinel has seen of older state. [`crate::safety::older`] judges it.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;

/// What a sentinel has seen of one group since it started.
#[derive(Debug, Default)]
pub(crate) struct Witness {
    /// The highest version of the records in a request for a lease.
    pub(crate) leased_version: u64,
    /// The time of the last such request.
    pub(crate) leased_at: Option<Time>,
    /// The last election whose result a proxy has shown after our vote in it.
    pub(crate) attended: Epoch,
    /// The last sign of two masters: its time, our config epoch, and our master.
    pub(crate) overruled: Option<(Time, Epoch, Addr)>,
}
