//! `backup follow`: appends a segment every few seconds, and begins a new backup now and then.

mod append;
mod upkeep;
mod uploads;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail};
use codis_backup::catalog::{Backup, Catalog};
use codis_backup::index::Index;
use codis_backup::slots::SlotSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::catalog::{self, Depth};
use super::chain::Chain;
use super::create::first_cut;
use super::product::Product;
use super::writer::Writer;
use super::{now_ms, report};

const RETRY: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(250);
/// The longest pause between two attempts to begin a backup. Each makes the servers fork.
const BEGIN_RETRY_MAX: Duration = Duration::from_secs(300);
/// A backup that is this much older than `--base-every` is not continued.
const OVERDUE_MS: i64 = 3_600_000;
pub(crate) const UNSAVED: &str = "the last writes are not saved";

/// The backup that is being written.
struct Current<'a> {
    product: &'a Product,
    writer: RefCell<Writer>,
    /// The revision of the records that it has.
    revision: Cell<Option<(u64, u64)>>,
    /// Asks for the next backup before its time.
    due: CancellationToken,
    /// The last index that can be restored, if no later one will be.
    broken: RefCell<Option<Index>>,
    /// The next backup has begun.
    is_replaced: Cell<bool>,
    uploads: RefCell<Vec<uploads::Upload>>,
}

/// Follows until `stop`, and then saves the last writes.
pub(crate) async fn run(
    product: &Product,
    catalog: &Catalog,
    every_ms: i64,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let first = stop
        .run_until_cancelled(resume(product, catalog, every_ms))
        .await;
    let (mut current, mut chain) =
        first.context("stopped before its first backup was complete")??;
    loop {
        let left_ms = (every_ms - current.writer.borrow().last.series_ms()).max(0);
        let (left, mut next) = (Duration::from_millis(left_ms.unsigned_abs()), None);
        let replace = async {
            let is_early = timeout(left, current.due.cancelled()).await.is_ok();
            next = Some(begin(product, Some((&current, is_early))).await);
            current.is_replaced.set(true);
            std::future::pending().await
        };
        let write = async {
            tokio::select! {
                appended = Box::pin(current.keep_appending(&mut chain, stop)) => appended?,
                Err(error) = Box::pin(current.keep_up()) => return Err(error),
                () = Box::pin(replace) => {}
            }
            match current.is_replaced.get() {
                true => Ok(()),
                false => Box::pin(current.save_all(&mut chain))
                    .await
                    .context(UNSAVED),
            }
        };
        tokio::select! {
            written = Box::pin(write) => written?,
            never = Box::pin(current.keep_uploading()) => match never {},
        }
        let Some(next) = next else {
            return Ok(());
        };
        let before = current
            .broken
            .take()
            .unwrap_or(current.writer.into_inner().last);
        (current, chain) = next;
        current.writer.get_mut().last.note_gap_after(&before);
    }
}

/// Continues the product's last followed backup, or else begins one.
async fn resume<'a>(
    product: &'a Product,
    catalog: &Catalog,
    every_ms: i64,
) -> anyhow::Result<(Current<'a>, Chain<'a>)> {
    let before = catalog
        .backups
        .iter()
        .rfind(|it| it.is_followed() && it.owner() == product.id);
    let is_usable = |it: &&Backup| {
        let is_recent = now_ms() < it.last.start_ms() + every_ms + OVERDUE_MS;
        let is_owner = catalog
            .backups
            .last()
            .is_some_and(|it| it.owner() == product.id);
        let is_last = catalog.unusable.iter().all(|other| other.id < it.id);
        is_recent && is_owner && is_last && it.is_intact() && catalog.may_continue(&it.manifest)
    };
    let Some(Backup {
        id,
        manifest,
        segments,
        last,
        ..
    }) = before.filter(is_usable).cloned()
    else {
        let (mut current, chain) = Box::pin(begin(product, None)).await;
        if let Some(before) = before {
            current.writer.get_mut().last.note_gap_after(&before.last);
        }
        return Ok((current, chain));
    };
    until_writable(product).await;
    report(format_args!("continuing {}/{id}", product.target));
    let chain = Chain::new(product, last.tails.clone())?;
    let writer = Writer {
        id,
        manifest,
        number: segments.count(),
        last,
    };
    Ok((Current::new(product, writer, None), chain))
}

/// Waits while the target refuses writes, so that no server forks in vain.
async fn until_writable(product: &Product) {
    let mut has_failed = false;
    while let Err(error) = product.target.probe().await {
        if !std::mem::replace(&mut has_failed, true) {
            report(format_args!("cannot begin a backup: {error:#}; retrying"));
        }
        product.show_failure(Some(&error));
        sleep(RETRY).await;
    }
    if has_failed {
        product.show_failure(None);
    }
}

/// The backup that a new one replaces, and whether that happens before its time.
type Before<'a> = Option<(&'a Current<'a>, bool)>;

/// Begins a new backup, however many attempts that takes.
async fn begin<'a>(product: &'a Product, before: Before<'_>) -> (Current<'a>, Chain<'a>) {
    let mut pause = RETRY;
    loop {
        until_writable(product).await;
        let outcome = try_begin(product, before).await;
        product.show_failure(outcome.as_ref().err());
        match outcome {
            Ok(begun) => return begun,
            Err(error) => report(format_args!("cannot begin a backup: {error:#}; retrying")),
        }
        sleep(pause).await;
        pause = (pause * 2).min(BEGIN_RETRY_MAX);
    }
}

async fn try_begin<'a>(
    product: &'a Product,
    before: Before<'_>,
) -> anyhow::Result<(Current<'a>, Chain<'a>)> {
    let catalog = &catalog::read(&product.target, Depth::Newest).await?;
    product.shared.spool.recreate()?;
    let (mut chain, revision) = (
        Chain::new(product, BTreeMap::new())?,
        product.revision.get(),
    );
    let (taken, mut manifest, pieces) = first_cut(product, catalog, &mut chain, &[]).await?;
    if let Some((current, is_early)) = before.filter(|it| !it.0.is_broken()) {
        let Writer { id, last, .. } = &*current.writer.borrow();
        if manifest.missing() - last.missing() != SlotSet::NONE {
            bail!("it would lack slots that {id} has: {}", chain.trouble());
        }
        let first = last.series.as_ref().map_or(id, |it| &it.0);
        manifest.series = is_early.then(|| (first.clone(), last.series_ms()));
    }
    let writer = Writer::begin(&product.target, manifest, &taken.records, &pieces).await?;
    report(format_args!(
        "saved {}/{}; following",
        product.target, writer.id
    ));
    Ok((Current::new(product, writer, Some(revision)), chain))
}

impl<'a> Current<'a> {
    fn new(product: &'a Product, writer: Writer, revision: Option<(u64, u64)>) -> Self {
        Self {
            product,
            writer: writer.into(),
            revision: revision.into(),
            due: CancellationToken::new(),
            broken: RefCell::default(),
            is_replaced: Cell::new(false),
            uploads: RefCell::default(),
        }
    }

    fn is_broken(&self) -> bool {
        self.broken.borrow().is_some()
    }

    /// Asks for the next backup.
    fn renew(&self, why: &str) {
        if !self.due.is_cancelled() {
            report(format_args!("{why}; beginning a new backup"));
            self.due.cancel();
        }
    }

    /// Ends this backup at `usable`, or at its last index.
    fn abandon(&self, why: &str, usable: Option<Index>) {
        let usable = usable.unwrap_or_else(|| self.writer.borrow().last.clone());
        self.product.show(&usable, why);
        self.broken.replace(Some(usable));
        self.renew(why);
    }
}
