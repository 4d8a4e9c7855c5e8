//! `CONFIG GET`, limited to parameters that reveal no secret, path or address, and the one
//! `CONFIG SET` that libraries send when they start.

use bytes::Bytes;
use codis_core::resp::Value;

use super::info::sum_limits;
use super::survey::survey;
use super::{bad_reply, parse};
use crate::data::jobs::{Answer, Task, encode};
use crate::data::reply::{self, Failure};
use crate::settings::Settings;

const NAMES: &str = "activedefrag appendfsync appendonly busy-reply-threshold cluster-enabled \
    databases hll-sparse-max-bytes hz io-threads latency-monitor-threshold lua-time-limit \
    maxclients maxmemory maxmemory-policy maxmemory-samples min-replicas-max-lag \
    min-replicas-to-write notify-keyspace-events proto-max-bulk-len save \
    slowlog-log-slower-than slowlog-max-len timeout";
/// Families of parameters that tune encodings and eviction.
const PREFIXES: &str = "hash-max- lazyfree- lfu- list-compress- list-max- set-max- stream-node- \
    zset-max-";

const EVENTS: &str = "notify-keyspace-events";
/// The classes of events that the flag `A` includes in all versions that have them.
const ALL_EVENTS: &str = "g$lshzxetd";
const EVENTS_OFF: &str = "ERR clients cannot change notify-keyspace-events, and these flags are \
                          not in force: set backend_notify_keyspace_events in proxy.toml";

/// Answers `CONFIG SET notify-keyspace-events` with `OK` if each master that answers has `wanted`.
pub(crate) async fn require_events(task: Task, wanted: String) -> Answer {
    let own = &task.router.local.settings.backend_notify_keyspace_events;
    if !own.is_empty() {
        // The first subscription would apply the setting. The next step shows whether this worked.
        let _ = survey(&task, &encode(&["CONFIG", "SET", EVENTS, own])).await;
    }
    let asked = survey(&task, &encode(&["CONFIG", "GET", EVENTS])).await?;
    for (_, reply) in asked.replies {
        let (_, flags) = parameters(reply)?.pop().ok_or_else(bad_reply)?;
        if !includes_events(&flags, &wanted) {
            return Err(Failure::refused(reply::error(EVENTS_OFF)));
        }
    }
    Ok(reply::OK)
}

/// Returns true if `flags` produce all events of `wanted`, or none if that is empty.
fn includes_events(flags: &str, wanted: &str) -> bool {
    if wanted.is_empty() {
        return flags.is_empty();
    }
    let has = |flag| flags.contains(flag) || (flags.contains('A') && ALL_EVENTS.contains(flag));
    wanted.chars().all(has)
}

/// Returns the values of the first master that answers, except for `maxmemory`, which is a sum,
/// and the parameters for which the proxy's own setting applies to clients.
pub(crate) async fn get(task: Task, raw: Bytes) -> Answer {
    let mut replies = survey(&task, &raw).await?.replies.into_iter();
    let mut all = parameters(replies.next().ok_or_else(bad_reply)?.1)?;
    if let Some((_, total)) = all.iter_mut().find(|it| it.0 == "maxmemory") {
        for (_, reply) in replies {
            let limit = parameters(reply)?
                .into_iter()
                .find(|it| it.0 == "maxmemory");
            let sum = limit.and_then(|it| sum_limits(total, &it.1));
            *total = sum.ok_or_else(bad_reply)?;
        }
    }
    let settings = &task.router.local.settings;
    let pairs = all.into_iter().map(|(name, value)| {
        let value = own_value(settings, &name).unwrap_or(value);
        (Value::bulk(name), Value::bulk(value))
    });
    Ok(Value::Map(pairs.collect()).to_bytes_as(task.lane.protocol))
}

/// Returns the allowed parameters in a reply of either protocol.
fn parameters(reply: Bytes) -> Result<Vec<(String, String)>, Failure> {
    let pair = |name: &Value, value: &Value| {
        // Redis repeats a name as the client has spelled it.
        let name = name.as_str()?.to_ascii_lowercase();
        is_allowed(&name).then_some((name, value.as_str()?.to_owned()))
    };
    match parse(Ok(reply))? {
        Value::Map(pairs) => Ok(pairs.iter().filter_map(|it| pair(&it.0, &it.1)).collect()),
        Value::Array(Some(flat)) => {
            let pairs = flat.chunks_exact(2);
            Ok(pairs.filter_map(|it| pair(&it[0], &it[1])).collect())
        }
        _ => Err(bad_reply()),
    }
}

fn is_allowed(name: &str) -> bool {
    NAMES.split(' ').any(|it| it == name) || PREFIXES.split(' ').any(|it| name.starts_with(it))
}

fn own_value(settings: &Settings, name: &str) -> Option<String> {
    Some(match name {
        "databases" => settings.backend_number_databases.to_string(),
        "maxclients" => settings.proxy_max_clients.to_string(),
        "notify-keyspace-events" if !settings.backend_notify_keyspace_events.is_empty() => {
            settings.backend_notify_keyspace_events.clone()
        }
        "timeout" => settings
            .session_recv_timeout
            .duration()
            .as_secs()
            .to_string(),
        "slowlog-log-slower-than" => match settings.slow_after() {
            u64::MAX => "-1".to_owned(),
            micros => micros.to_string(),
        },
        "slowlog-max-len" => settings.slowlog_max_len.to_string(),
        _ => return None,
    })
}
