//! The schedule of a task that keeps one setting of each server current.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_runtime::peer::Error;
use codis_topom::Cluster;
use tokio::time::Instant;

/// How often such a task checks the records and the polls.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(500);
/// How long a server may take for one answer.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How often a server is visited without a reason, to find changes by hand.
const READ_EVERY: Duration = Duration::from_secs(30);
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// The last visit of each server. A change of its facts `F` is a reason for the next one.
pub(super) struct Visits<F>(BTreeMap<String, Visit<F>>);

struct Visit<F> {
    facts: F,
    repeat_at: Instant,
    has_failed: bool,
}

impl<F: PartialEq> Visits<F> {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Returns the servers on record that need a visit, with their facts. `facts_of` returns `None`
    /// for one that needs none.
    pub(super) fn due(
        &mut self,
        cluster: &Cluster,
        facts_of: impl Fn(&str) -> Option<F>,
    ) -> Vec<(String, F)> {
        let (mut due, mut known) = (Vec::new(), std::mem::take(&mut self.0));
        for server in cluster.groups().flat_map(|group| &group.servers) {
            let addr = &server.addr;
            self.0.extend(known.remove_entry(addr));
            let last = self.0.get(addr).filter(|it| Instant::now() < it.repeat_at);
            let facts = facts_of(addr).filter(|facts| last.is_none_or(|it| it.facts != *facts));
            due.extend(facts.map(|facts| (addr.clone(), facts)));
        }
        due
    }

    /// Returns true if the last visit of a server has failed.
    pub(super) fn has_failed(&self, addr: &str) -> bool {
        self.0.get(addr).is_some_and(|it| it.has_failed)
    }

    /// Records a visit, and logs the first of a series of refusals to do `what`.
    pub(super) fn note(&mut self, (addr, facts): (String, F), what: &str, error: Option<Error>) {
        if let Some(error) = error.as_ref().filter(|it| it.is_refusal())
            && !self.has_failed(&addr)
        {
            tracing::warn!(server = addr, %error, "cannot {what}; retrying");
        }
        let has_failed = error.is_some();
        let visit = Visit {
            facts,
            repeat_at: Instant::now() + if has_failed { RETRY_EVERY } else { READ_EVERY },
            has_failed,
        };
        self.0.insert(addr, visit);
    }
}
