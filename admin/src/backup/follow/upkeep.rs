//! Checks the files of a followed backup, and merges its segments.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use codis_backup::log::ARCHIVES_MAX;
use tokio::time::sleep;

use super::super::catalog::{self, Damaged, Depth};
use super::super::product::Taken;
use super::super::report;
use super::super::writer::{self, Writer};
use super::Current;

const CHECK_EVERY: Duration = Duration::from_secs(8);
/// How often all manifests are read while no folder appears or vanishes.
const SURVEY_EVERY: Duration = Duration::from_secs(600);

impl Current<'_> {
    /// Runs until another process writes to this backup.
    pub(super) async fn keep_up(&self) -> anyhow::Result<Infallible> {
        let (mut surveyed, mut is_failing) = (None, false);
        while !self.is_broken() {
            let outcome = async { self.survey(&mut surveyed).await.and(self.check().await) }.await;
            match (
                std::mem::replace(&mut is_failing, outcome.is_err()),
                outcome,
            ) {
                (_, Err(error)) if error.is::<Taken>() => return Err(error),
                (_, Err(error)) if error.is::<Damaged>() => self.abandon(&error.to_string(), None),
                (false, Err(error)) => report(format_args!("warning: {error:#}")),
                _ => {}
            }
            sleep(CHECK_EVERY).await;
        }
        std::future::pending().await
    }

    /// Reads the other backups if their names have changed since `last`.
    async fn survey(&self, last: &mut Option<(Vec<String>, Instant)>) -> anyhow::Result<()> {
        let (product, ids) = (self.product, catalog::ids(&self.product.target).await?);
        if last
            .as_ref()
            .is_none_or(|it| it.0 != ids || it.1.elapsed() > SURVEY_EVERY)
        {
            let catalog = catalog::read(&product.target, Depth::Newest).await?;
            product.show_oldest(catalog.reach_ms(&product.id).map_or(0, |it| it.0));
            if !catalog.may_continue(&self.writer.borrow().manifest) {
                self.renew("the target was adopted again");
            }
            if let Some(other) = catalog
                .owners()
                .first()
                .filter(|it| it.owner() != product.id)
            {
                report(format_args!(
                    "warning: the cluster with the id {} has adopted this target, so a restore \
                     needs --time",
                    other.owner()
                ));
            }
            *last = Some((ids, Instant::now()));
        }
        Ok(())
    }

    async fn check(&self) -> anyhow::Result<()> {
        let (target, Writer { id, number, .. }) =
            (&self.product.target, self.writer.borrow().clone());
        let Some(mut backup) = catalog::open(target, &id, &format!("{id}/")).await? else {
            bail!(Damaged(format!("files of {id} were deleted")));
        };
        if backup.damage.is_none() {
            catalog::read_segments(target, &mut backup).await?;
        }
        // One segment may be stored, and not counted yet.
        ensure!(
            backup.segments.count() <= self.writer.borrow().number + 1,
            Taken
        );
        if !backup.is_intact() || backup.segments.count() < number {
            self.abandon(
                &format!("files of {id} were deleted or damaged"),
                Some(backup.last),
            );
            return Ok(());
        } else if backup.segments.usable.len() >= ARCHIVES_MAX {
            self.renew("the backup has reached its limit of files");
        }
        writer::merge(target, &id, &backup.segments).await
    }
}
