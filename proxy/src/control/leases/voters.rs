//! Counts each sentinel once. While addresses change, two names can lead to one sentinel, whose
//! lease would then count twice.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use codis_core::time::Time;

/// For each sentinel process, the address under which its leases count, and until when.
#[derive(Debug, Default)]
pub(super) struct Voters(Mutex<BTreeMap<String, (String, Time)>>);

impl Voters {
    /// Returns true if leases from `process` that last `until` then may count under `addr`.
    pub(super) fn admit(&self, now: Time, process: &str, addr: &str, until: Time) -> bool {
        let mut voters = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        voters.retain(|_, (_, until)| *until > now);
        let entry = voters.entry(process.to_owned());
        let (owner, end) = entry.or_insert_with(|| (addr.to_owned(), until));
        if owner == addr {
            *end = until.max(*end);
        }
        owner == addr
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentinel_counts_under_a_second_name_only_after_its_leases() {
        let (voters, at) = (Voters::default(), Time::from_millis);
        assert!(voters.admit(at(0), "one", "a:1", at(500)));
        assert!(voters.admit(at(0), "two", "c:1", at(500)));
        assert!(!voters.admit(at(499), "one", "b:1", at(999)));
        assert!(voters.admit(at(500), "one", "b:1", at(1000)));
    }
}
