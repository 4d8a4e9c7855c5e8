//! Checks that a product may write to a target.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use codis_backup::catalog::Catalog;

use super::catalog::{self, Depth};
use super::product::Product;
use super::report;
use crate::command::Writing;

/// A running follower adds a segment within this time.
const WATCH_FOR: Duration = Duration::from_secs(12);
const WATCH_EVERY: Duration = Duration::from_secs(2);

/// Returns the catalog if the product owns the target, or may adopt it.
pub(crate) async fn check(product: &Product, writing: &Writing) -> anyhow::Result<Catalog> {
    let catalog = catalog::read(&product.target, Depth::Newest).await?;
    catalog::warn_of_unusable(&catalog);
    let Some(newest) = catalog
        .backups
        .iter()
        .rfind(|it| !it.manifest.product.is_empty())
    else {
        ensure!(
            writing.adopt || catalog.unusable.iter().all(|it| it.is_released),
            "none of its backups can be read, so its owner is unknown: choose another target, \
             or add --adopt if it belongs to this cluster"
        );
        return Ok(catalog);
    };
    let name = &newest.manifest.product;
    ensure!(
        *name == product.name,
        "it has backups of cluster {name}: choose another target"
    );
    if newest.owner() == product.id {
        return Ok(catalog);
    }
    ensure!(
        writing.adopt,
        "it has backups of another cluster with this name: choose another target, or add \
         --adopt if this cluster replaces that one"
    );
    if !writing.force
        && catalog
            .backups
            .iter()
            .any(|it| it.is_followed() && it.owner() != product.id)
    {
        report(format_args!(
            "watching for {WATCH_FOR:?} whether its owner still writes to it"
        ));
        let began = Instant::now();
        while began.elapsed() < WATCH_FOR {
            tokio::time::sleep(WATCH_EVERY).await;
            let now = catalog::read(&product.target, Depth::Newest).await?;
            if let Some(live) = now.grown_since(&catalog, &product.id) {
                bail!(
                    "the cluster with the id {} is still writing {}: choose another target for \
                     a rehearsal, stop its follower, or add --force to take the target from it",
                    live.owner(),
                    live.id
                );
            }
        }
    }
    Ok(catalog)
}
