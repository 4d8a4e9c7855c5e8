//! `backup follow`: appends a segment every few seconds, and begins a new backup now and then.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures_util::future::try_join;
use tokio::time::sleep;

use super::catalog::{self, Backup};
use super::chain::Chain;
use super::create::{first_cut, manifest};
use super::index::CUTS_APART_MS_MAX;
use super::product::{Product, Taken};
use super::writer::Writer;
use super::{now_ms, report};
use crate::command::Writing;
use crate::dashboard::Dashboard;
use crate::output::Answer;

const SEGMENT_EVERY: Duration = Duration::from_secs(4);
const TICK: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(2);
/// The longest pause between two attempts to begin a backup. Each makes the servers fork.
const BEGIN_RETRY_MAX: Duration = Duration::from_secs(300);
/// A backup that is this much older than `--base-every` is not continued.
const OVERDUE_MS: i64 = 3_600_000;
/// The most characters of an error that the dashboard gets.
const ERROR_CHARS_MAX: usize = 500;

/// The backup that is being written.
struct Current<'a> {
    product: &'a Product,
    chain: Chain<'a>,
    writer: Writer,
    /// A stream has ended since the last cut.
    is_broken: bool,
}

pub async fn run(
    dashboard: &Dashboard,
    writing: &Writing,
    base_every: u64,
) -> anyhow::Result<Answer> {
    let (product, backups) = Product::open(dashboard, writing, true).await?;
    let is_own = |it: &Backup| !it.last.tails.is_empty() && it.last.product_id == product.id;
    let before = backups.into_iter().rfind(is_own);
    tokio::select! {
        error = product.poll() => Err(error),
        Err(error) = follow(&product, before, base_every as i64 * 1000) => Err(error),
    }
}

async fn follow(
    product: &Product,
    before: Option<Backup>,
    every_ms: i64,
) -> anyhow::Result<Infallible> {
    let is_usable =
        |it: &Backup| it.hole.is_none() && now_ms() < it.last.start_ms() + every_ms + OVERDUE_MS;
    let mut current = match before {
        Some(Backup {
            id, number, last, ..
        }) if before.as_ref().is_some_and(is_usable) => {
            report(format_args!("continuing {}/{id}", product.target));
            let chain = Chain::new(product, last.tails.clone())?;
            Current {
                product,
                chain,
                writer: Writer { id, number, last },
                is_broken: false,
            }
        }
        _ => {
            let mut new = begin(product).await;
            let last = &mut new.writer.last;
            last.gap_ms = before.map(|it| (it.last.end_ms(), last.start_ms()));
            new
        }
    };
    loop {
        current.show("");
        let age_ms = now_ms() - current.writer.last.start_ms();
        let left = Duration::from_millis((every_ms - age_ms).clamp(0, every_ms).unsigned_abs());
        let (due, is_replaced) = (tokio::sync::Notify::new(), std::cell::Cell::new(false));
        let next = async {
            tokio::select! {
                () = sleep(left) => {}
                () = due.notified() => {}
            }
            let next = begin(product).await;
            is_replaced.set(true);
            Ok(next)
        };
        let append = async {
            // The last segment reaches to the start of the next backup.
            while !is_replaced.get() {
                if !current.append(|| is_replaced.get()).await? {
                    due.notify_one();
                    break;
                }
            }
            anyhow::Ok(())
        };
        let (mut next, ()) = try_join(next, append).await?;
        let (old, new) = (&current.writer.last, &mut next.writer.last);
        let gap = Some((old.end_ms(), new.start_ms())).filter(|it| it.1 - it.0 > CUTS_APART_MS_MAX);
        new.gap_ms = gap.or(old.gap_ms);
        current = next;
    }
}

/// Begins a new backup, however many attempts that takes.
async fn begin(product: &Product) -> Current<'_> {
    let mut pause = RETRY;
    loop {
        let attempt = async {
            product.shared.spool.recreate()?;
            let mut chain = Chain::new(product, BTreeMap::new())?;
            let (taken, point) = first_cut(product, &mut chain, &[]).await?;
            let mut manifest = manifest(product, &taken, point);
            let pieces;
            (pieces, manifest.tails) = chain.seal()?;
            let writer = Writer::begin(&product.target, manifest, &taken.records, &pieces).await?;
            anyhow::Ok(Current {
                product,
                chain,
                writer,
                is_broken: false,
            })
        };
        match attempt.await {
            Ok(current) => {
                report(format_args!(
                    "saved {}/{}; following",
                    product.target, current.writer.id
                ));
                return current;
            }
            Err(error) => {
                report(format_args!("cannot begin a backup: {error:#}; retrying"));
                show_error(product, &format!("{error:#}"));
            }
        }
        sleep(pause).await;
        pause = (pause * 2).min(BEGIN_RETRY_MAX);
    }
}

fn show_error(product: &Product, error: &str) {
    if let Some(follower) = product.follower.borrow_mut().as_mut() {
        follower.error = error.chars().take(ERROR_CHARS_MAX).collect();
    }
}

impl Current<'_> {
    /// Updates what the dashboard is sent.
    fn show(&self, error: &str) {
        show_error(self.product, error);
        if let Some(follower) = self.product.follower.borrow_mut().as_mut() {
            let last = &self.writer.last;
            (follower.newest_ms, follower.gap_ms) = (last.end_ms(), last.gap_ms);
        }
    }

    /// Waits until a segment is due, and appends it. Returns false if the backup cannot continue.
    async fn append(&mut self, is_last: impl Fn() -> bool) -> anyhow::Result<bool> {
        let began = Instant::now();
        while began.elapsed() < SEGMENT_EVERY && self.chain.ended().is_empty() && !is_last() {
            self.chain.start_feeds()?;
            sleep(TICK).await;
        }
        let (product, ended, mut index) =
            (self.product, self.chain.ended(), self.writer.last.next());
        let cuts = product.cuts.borrow().clone();
        for cut in cuts
            .iter()
            .filter(|it| it.time_ms > self.writer.last.end_ms())
        {
            if let Ok(point) = self.chain.point(cut) {
                index.add(point, std::mem::take(&mut self.is_broken));
            }
        }
        let Ok((pieces, tails)) = self
            .chain
            .seal()
            .inspect_err(|it| report(format_args!("cannot write to the spool: {it}")))
        else {
            return Ok(false);
        };
        self.is_broken |= ended.iter().any(|it| tails.contains_key(it));
        self.chain.remove(&ended);
        self.chain.start_feeds()?;
        index.tails = tails;
        let process = product
            .follower
            .borrow()
            .as_ref()
            .map(|it| it.process.clone())
            .unwrap_or_default();
        let mut last_error = String::new();
        while !(pieces.is_empty() && index.cuts.is_empty())
            && let Err(error) = self
                .writer
                .append(&product.target, &process, index.clone(), &pieces)
                .await
        {
            anyhow::ensure!(!error.is::<Taken>(), error);
            let error = format!("{error:#}");
            self.show(&error);
            if std::mem::replace(&mut last_error, error).is_empty() {
                report(format_args!("{last_error}; retrying"));
            }
            if is_last() || !product.shared.spool.path().exists() {
                return Ok(false);
            }
            sleep(RETRY).await;
        }
        // A segment without its manifest restores nothing.
        let has_spool = product.shared.spool.path().exists();
        if !has_spool || catalog::is_deleted(&product.target, &self.writer.id).await {
            report(format_args!("files of {} were deleted", self.writer.id));
            return Ok(false);
        }
        self.show(&self.chain.trouble());
        Ok(true)
    }
}
