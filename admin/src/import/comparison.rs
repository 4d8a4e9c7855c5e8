//! Compares the sources of an import with the product.

use anyhow::{bail, ensure};
use codis_runtime::peer::Login;
use codis_transfer::{Comparison, compare_filtered};
use serde_json::json;

use super::evictions::{self, Evictions};
use super::sources::{self, Source};
use super::{Masters, preflight};
use crate::output::Answer;
use crate::progress::Bar;

/// The value of every n-th key is compared.
const COMPARE_EVERY: u64 = 100;

/// Fails if a key differs, or is missing without an eviction since `before`.
pub(crate) async fn report(
    sources: &[Source],
    product: &Login,
    masters: &Masters,
    before: Option<&Evictions>,
) -> anyhow::Result<Answer> {
    if let Some(collisions) = preflight::collisions(sources).await? {
        bail!(collisions);
    }
    let bar = Bar::new("keys compared", sources::keys(sources).await?);
    let (mut lines, mut values, mut is_same) = (String::new(), Vec::new(), true);
    let (mut compared, mut all_evicted, mut copies_evicted) = (0, 0, 0);
    for source in sources {
        let show = |found: &Comparison| {
            bar.at(usize::try_from(compared + found.keys).unwrap_or(usize::MAX));
        };
        let (from, to) = (source.server(), (&masters.by_slot, product));
        let tally =
            compare_filtered(from, |_, _| true, to, &masters.pins, COMPARE_EVERY, show).await?;
        if let Some(before) = before {
            all_evicted = before.added(masters, product).await?;
        }
        let evicted = tally
            .evictable
            .min(all_evicted.saturating_sub(copies_evicted));
        let found = tally.comparison;
        compared += found.keys;
        copies_evicted += evicted;
        is_same &= found.found + evicted == found.keys && found.different == 0;
        lines.push_str(&format!(
            "{}: {} of {} keys are in this cluster; {} values compared, {} differ\n",
            source.name, found.found, found.keys, found.compared, found.different
        ));
        for key in found.named.iter().filter(|_| !is_same) {
            lines.push_str(&format!("  {key}\n"));
        }
        values.push(json!({
            "source": source.name, "keys": found.keys, "found": found.found, "evicted": evicted,
            "compared": found.compared, "different": found.different, "examples": found.named,
        }));
    }
    drop(bar);
    lines.extend(evictions::describe(all_evicted, copies_evicted).map(|it| it + "\n"));
    ensure!(is_same, "this cluster lacks data of the source:\n{lines}");
    Answer::lines(lines, &values)
}
