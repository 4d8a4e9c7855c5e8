//! Hidden aliases for released public names.

use super::{Epoch, Leases, Time, WritePermit};

impl WritePermit {
    #[doc(hidden)]
    #[expect(non_upper_case_globals, reason = "an alias of a variant")]
    pub const Free: Self = Self::NotRequired;
}

impl Leases {
    #[doc(hidden)]
    pub fn leave(&self, group: u32) -> WritePermit {
        self.write_permit(group)
    }

    #[doc(hidden)]
    pub fn lacks(&self, now: Time, sentinel: &str) -> bool {
        self.needs_lease_from(now, sentinel)
    }

    #[doc(hidden)]
    pub fn hear_vote(&mut self, group: u32, epoch: Epoch) {
        self.record_vote(group, epoch);
    }
}
