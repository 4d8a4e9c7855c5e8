//! The proxies that ask for leases.

use std::collections::BTreeMap;

use codis_core::time::Time;

/// The most proxies whose last request is remembered. One that returns after it was forgotten
/// counts as another proxy, so it cannot release its earlier leases.
const KNOWN_MAX: usize = 4096;

/// Identifies a proxy process. Comparing names would be most of the cost of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HolderId(pub u64);

/// The proxy that has sent a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder<'a> {
    pub(crate) id: HolderId,
    pub(crate) name: &'a str,
}

/// The last request of each holder.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    known: BTreeMap<String, LastRequest>,
    count: u64,
}

#[derive(Debug)]
struct LastRequest {
    id: HolderId,
    number: u64,
    at: Time,
}

impl Holders {
    /// Records a request. Returns its holder, and true if it is newer than all earlier ones.
    pub(super) fn note_request<'a>(
        &mut self,
        now: Time,
        (name, number): (&'a str, u64),
    ) -> (Holder<'a>, bool) {
        if let Some(last) = self.known.get_mut(name) {
            let is_new = number > last.number;
            (last.number, last.at) = (number.max(last.number), now);
            return (Holder { id: last.id, name }, is_new);
        }
        if self.known.len() >= KNOWN_MAX {
            let oldest = self.known.iter().min_by_key(|(_, it)| it.at);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.known.remove(&oldest);
            }
        }
        self.count += 1;
        let id = HolderId(self.count);
        self.known.insert(
            name.to_owned(),
            LastRequest {
                id,
                number,
                at: now,
            },
        );
        (Holder { id, name }, true)
    }
}
