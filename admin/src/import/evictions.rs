//! Distinguishes the copies that a cache has evicted from those that were lost.

use codis_runtime::peer::Login;

use super::{Masters, sources};

/// The evictions at the masters that explain no missing copy.
pub(crate) struct Evictions(u64);

impl Evictions {
    /// Counts those before a copy. Without `migration_allow_eviction`, none ever counts.
    pub(crate) async fn count(masters: &Masters, login: &Login) -> anyhow::Result<Self> {
        let mut sum = 0;
        for addr in masters.addrs().into_iter().filter(|_| masters.may_evict) {
            let count = sources::info(addr, login).await?.remove("evicted_keys");
            sum += count.and_then(|it| it.parse().ok()).unwrap_or(0_u64);
        }
        Ok(Self(sum))
    }

    pub(crate) const fn has_any(&self) -> bool {
        self.0 > 0
    }

    /// Returns the number of keys that the masters have evicted since then.
    pub(crate) async fn added(&self, masters: &Masters, login: &Login) -> anyhow::Result<u64> {
        Ok(Self::count(masters, login).await?.0.saturating_sub(self.0))
    }
}

/// Describes `all` evictions during a copy, of which `copies` concerned its own keys.
pub(crate) fn describe(all: u64, copies: u64) -> Option<String> {
    (all > 0)
        .then(|| format!("The cache has evicted {all} keys meanwhile, {copies} of them copies."))
}
