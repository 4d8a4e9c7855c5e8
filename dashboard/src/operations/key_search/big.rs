//! A paced scan of one replica of each group, for the largest keys.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use codis_core::api::{BigKeys, GroupStatus, KeyInfo, ScanQuery};
use codis_core::escape::escape;
use codis_runtime::peer::Error;
use futures_util::{StreamExt as _, stream};
use redis::cmd;
use tokio::time::{Instant, sleep};

use super::{ANSWER_MAX, describe};
use crate::base::failure::Failure;
use crate::peers::keyspace;
use crate::term::context::Context;
use crate::watchers::stats;

const SCAN_COUNT: u32 = 200;
/// After each batch, the scan pauses for this multiple of the time that the batch took.
const PAUSE_FACTOR: u32 = 4;
const GROUPS_AT_ONCE: usize = 4;
/// Longer names are truncated.
const NAME_BYTES_MAX: usize = 1024;

/// Starts a scan, unless the same one is running. Returns its start time.
///
/// # Errors
/// The group does not exist, or another scan is running.
pub(crate) fn start_scan(context: &Arc<Context>, query: ScanQuery) -> Result<i64, Failure> {
    query
        .group
        .map(|it| context.state.cluster().group(it).map(drop))
        .transpose()?;
    let mut groups = stats::status(context).groups;
    groups.retain(|it| it.slots > 0 && query.group.is_none_or(|id| id == it.id));
    let mut scan = context.scanner.scan();
    match &scan.report {
        running if running.is_running && running.query == query => {
            return Ok(running.started_ms);
        }
        running if running.is_running => {
            let text = "another scan is running: wait, or run codis-admin keys big --cancel";
            return Err(Failure::new(text));
        }
        _ => {}
    }
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let sources = groups.iter().filter_map(|it| source(it, query));
    scan.report = BigKeys {
        query,
        started_ms: now.as_millis() as i64,
        is_running: !groups.is_empty(),
        total: sources.map(|it| it.1).sum(),
        ..BigKeys::default()
    };
    scan.pending = groups.iter().map(|it| it.id).collect();
    let shared = context.clone();
    let cluster = context.state.cluster();
    let work = stream::iter(groups).for_each_concurrent(GROUPS_AT_ONCE, move |group| {
        let slots = cluster.slot_ids(group.id);
        scan_group(shared.clone(), group, slots, query)
    });
    scan.task = Some(context.lease.spawn(work).abort_handle());
    Ok(scan.report.started_ms)
}

/// Returns the server to scan, with its number of keys.
fn source(group: &GroupStatus, query: ScanQuery) -> Option<(&str, u64)> {
    let mut servers = group.servers.iter();
    let replica = servers.find(|it| ["in-sync", "replicating"].contains(&&*it.replication));
    let server = replica.or_else(|| group.servers.first().filter(|_| query.masters))?;
    Some((&server.addr, server.keys))
}

/// `slots` are those that the group had when the scan of all groups began.
async fn scan_group(context: Arc<Context>, group: GroupStatus, slots: Vec<u16>, query: ScanQuery) {
    let failure = match source(&group, query) {
        None => Some("it has no replica with its data; --masters scans its master".to_owned()),
        Some((addr, _)) => scan_server(&context, group.id, addr)
            .await
            .err()
            .map(|it| it.to_string()),
    };
    let has_changed = context.state.cluster().slot_ids(group.id) != slots;
    let migrated = has_changed.then(|| "slots migrated during the scan; repeat it".to_owned());
    let failure = failure.or(migrated);
    let scan = &mut *context.scanner.scan();
    scan.report
        .incomplete
        .extend(failure.map(|why| (group.id, why)));
    scan.pending.retain(|it| *it != group.id);
    scan.report.is_running = !scan.pending.is_empty();
}

async fn scan_server(context: &Context, group: u32, addr: &str) -> Result<(), Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let databases = keyspace::read(&mut peer).await?.into_keys();
    for db in databases.filter_map(|it| u16::try_from(it).ok()) {
        let () = peer.call(cmd("SELECT").arg(db)).await?;
        let mut cursor = 0_u64;
        loop {
            let began = Instant::now();
            let (next, keys): (u64, Vec<Vec<u8>>) = peer
                .call(cmd("SCAN").arg(cursor).arg("COUNT").arg(SCAN_COUNT))
                .await?;
            let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
            let described = describe(&mut peer, db, &keys).await?;
            record(context, group, keys.into_iter().zip(described));
            sleep(began.elapsed() * PAUSE_FACTOR).await;
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
    }
    Ok(())
}

/// Records a batch, without the copies that a migration has put on the group.
fn record<'a>(context: &Context, group: u32, keys: impl Iterator<Item = (&'a [u8], KeyInfo)>) {
    let cluster = context.state.cluster();
    let report = &mut context.scanner.scan().report;
    for (key, mut info) in keys {
        report.scanned += 1;
        report.total = report.total.max(report.scanned);
        (info.slot, info.group) = (cluster.pins().slot_of(info.db, key).get(), group);
        if key.len() > NAME_BYTES_MAX {
            (info.key, info.is_truncated) = (escape(&key[..NAME_BYTES_MAX]), true);
        }
        if info.exists() && cluster.slot(info.slot).is_ok_and(|it| it.group_id == group) {
            report.note(&info);
        }
    }
}
