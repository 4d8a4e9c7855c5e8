//! Remembers in the product that an import has not finished.
//!
//! A failed import leaves its copies. If the source deletes one of those keys before the next
//! import, nothing deletes the copy. A marker key for each source stores how many keys the product
//! had before, so the next import can tell such copies from the product's own keys. As an ordinary
//! key it survives failovers and migrations, and `FLUSHALL` removes it together with the copies.

use std::time::Duration;

use anyhow::Context as _;
use codis_runtime::peer::{Login, Peer};
use redis::{Cmd, FromRedisValue, Value};

use super::evictions::Evictions;
use super::sources::Source;
use super::{Masters, product_keys};

const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The markers of one import.
pub(crate) struct Unfinished {
    keys: Vec<String>,
    /// The number of keys in the product before this import.
    keys_before: usize,
    /// That number before an earlier import of one of the sources, if it did not finish.
    keys_before_earlier: Option<usize>,
}

impl Unfinished {
    /// Writes a marker for each source that has none.
    pub(crate) async fn mark(
        sources: &[Source],
        product: (&Masters, &Login),
    ) -> anyhow::Result<Self> {
        let keys_before = product_keys(product.0, product.1).await?;
        let key = |source: &Source| format!("codis-import-unfinished:{}", source.name);
        let keys: Vec<String> = sources.iter().map(key).collect();
        let mut earlier = Vec::new();
        for key in &keys {
            let stored: Option<usize> = call(product, key, redis::cmd("GET").arg(key)).await?;
            earlier.extend(stored);
            let mut mark = redis::cmd("SETNX");
            call::<Value>(product, key, mark.arg(key).arg(keys_before)).await?;
        }
        Ok(Self {
            keys,
            keys_before,
            keys_before_earlier: earlier.into_iter().min(),
        })
    }

    /// Checks the keys that the product has beyond the `imported` ones, and returns a warning.
    ///
    /// Fails if their number has grown since before an unfinished import.
    pub(super) async fn check(
        &self,
        imported: usize,
        (masters, login): (&Masters, &Login),
    ) -> anyhow::Result<Option<String>> {
        if Evictions::count(masters, login).await?.has_any() {
            return self.check_cache();
        }
        let all = product_keys(masters, login).await?;
        let others = all.saturating_sub(imported + self.keys.len());
        if let Some(own) = self.keys_before_earlier.filter(|own| others > *own) {
            let (count, markers) = ((others - own).to_string(), self.keys.join(" "));
            return Err(Leftovers { count, markers }.into());
        }
        Ok((self.keys_before > 0 && others > 0).then(|| {
            format!(
                "codis-admin: warning: this cluster also has {others} keys that no source has. If \
                 an earlier import of these sources left them, they are deleted data: run \
                 FLUSHALL on this cluster's masters, and import again\n"
            )
        }))
    }

    /// The number of keys in a full cache proves nothing, and a marker may have been evicted.
    fn check_cache(&self) -> anyhow::Result<Option<String>> {
        if self.keys_before_earlier.is_some() {
            let (count, markers) = ("an unknown number of".to_owned(), self.keys.join(" "));
            return Err(Leftovers { count, markers }.into());
        }
        let warning = "codis-admin: warning: the cache was not empty. If an earlier import of \
                       these sources has failed, it may have left deleted keys: run FLUSHALL on \
                       this cluster's masters, and import again\n";
        Ok((self.keys_before > 0).then(|| warning.to_owned()))
    }

    /// Deletes the markers.
    pub(super) async fn finish(&self, product: (&Masters, &Login)) -> anyhow::Result<()> {
        for key in &self.keys {
            call::<Value>(product, key, redis::cmd("DEL").arg(key)).await?;
        }
        Ok(())
    }
}

/// The product may have copies of keys that a source has deleted.
#[derive(Debug, thiserror::Error)]
#[error(
    "the import is incomplete: keep the clients at the source, which takes writes. An earlier \
     import did not finish, and this cluster has gained {count} keys since then that no source \
     has: probably copies of deleted keys. If the source is intact and this cluster has no data \
     of its own, run FLUSHALL on its masters. To keep these keys, send `DEL {markers}` to a proxy. \
     Then import again"
)]
pub(crate) struct Leftovers {
    count: String,
    markers: String,
}

/// Runs a command at the master that owns `key` of database 0.
async fn call<T: FromRedisValue>(
    (masters, login): (&Masters, &Login),
    key: &str,
    command: &Cmd,
) -> anyhow::Result<T> {
    let master = masters.of_key(0, key.as_bytes());
    let master = master.context("not all slots are assigned")?;
    let mut peer = Peer::connect_as(master, login, ANSWER_MAX).await?;
    Ok(peer.call(command).await?)
}
