//! `backup create`, and the start of each backup of a follower.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_core::api::TakenCut;
use serde_json::json;
use tokio::time::sleep;

use super::chain::Chain;
use super::history::Reach;
use super::index::{Index, Point};
use super::product::Product;
use super::report;
use super::spool::Piece;
use super::writer::Writer;
use crate::command::Writing;
use crate::dashboard::Dashboard;
use crate::output::{Answer, bytes};
use crate::progress::Bar;

const TICK: Duration = Duration::from_millis(20);
const RETRY: Duration = Duration::from_secs(1);
/// The limit of each pause. A pause ends as soon as the positions are read.
const PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 800];
/// How long an exact cut is waited for. That covers a failover.
const EXACT_MAX: Duration = Duration::from_secs(20);
/// How long any cut is waited for, and how long the streams may take to reach one.
const CUT_MAX: Duration = Duration::from_secs(60);
const REACH_MAX: Duration = Duration::from_secs(10);
/// The snapshots of one group that may fail.
const ATTEMPTS_MAX: usize = 6;

pub async fn run(dashboard: &Dashboard, writing: &Writing) -> anyhow::Result<Answer> {
    let work = async {
        let (product, _) = Product::open(dashboard, writing, false).await?;
        tokio::select! {
            error = product.poll() => Err(error),
            answer = create(&product) => answer,
        }
    };
    work.await.context("no backup was made")
}

async fn create(product: &Product) -> anyhow::Result<Answer> {
    let mut chain = Chain::new(product, BTreeMap::new())?;
    let (taken, point) = first_cut(product, &mut chain, &PAUSES_MS).await?;
    let mut pieces = chain.seal()?.0;
    drop(chain);
    truncate(&mut pieces, &point)?;
    let bar = Bar::new("groups saved", point.groups.len());
    bar.at_with_status(
        point.groups.len(),
        &format!("writing to {}", product.target),
    );
    let manifest = manifest(product, &taken, point);
    let Writer { id, last, .. } =
        Writer::begin(&product.target, manifest, &taken.records, &pieces).await?;
    drop(bar);
    if !taken.doubt.is_empty() {
        report(format_args!(
            "warning: the backup may not show one instant: {}",
            taken.doubt
        ));
    }
    let text = format!("saved {}/{id}, {}\n", product.target, bytes(last.bytes));
    let value = json!({
        "id": id, "time_ms": last.start_ms(), "bytes": last.bytes, "paused_us": taken.paused_us,
        "exact": taken.doubt.is_empty(), "doubt": taken.doubt,
    });
    Answer::lines(text, &value)
}

pub fn manifest(product: &Product, taken: &TakenCut, point: Point) -> Index {
    let mut manifest = Index::default();
    (manifest.product, manifest.product_id) = (product.name.clone(), product.id.clone());
    manifest.doubt.clone_from(&taken.doubt);
    manifest.add(point, false);
    manifest
}

/// Drops all that follows the cut, so that a server loads exactly that from the files.
fn truncate(pieces: &mut Vec<Piece>, point: &Point) -> std::io::Result<()> {
    pieces.retain(|it| point.groups.contains_key(&it.part.group));
    for Piece { path, part, .. } in pieces {
        let offset = point.groups[&part.group].offset;
        if part.end > offset {
            OpenOptions::new()
                .write(true)
                .open(path)?
                .set_len(offset - part.start)?;
            part.end = offset;
        }
    }
    Ok(())
}

/// Takes the snapshots, and returns a cut that the streams have reached. It tries these pauses.
pub async fn first_cut(
    product: &Product,
    chain: &mut Chain<'_>,
    pauses_ms: &[u64],
) -> anyhow::Result<(TakenCut, Point)> {
    let (mut pauses, mut saved) = (pauses_ms.iter().copied().peekable(), BTreeSet::new());
    let mut began = Instant::now();
    loop {
        if snapshots(product, chain, &mut saved).await? {
            began = Instant::now();
        }
        let error = match product.cut(pauses.peek().copied().unwrap_or(0)).await {
            Err(error) => format!("{error:#}"),
            Ok(taken) => {
                ensure!(
                    !taken.cut.groups.is_empty(),
                    "no slot is assigned to a group"
                );
                // An exact cut that is withdrawn must not use up the last pause.
                let has_paused = taken.paused_us.is_some() && !taken.doubt.is_empty();
                pauses.next_if(|_| has_paused);
                if !taken.doubt.is_empty() && pauses.peek().is_some() && began.elapsed() < EXACT_MAX
                {
                    taken.doubt
                } else if let Some(point) = reach(chain, &taken).await {
                    return Ok((taken, point));
                } else {
                    format!("the streams have not reached the cut. {}", chain.trouble())
                }
            }
        };
        ensure!(began.elapsed() < CUT_MAX, "{error}; see codis-admin status");
        report(format_args!("{error}; retrying"));
        sleep(RETRY).await;
    }
}

/// Waits until each group with slots has a snapshot. Returns true if one was missing.
async fn snapshots(
    product: &Product,
    chain: &mut Chain<'_>,
    saved: &mut BTreeSet<String>,
) -> anyhow::Result<bool> {
    let bar = Bar::new("groups saved", product.shared.groups.borrow().len());
    for round in 0.. {
        chain.remove(&chain.ended());
        chain.start_feeds()?;
        if product.shared.spool.is_full() {
            bail!("the writes during the snapshots exceed --spool-max: raise it");
        } else if chain.failed_attempts() >= ATTEMPTS_MAX {
            bail!(
                "{}; see codis-admin status and the servers' logs",
                chain.trouble()
            );
        }
        let (mut total, mut done) = (0, 0);
        for (group, feed) in &chain.feeds {
            let tape = feed.tape();
            let Some((addr, file)) = &tape.receiving else {
                continue;
            };
            let size = file.metadata()?.len();
            (total, done) = (total + size, done + usize::from(tape.has_snapshot));
            if tape.has_snapshot && saved.insert(feed.base().to_owned()) {
                bar.note(&format!(
                    "received {} of group {group} from {addr}",
                    bytes(size)
                ));
            }
        }
        bar.at(done);
        bar.tell(&bytes(total));
        if chain.lacking().is_empty() {
            return Ok(round > 0);
        }
        sleep(TICK).await;
    }
    Ok(true)
}

async fn reach(chain: &Chain<'_>, taken: &TakenCut) -> Option<Point> {
    let began = Instant::now();
    loop {
        match chain.point(&taken.cut) {
            Err(Reach::Later) if began.elapsed() < REACH_MAX && chain.ended().is_empty() => {
                sleep(TICK).await
            }
            outcome => return outcome.ok(),
        }
    }
}
