//! `INFO` for the whole product.

mod merge;

use std::sync::atomic::Ordering;

use bytes::Bytes;
use codis_core::resp::Value;

use self::merge::Merged;
pub(crate) use self::merge::is_of_one_server;
pub(super) use self::merge::sum_limits;
use super::survey::survey;
use super::visible::without_servers;
use super::{bad_reply, parse};
use crate::data::jobs::{Answer, Task};
use crate::data::shared::Shared;

/// The section that says how many groups are counted.
const GROUPS: &str = "Codis";

/// What a client has asked for.
#[derive(Debug)]
pub(crate) struct Query {
    pub raw: Bytes,
    /// It includes the section about groups.
    pub lists_groups: bool,
    /// The database that the client addresses as 0.
    pub first_db: u16,
}

/// Merges the replies of the masters that answer.
pub(crate) async fn info(task: Task, query: Query) -> Answer {
    let survey = survey(&task, &query.raw).await?;
    let (table, counted) = (task.table(), survey.replies.len());
    let mut merged = Merged::default();
    for (master, reply) in survey.replies {
        let number = |db: u16| {
            let has_keys = |pin| {
                let route = table.route(pin);
                route.migration.map(|it| it.source).or(route.master) == Some(master)
            };
            let is_listed = db != 0 || query.first_db == 0;
            let number = if db == query.first_db { 0 } else { db };
            (is_listed && table.pins.slot(db).is_none_or(has_keys)).then_some(number)
        };
        let text = parse(Ok(reply))?;
        let text = text.as_bytes().ok_or_else(bad_reply)?;
        merged.add(&without_servers(&String::from_utf8_lossy(text)), number);
    }
    for (title, name, value) in own_figures(&task.router.local.shared) {
        merged.set(title, name, value);
    }
    let shared = &task.router.local.shared;
    let tracking = shared
        .started()
        .map(|it| it.counters.tracking_clients.get());
    merged.set("Clients", "tracking_clients", tracking.sum::<u64>());
    if shared.settings.proxy_cluster_commands {
        merged.set("Server", "redis_mode", "cluster");
        merged.set("Cluster", "cluster_enabled", 1);
    }
    // Programs that ask for one section may expect no other fields in a complete reply.
    if query.lists_groups || counted < survey.masters {
        merged.section(GROUPS);
        merged.set(GROUPS, "groups", survey.masters as u64);
        merged.set(GROUPS, "groups_counted", counted as u64);
    }
    Ok(Value::verbatim(merged.text()).to_bytes_as(task.lane.protocol))
}

/// Returns the figures about clients. Those of the servers describe the proxies.
fn own_figures(shared: &Shared) -> Vec<(&'static str, &'static str, u64)> {
    let alive = shared.alive.load(Ordering::Relaxed) as u64;
    let blocked = shared.blocked.load(Ordering::Relaxed) as u64;
    let accepted = shared.started().map(|it| it.counters.sessions.get()).sum();
    let limit = shared.settings.proxy_max_clients as u64;
    let pubsub = shared.pubsub.totals();
    vec![
        ("Clients", "connected_clients", alive),
        ("Clients", "maxclients", limit),
        ("Clients", "blocked_clients", blocked),
        ("Clients", "pubsub_clients", pubsub.clients as u64),
        ("Stats", "total_connections_received", accepted),
        ("Stats", "pubsub_channels", pubsub.channels as u64),
        ("Stats", "pubsub_patterns", pubsub.patterns as u64),
        (
            "Stats",
            "pubsubshard_channels",
            pubsub.shard_channels as u64,
        ),
    ]
}
