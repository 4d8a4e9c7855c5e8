//! Which of the sentinels that answer the dashboard can also vote together.

use crate::api::SENTINEL_ID;
use crate::api::Stats;

/// The field that the dashboard adds to a sentinel's `INFO`: the running sentinels that it reports
/// as down, as addresses with commas between them.
pub const UNREACHED_FIELD: &str = "codis_unreached_sentinels";
/// The field of a sentinel's `INFO` with the ids of those that would refuse it their votes, with
/// commas between them.
pub const REFUSING_FIELD: &str = "codis_refusing_sentinels";

impl Stats {
    /// Returns the sentinels that answer, but are outside the largest set in which each one reaches
    /// all others. A wrong password, a certificate or a firewall can be the cause.
    pub fn isolated_sentinels(&self) -> Vec<&str> {
        let all = self.sentinels.model.servers.iter().map(String::as_str);
        let mut together =
            Vec::from_iter(all.filter(|addr| self.sentinel_poll(addr).up().is_some()));
        let mut isolated = Vec::new();
        loop {
            let broken_links = |addr: &str| {
                let is_broken =
                    |other: &&&str| self.misses(addr, other) || self.misses(other, addr);
                together.iter().filter(is_broken).count()
            };
            let counts = together.iter().map(|addr| broken_links(addr)).enumerate();
            match counts.max_by_key(|(_, count)| *count) {
                Some((index, 1..)) => isolated.push(together.remove(index)),
                Some((_, 0)) | None => return isolated,
            }
        }
    }

    pub(crate) fn is_isolated(&self, addr: &str) -> bool {
        self.sentinels.stats.contains_key(addr) && self.isolated_sentinels().contains(&addr)
    }

    fn misses(&self, sentinel: &str, other: &str) -> bool {
        let field = |addr: &str, name| self.sentinels.stats.get(addr)?.stats.get(name);
        let lists = |name, wanted: &str| {
            field(sentinel, name).is_some_and(|list| list.split(',').any(|item| item == wanted))
        };
        lists(UNREACHED_FIELD, other)
            || field(other, SENTINEL_ID).is_some_and(|id| lists(REFUSING_FIELD, id))
    }
}
