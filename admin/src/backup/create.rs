//! `backup create`, and the start of each backup of a follower.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_backup::catalog::Catalog;
use codis_backup::history::Reach;
use codis_backup::index::{Index, Point};
use codis_core::api::{PROXY_IS_LOST, TakenCut};
use serde_json::json;
use tokio::time::sleep;

use super::chain::Chain;
use super::product::Product;
use super::report;
use super::spool::Piece;
use super::writer::Writer;
use crate::output::{Answer, bytes};
use crate::progress::Bar;

pub(crate) const FAILED: &str = "no backup was made";
const TICK: Duration = Duration::from_millis(20);
const RETRY: Duration = Duration::from_secs(1);
/// The limit of each pause. A pause ends as soon as the positions are read.
const PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 800];
/// How long an exact cut, or a group that fails, is waited for. That covers a failover.
const EXACT_MAX: Duration = Duration::from_secs(20);
/// How long any cut is waited for, and how long the streams may take to reach one.
const CUT_MAX: Duration = Duration::from_secs(60);
const REACH_MAX: Duration = Duration::from_secs(10);
/// The snapshots of one group that must fail before it is omitted.
const ATTEMPTS_MIN: usize = 4;

pub(crate) async fn run(product: &Product, catalog: &Catalog) -> anyhow::Result<Answer> {
    let target = &product.target;
    target
        .probe()
        .await
        .with_context(|| format!("cannot write to {target}"))?;
    let mut chain = Chain::new(product, BTreeMap::new())?;
    let (taken, mut manifest, mut pieces) =
        first_cut(product, catalog, &mut chain, &PAUSES_MS).await?;
    let (missing, trouble, groups) = (
        manifest.missing(),
        chain.trouble(),
        manifest.cuts[0].groups.len(),
    );
    drop(chain);
    truncate(&mut pieces, &manifest.cuts[0])?;
    manifest.tails.clear();
    if missing.is_empty() {
        manifest.format = 1;
    }
    let bar = Bar::new("groups saved", groups);
    bar.at_with_status(groups, &format!("writing to {target}"));
    let Writer { id, last, .. } = Writer::begin(target, manifest, &taken.records, &pieces).await?;
    drop(bar);
    if !taken.doubt.is_empty() {
        report(format_args!(
            "warning: the backup may not show one instant: {}",
            taken.doubt
        ));
    }
    let mut text = format!("saved {target}/{id}, {}", bytes(last.bytes));
    if missing.is_empty() {
        let oldest_ms = catalog
            .reach_ms(&product.id)
            .map_or(last.end_ms(), |it| it.0);
        product.note_saved((oldest_ms, last.end_ms())).await;
    } else {
        report(format_args!(
            "the backup lacks slots {missing}: {trouble}; see codis-admin status"
        ));
        text += &format!(", without slots {missing}");
    }
    let value = json!({
        "id": id, "time_ms": last.start_ms(), "bytes": last.bytes, "paused_us": taken.paused_us,
        "exact": taken.doubt.is_empty(), "doubt": taken.doubt, "missing_slots": missing.to_string(),
    });
    Ok(Answer::lines(text + "\n", &value)?.unwell_if(!missing.is_empty()))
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

/// Takes the snapshots, and a cut that the streams have reached. It tries these pauses. Also
/// returns the manifest and the files.
pub(crate) async fn first_cut(
    product: &Product,
    catalog: &Catalog,
    chain: &mut Chain<'_>,
    pauses_ms: &[u64],
) -> anyhow::Result<(TakenCut, Index, Vec<Piece>)> {
    let (mut pauses, mut saved) = (pauses_ms.iter().copied().peekable(), BTreeSet::new());
    let (start, mut began) = (Instant::now(), Instant::now());
    loop {
        let count = saved.len();
        let omitted = snapshots(product, chain, start, &mut saved).await?;
        if saved.len() > count {
            began = Instant::now();
        }
        let error = match product.cut(pauses.peek().copied().unwrap_or(0)).await {
            Err(error) => format!("{error:#}"),
            Ok(taken) => {
                let cut = &taken.cut;
                ensure!(
                    !cut.groups.is_empty() || !cut.missing.is_empty(),
                    "no slot is assigned to a group"
                );
                // An exact cut that is withdrawn must not use up the last pause.
                let has_paused = taken.paused_us.is_some() && !taken.doubt.is_empty();
                pauses.next_if(|_| has_paused);
                let may_improve = match cut.missing.is_empty() {
                    true if taken.doubt.ends_with(PROXY_IS_LOST) => false,
                    true => !taken.doubt.is_empty() && pauses.peek().is_some(),
                    false => cut.missing.keys().any(|it| !omitted.contains(it)),
                };
                if may_improve && began.elapsed() < EXACT_MAX {
                    taken.doubt
                } else if reaches(chain, &taken, &omitted).await {
                    let mut manifest = catalog.begin(&product.name, &product.id, cut);
                    let pieces;
                    (pieces, manifest.tails) = chain.seal()?;
                    manifest.doubt.clone_from(&taken.doubt);
                    manifest.add(cut);
                    ensure!(
                        !manifest.cuts.is_empty(),
                        "a failover has withdrawn the cut"
                    );
                    return Ok((taken, manifest, pieces));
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

/// Waits until each group with slots has a snapshot, or keeps failing. Returns those that fail.
async fn snapshots(
    product: &Product,
    chain: &mut Chain<'_>,
    start: Instant,
    saved: &mut BTreeSet<String>,
) -> anyhow::Result<Vec<u32>> {
    let bar = Bar::new("groups saved", product.shared.groups.borrow().len());
    loop {
        chain.remove(&chain.ended());
        chain.start_feeds()?;
        if product.shared.spool.is_full() {
            bail!("the writes during the snapshots exceed --spool-max: raise it");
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
        let lacking = chain.lacking();
        let has_failed =
            |it: &u32| start.elapsed() > EXACT_MAX && chain.failed_attempts(*it) >= ATTEMPTS_MIN;
        if lacking.iter().all(has_failed) {
            ensure!(
                lacking.is_empty() || done > 0,
                "{}; see codis-admin status and the servers' logs",
                chain.trouble()
            );
            return Ok(lacking);
        }
        sleep(TICK).await;
    }
}

async fn reaches(chain: &Chain<'_>, taken: &TakenCut, omitted: &[u32]) -> bool {
    let began = Instant::now();
    loop {
        match chain.reach(&taken.cut, omitted) {
            Reach::Later if began.elapsed() < REACH_MAX && !chain.has_lost_stream() => {
                sleep(TICK).await
            }
            reach => return reach == Reach::Now,
        }
    }
}
