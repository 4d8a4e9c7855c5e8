//! Measures how the memory of the masters is divided among their databases.

use std::time::Duration;

use codis_core::model::Group;
use codis_runtime::peer::{self, Peer};
use codis_topom::Cluster;
use codis_topom::slots::rebalance::{GroupMemory, Memory, Sample};
use futures_util::future::try_join_all;

use super::keyspace;
use crate::term::context::Context;

/// The keys of a database that are measured.
const SAMPLE_LEN: usize = 1000;
/// How long the measurement of one master may take.
const MEASURE_MAX: Duration = Duration::from_secs(3);
/// The fields of `INFO` with memory that belongs to no key.
const BASE_FIELDS: [&str; 5] = [
    "used_memory_startup",
    "mem_replication_backlog",
    "mem_clients_slaves",
    "mem_clients_normal",
    "mem_aof_buffer",
];

/// Returns the memory of the masters. Only those with keys of pinned databases are asked.
///
/// # Errors
/// One of those does not answer.
pub(crate) async fn measure(context: &Context) -> Result<Memory, peer::Error> {
    let cluster = context.state.cluster();
    let groups = cluster.groups().map(|it| of_group(context, &cluster, it));
    Ok(try_join_all(groups).await?.into_iter().flatten().collect())
}

async fn of_group(
    context: &Context,
    cluster: &Cluster,
    group: &Group,
) -> Result<Option<(u32, GroupMemory)>, peer::Error> {
    let master = group.servers.first().map(|it| it.addr.as_str());
    let Some((addr, limit)) = master.and_then(|it| Some((it, context.polls.maxmemory(it)?))) else {
        return Ok(None);
    };
    let pin_of = |db: u32| {
        let slot = cluster.pins().slot(db.try_into().ok()?)?.get();
        (cluster.slot(slot).ok()?.group_id == group.id).then_some(slot)
    };
    let mut info = context.polls.server(addr);
    let mut pinned = cluster
        .pins()
        .iter()
        .filter(|it| pin_of(it.0.into()).is_some());
    let has_keys = |db| {
        info.as_ref()
            .is_none_or(|it| it.contains_key(&format!("db{db}")))
    };
    let mut samples = Vec::new();
    if pinned.any(|(db, _)| has_keys(db)) {
        let sampling = async {
            let mut peer = context.connect(addr, MEASURE_MAX).await?;
            for (db, keys) in keyspace::read(&mut peer).await? {
                let mut sample = sample(&mut peer, db).await?;
                (sample.pin, sample.keys) = (pin_of(db), keys);
                samples.push(sample);
            }
            peer.info().await
        };
        let sampled = tokio::time::timeout(MEASURE_MAX, sampling).await;
        let addr = addr.to_owned();
        info = Some(sampled.unwrap_or(Err(peer::Error::TimedOut { addr }))?);
    }
    let number = |name: &str| info.as_ref()?.get(name)?.parse::<u64>().ok();
    let base = BASE_FIELDS.into_iter().filter_map(number).sum();
    let used = number("used_memory").unwrap_or(0);
    Ok(Some((
        group.id,
        GroupMemory::new(limit, used, base, &samples),
    )))
}

async fn sample(peer: &mut Peer, db: u32) -> Result<Sample, peer::Error> {
    let () = peer.call(redis::cmd("SELECT").arg(db)).await?;
    let (mut sample, mut cursor) = (Sample::default(), 0_u64);
    while sample.measured < SAMPLE_LEN as u64 {
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("COUNT").arg(SAMPLE_LEN);
        let (next, keys): (u64, Vec<Vec<u8>>) = peer.call(&scan).await?;
        let mut sizes = redis::pipe();
        for key in &keys {
            sizes.cmd("MEMORY").arg("USAGE").arg(key);
        }
        for size in peer.call_all(&sizes).await? {
            sample.bytes += match size {
                redis::Value::Int(bytes) => bytes.unsigned_abs(),
                // The key has expired, or the server lacks the command.
                _ => 1,
            };
            sample.measured += 1;
        }
        cursor = next;
        if cursor == 0 {
            break;
        }
    }
    Ok(sample)
}
