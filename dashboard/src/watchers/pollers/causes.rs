//! Finds the commands that keep a replica out of its in-sync set, so that findings can name them.
//!
//! Only the names are kept: arguments are the users' data.

use std::collections::BTreeSet;

use codis_core::paths::monitor_name;
use codis_findings::{SKIPPED_COMMANDS, SLOW_COMMAND};
use codis_runtime::peer::{Error, Info, Peer};
use redis::{FromRedisValue, Value, cmd};

use super::ANSWER_MAX;
use crate::term::context::Context;
use crate::term::polls::unixtime;

/// A shorter command cannot make a member late.
const SLOW_MICROS: i64 = 200_000;
/// For how long a slow command is named.
const RECENT_SECONDS: i64 = 60;
const SLOWLOG_ENTRIES: usize = 16;
const NAME_MAX: usize = 64;

/// A field for the server's statistics, and its value.
pub(crate) type Cause = (&'static str, String);

/// Returns the cause for the server at `addr`. A healthy one gets no request.
pub(crate) async fn find(context: &Context, addr: &str, info: &Info) -> Option<Cause> {
    info.field("master_host")?;
    let cluster = context.state.cluster();
    let (group, _) = cluster.find_server(addr)?;
    let name = monitor_name(&context.settings.product_name, group.id);
    let is_set_empty = context.polls.is_set_empty(&name)?;
    let number = |name| info.field(name)?.parse::<i64>().ok();
    if number("unexpected_error_replies") > Some(0) {
        let names = skipped(context, addr, cluster.master(group.id)).await;
        return Some((SKIPPED_COMMANDS, names.ok()?.join(", ")));
    }
    if !is_set_empty {
        return None;
    }
    let mut replica = context.connect(addr, ANSWER_MAX).await.ok()?;
    let mut request = cmd("SLOWLOG");
    request.arg("GET").arg(SLOWLOG_ENTRIES);
    let log: Vec<Vec<Value>> = replica.call(&request).await.ok()?;
    let now = number("server_time_usec").map_or_else(unixtime, |it| it / 1_000_000);
    Some((SLOW_COMMAND, slowest(&log, now)?))
}

/// Describes the slowest recent entry of `SLOWLOG GET`.
fn slowest(log: &[Vec<Value>], now: i64) -> Option<String> {
    let recent = log.iter().filter_map(|entry| match entry.as_slice() {
        [
            _,
            Value::Int(at),
            Value::Int(micros),
            Value::Array(words),
            ..,
        ] => {
            let is_cause = now.saturating_sub(*at) <= RECENT_SECONDS && *micros >= SLOW_MICROS;
            is_cause.then_some((*micros, text(words.first()?)?))
        }
        _ => None,
    });
    let (micros, name) = recent.max()?;
    Some(format!("{} for {} ms", printable(&name), micros / 1000))
}

/// Returns the write commands that the master has run, and that the replica lacks or has failed.
async fn skipped(context: &Context, replica: &str, master: &str) -> Result<Vec<String>, Error> {
    let mut master = context.connect(master, ANSWER_MAX).await?;
    let used = commands(&mut master, |_| true).await?;
    let used = writes(&mut master, &used).await?;
    let mut replica = context.connect(replica, ANSWER_MAX).await?;
    let known = writes(&mut replica, &used).await?;
    // A write from a client is rejected, which has another counter.
    let has_failed = |it: &str| it.starts_with("failed_calls=") && it != "failed_calls=0";
    let failed = commands(&mut replica, has_failed).await?;
    let failed = writes(&mut replica, &failed).await?;
    let all = used.difference(&known).chain(&failed);
    Ok(all.map(|it| printable(it)).collect())
}

/// Returns the commands of `INFO commandstats` with a counter that passes `test`.
async fn commands(server: &mut Peer, test: fn(&str) -> bool) -> Result<BTreeSet<String>, Error> {
    let text: String = server.call(cmd("INFO").arg("commandstats")).await?;
    let names = text.lines().filter_map(|line| {
        let (name, counters) = line.strip_prefix("cmdstat_")?.split_once(':')?;
        counters.split(',').any(test).then(|| name.to_owned())
    });
    Ok(names.collect())
}

/// Returns those of `names` that the server knows as write commands.
async fn writes(server: &mut Peer, names: &BTreeSet<String>) -> Result<BTreeSet<String>, Error> {
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let entries: Vec<Value> = server.call(cmd("COMMAND").arg("INFO").arg(names)).await?;
    let writes = names.iter().zip(&entries).filter_map(|(name, entry)| {
        let flags = entry.as_sequence()?.get(2)?.as_sequence()?;
        let is_write = flags.iter().filter_map(text).any(|it| it == "write");
        is_write.then(|| name.clone())
    });
    Ok(writes.collect())
}

fn text(value: &Value) -> Option<String> {
    String::from_redis_value_ref(value).ok()
}

fn printable(name: &str) -> String {
    let chars = name.chars().filter(char::is_ascii_graphic).take(NAME_MAX);
    chars.collect::<String>().to_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_recent_command_is_named_without_its_arguments() {
        let entry = |at, micros, name: &str| {
            let words = [name, "secret"].map(|it| Value::BulkString(it.into()));
            let numbers = [1, at, micros].map(Value::Int);
            [&numbers[..], &[Value::Array(words.into())]].concat()
        };
        let log = [
            entry(100, 9_000_000, "sort"),
            entry(150, 700_000, "ke\r\nys"),
            entry(200, 20_000, "get"),
            vec![Value::Nil],
        ];
        assert_eq!(slowest(&log, 200).as_deref(), Some("KEYS for 700 ms"));
        assert_eq!(slowest(&log, 211), None);
    }
}
