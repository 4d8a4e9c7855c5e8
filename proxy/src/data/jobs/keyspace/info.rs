//! `INFO` for the whole product.

mod merge;

use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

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
use crate::data::stats::totals::SECTIONS;
use crate::route::BackendId;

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
    let asked = Instant::now();
    let survey = survey(&task, &query.raw).await?;
    let (table, counted) = (task.table(), survey.replies.len());
    let (mut merged, mut texts) = (Merged::default(), Vec::new());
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
        let text = without_servers(&String::from_utf8_lossy(text));
        merged.add(&text, number);
        texts.push((master, text));
    }
    let shared = &task.router.local.shared;
    set_counters(&mut merged, shared, &texts, asked);
    for (title, name, value) in own_figures(shared) {
        merged.set(title, name, value);
    }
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

/// Replaces the sums of counters by totals that never fall, and adds the proxy's own counts.
fn set_counters(
    merged: &mut Merged,
    shared: &Shared,
    texts: &[(BackendId, String)],
    asked: Instant,
) {
    let mut totals = shared.totals.lock().unwrap_or_else(PoisonError::into_inner);
    totals.add(texts, asked, Instant::now());
    let table = shared.table.load();
    totals.retain(|server| table.is_master(server));
    for title in SECTIONS {
        for (name, value) in totals.lines(title) {
            merged.set(title, name, value);
        }
    }
    drop(totals);
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (own, users) = (&shared.own_counts, &shared.users);
    merged.increase("rejected_connections", count(&own.rejected));
    merged.increase("acl_access_denied_auth", count(&users.failed_logins));
    for (name, count) in own.denials() {
        merged.increase(name, count);
    }
    for (code, count) in own.errors() {
        merged.increase("total_error_replies", count);
        merged.add_errors(code, count);
    }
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
