//! The claims that `SENTINEL LEASE ... CHANGES` repeats for a connection.
//!
//! Each request applies all rules to each claim again. That happens for every proxy and group
//! several times a second, so an unchanged claim compares only numbers.

use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim};
use codis_core::time::Time;

use crate::machine::Machine;
use crate::schedule::MasterId;

/// The most names that a connection may have claims for; a cluster has at most 9999 groups.
const NAMES_MAX: usize = 10_000;

/// The last request or release for each name, and the answer that was sent for it.
#[derive(Debug, Default)]
pub struct Standing {
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    name: String,
    claim: Claim,
    /// The last monitor with this name. Ids are not reused.
    master: Option<MasterId>,
    /// The last answer, and the number of changes of the monitor's set until then.
    sent: Option<(Answer, u64)>,
}

impl Entry {
    fn new((name, claim): (String, Claim)) -> Self {
        Self {
            name,
            claim,
            master: None,
            sent: None,
        }
    }
}

impl Standing {
    pub(super) fn once(claims: &[(String, Claim)]) -> Self {
        let entries = claims.iter().cloned().map(Entry::new).collect();
        Self { entries }
    }

    /// Puts `given` before the claims that it does not replace. Returns false, and forgets all
    /// claims, if there are too many.
    #[must_use]
    pub fn merge(&mut self, given: Vec<(String, Claim)>) -> bool {
        if given.is_empty() {
            return true;
        }
        let lasting = given.iter().filter(|it| !it.1.is_report());
        let mut replaced = Vec::from_iter(lasting.map(|it| &it.0));
        replaced.sort_unstable();
        self.entries
            .retain(|it| replaced.binary_search(&&it.name).is_err());
        if self.entries.len() + replaced.len() > NAMES_MAX {
            *self = Self::default();
            return false;
        }
        self.entries.splice(..0, given.into_iter().map(Entry::new));
        true
    }
}

impl Machine {
    /// Like [`Self::lease`], for the claims of a connection. Calls `send` with the name, the answer
    /// and the in-sync set of each claim that is new or has a new answer. Reports are not repeated.
    pub fn renew(
        &mut self,
        now: Time,
        request: (&str, u64),
        standing: &mut Standing,
        mut send: impl FnMut(&str, &Answer, Option<&InSyncSet>),
    ) {
        self.enter(now);
        let (holder, is_new) = self.core.holders.note_request(now, request);
        standing.entries.retain_mut(|entry| {
            let mut master = entry.master.and_then(|id| self.masters.get_mut(&id));
            if master.is_none() {
                let id = self.names.get(&entry.name).copied();
                if id != entry.master {
                    (entry.master, entry.sent) = (id, None);
                }
                master = id.and_then(|id| self.masters.get_mut(&id));
            }
            let (answer, changes, set) = master.map_or((Answer::OFF, 0, None), |master| {
                let answer = master.claimed(&mut self.core, holder, is_new.then_some(entry.claim));
                (answer, master.in_sync.changes(), master.in_sync.set())
            });
            if entry.sent != Some((answer, changes)) {
                entry.sent = Some((answer, changes));
                send(&entry.name, &answer, set);
            }
            !entry.claim.is_report()
        });
        self.settle();
    }
}
