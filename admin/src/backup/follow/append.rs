//! Appends the segments of a followed backup.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_backup::newer::begins_to_outlast_cuts;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::super::chain::Chain;
use super::super::product::Taken;
use super::super::report;
use super::super::writer::{Segment, Writer};
use super::{Current, RETRY, TICK};

const SEGMENT_EVERY: Duration = Duration::from_secs(4);
/// How long a segment waits for the records.
const RECORDS_MAX: Duration = Duration::from_secs(2);
/// How long a stop waits for the last cut.
const LAST_CUT_MAX: Duration = Duration::from_secs(10);

impl Current<'_> {
    /// Appends segments until the next backup has begun, or until `stop`.
    pub(super) async fn keep_appending(
        &self,
        chain: &mut Chain<'_>,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        self.product
            .show(&self.writer.borrow().last, &chain.trouble());
        let mut began = Instant::now();
        while !stop.is_cancelled() {
            // The last segment reaches to the start of the next backup.
            let is_last = self.is_replaced.get();
            self.queue_uploads(chain);
            if self.is_broken() {
                chain.feeds.clear();
            } else if is_last || began.elapsed() >= SEGMENT_EVERY || chain.has_lost_stream() {
                began = Instant::now();
                self.append(chain).await?;
            } else {
                chain.start_feeds()?;
            }
            if is_last {
                break;
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    /// Appends segments until the backup has a cut that is later than this call.
    pub(super) async fn save_all(&self, chain: &mut Chain<'_>) -> anyhow::Result<()> {
        let (mut began, mut goal) = (Instant::now(), None);
        loop {
            ensure!(!self.is_broken(), "the next backup was not complete");
            if goal.is_none()
                && let Ok(Ok(taken)) = timeout(RECORDS_MAX, self.product.cut(0)).await
            {
                goal = Some(taken.cut.sequence);
            }
            sleep(3 * TICK).await;
            self.append(chain).await?;
            if chain
                .feeds
                .values()
                .any(|feed| feed.new_snapshot().is_some())
            {
                // The caller limits this wait. An earlier cut lacks that group.
                (began, goal) = (Instant::now(), None);
                continue;
            }
            let last = &self.writer.borrow().last;
            if goal.is_some_and(|it| last.end() >= it) {
                ensure!(
                    last.missing().is_empty(),
                    "slots {} are missing: {}",
                    last.missing(),
                    chain.trouble()
                );
                return Ok(());
            }
            ensure!(
                began.elapsed() < LAST_CUT_MAX,
                "no later cut has arrived. {}",
                chain.trouble()
            );
        }
    }

    async fn append(&self, chain: &mut Chain<'_>) -> anyhow::Result<()> {
        let (product, mut writer) = (self.product, self.writer.borrow().clone());
        if product.has_gone_back(writer.last.end()) {
            self.abandon("the dashboard has older records now", None);
            return Ok(());
        }
        let prepared = self
            .prepare(&writer, chain)
            .await
            .context("cannot write to the spool");
        let segment = prepared
            .inspect_err(|it| self.abandon(&format!("{it:#}"), None))
            .ok()
            .flatten();
        let mut is_reported = false;
        while let Some(segment) = &segment
            && let Err(error) = writer.append(&product.target, segment).await
        {
            ensure!(!error.is::<Taken>(), error);
            let error = format!("{error:#}");
            if self.is_replaced.get() || self.is_broken() || !product.shared.spool.path().exists() {
                self.abandon(&error, self.broken.take());
                return Ok(());
            } else if !std::mem::replace(&mut is_reported, true) {
                report(format_args!("{error}; retrying"));
            }
            product.show(&writer.last, &error);
            sleep(RETRY).await;
        }
        if writer.last.has_outgrown(&writer.manifest) {
            self.renew("the streams have outgrown the snapshots");
        }
        if !self.is_broken() {
            product.show(&writer.last, &chain.trouble());
        }
        self.writer.replace(writer);
        Ok(())
    }

    /// Returns the next segment, unless it would be empty.
    async fn prepare(
        &self,
        writer: &Writer,
        chain: &mut Chain<'_>,
    ) -> anyhow::Result<Option<Segment>> {
        let (product, mut records) = (self.product, None);
        let revision = Some(product.revision.get());
        if revision != self.revision.get()
            && let Ok(Ok(taken)) = timeout(RECORDS_MAX, product.cut(0)).await
        {
            records = Some(taken.records);
            self.revision.set(revision);
        }
        let pieces;
        self.queue_uploads(chain);
        let (ended, mut index) = (chain.ended(), writer.last.next());
        (pieces, index.tails) = chain.seal()?;
        index.add_cuts(
            product.cuts.borrow_mut().make_contiguous(),
            &chain.stalled(),
        );
        index.note_lag(
            product.cuts.borrow().back(),
            product.cut_at.get().elapsed().as_millis() as i64,
        );
        index.unread = chain.unread();
        chain.remove(&ended);
        chain.start_feeds()?;
        let is_same = index.unread == writer.last.unread
            && index.tails.len() == writer.last.tails.len()
            && !begins_to_outlast_cuts(&writer.last, &index);
        if pieces.is_empty() && index.cuts.is_empty() && records.is_none() && is_same {
            return Ok(None);
        }
        Ok(Some(
            writer
                .prepare(&product.shared.spool, index, pieces, records.as_ref())
                .await?,
        ))
    }
}
