//! How much memory each server has left, in its container and on its host.

use std::collections::BTreeMap;

use codis_core::addr::host_of;
use codis_core::api::SyncPhase;
use codis_core::buffers::usable;

use super::{Group, Server, Sync};

/// The tightest pool of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) free: u64,
    /// By how much its servers exceed it.
    pub(super) deficit: u64,
    /// The servers in it.
    pub(super) sharers: u64,
    /// Those of them whose buffers are growing.
    pub(super) syncing: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pool<'a> {
    Kernel(u32),
    Address(&'a str),
    Container(u32),
    Own(&'a str),
}

#[derive(Clone, Copy, Debug, Default)]
struct Use {
    bytes: u64,
    servers: u64,
    syncing: u64,
}

/// Returns the room of each server whose memory is known.
pub(super) fn rooms(
    groups: &[Group],
    servers: &BTreeMap<String, Server>,
    syncs: &BTreeMap<String, Sync>,
) -> BTreeMap<String, Room> {
    let kernels = servers
        .iter()
        .filter_map(|(addr, it)| Some((host_of(addr), it.config.memory()?.host)));
    let kernels: BTreeMap<&str, u32> = kernels.collect();
    let is_syncing = |addr: &String| {
        syncs
            .get(addr)
            .is_some_and(|it| it.phase < SyncPhase::Saving)
    };
    let (mut uses, mut all) = (BTreeMap::<Pool<'_>, Use>::new(), Vec::new());
    for group in groups {
        let master = group.servers.first().and_then(|it| servers.get(it));
        let data = master.map_or(0, |it| it.reading.data);
        for (index, addr) in group.servers.iter().enumerate() {
            let Some(server) = servers.get(addr) else {
                continue;
            };
            let grows = is_syncing(addr) || (index == 0 && group.servers.iter().any(is_syncing));
            let pools = pools(addr, server, data, kernels.get(host_of(addr)).copied());
            for (pool, _) in &pools {
                let used = uses.entry(*pool).or_default();
                used.bytes = used.bytes.saturating_add(footprint(server, data));
                used.servers += 1;
                used.syncing += u64::from(grows);
            }
            all.push((addr, pools));
        }
    }
    let room = |(pool, bytes): (Pool<'_>, u64)| {
        let (used, bytes) = (uses.get(&pool).copied().unwrap_or_default(), usable(bytes));
        Room {
            free: bytes.saturating_sub(used.bytes),
            deficit: used.bytes.saturating_sub(bytes),
            sharers: used.servers,
            syncing: used.syncing,
        }
    };
    let tightest = |(addr, pools): (&String, Vec<_>)| {
        let rooms = pools.into_iter().map(room);
        let found = rooms.min_by_key(|it| (it.free / it.sharers.max(1), u64::MAX - it.deficit))?;
        Some((addr.clone(), found))
    };
    all.into_iter().filter_map(tightest).collect()
}

/// Returns the pools of a server with their sizes.
fn pools<'a>(
    addr: &'a str,
    server: &Server,
    data: u64,
    kernel: Option<u32>,
) -> Vec<(Pool<'a>, u64)> {
    let (reading, noted) = (&server.reading, server.config.memory());
    let kernel = noted.map(|it| it.host).or(kernel);
    let host = kernel.map_or(Pool::Address(host_of(addr)), Pool::Kernel);
    // A server without a note may have a limit. The manual advises twice its data for that.
    let assumed = match reading.maxmemory {
        0 => reading.is_contained.then_some(data),
        maxmemory => Some(maxmemory),
    };
    let assumed = assumed.map(|it| it.saturating_mul(2));
    let own = noted.map(|it| it.available).or(assumed);
    let container = noted.and_then(|it| it.container);
    let pools = [
        (reading.host_memory > 0).then_some((host, reading.host_memory)),
        own.map(|it| (Pool::Own(addr), it)),
        container.map(|(id, limit)| (Pool::Container(id), limit)),
    ];
    pools.into_iter().flatten().collect()
}

/// Returns the memory that a server takes, or will take once it has `data`.
fn footprint(server: &Server, data: u64) -> u64 {
    let reading = &server.reading;
    let full = [reading.backlog, reading.excess].into_iter();
    let full = full.fold(data.max(reading.data), u64::saturating_add);
    // A fork reports its copied pages late, and continues to copy.
    let copied = reading.copied.saturating_add(reading.copied / 2);
    let copied = copied.min(reading.resident);
    reading.resident.max(full).saturating_add(copied)
}
