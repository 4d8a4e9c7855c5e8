//! `keys hot`, `keys big` and `keys find`.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_core::api::Code;
use codis_core::api::{BigKeys, Finding, HotKeys, HotQuery, KeyInfo, KeyLoad, KeyQuery};
use codis_core::escape::{escape, unescape};

use super::Dashboard;
use crate::command::{Big, KeysCommand};
use crate::output::{self, Answer, bytes, elapsed, printable, table};
use crate::progress::Bar;

const POLL: Duration = Duration::from_millis(250);
/// How often the progress is printed when there is no bar.
const NOTE_EVERY: Duration = Duration::from_secs(5);
/// Freeing this many elements blocks a server for tens of milliseconds.
const SLOW_TO_FREE: u64 = 100_000;
const FREE_LAZILY: &str = "
Deleting a key with so many elements blocks its server, and can cause a failover. Use UNLINK, or
make sure that the servers free memory in the background:
  codis-admin server set lazyfree-lazy-user-del yes
  codis-admin server set lazyfree-lazy-server-del yes
  codis-admin server set lazyfree-lazy-expire yes
  codis-admin server set lazyfree-lazy-user-flush yes
";

pub(crate) async fn run(dashboard: &Dashboard, command: &KeysCommand) -> anyhow::Result<Answer> {
    match command {
        &KeysCommand::Hot { last, group, limit } => {
            let query = HotQuery {
                seconds: last,
                limit,
                group,
            };
            hot(dashboard, query).await
        }
        KeysCommand::Big(Big { cancel: true, .. }) => dashboard.put("keys/cancel-scan", &[]).await,
        KeysCommand::Big(command) => big(dashboard, command).await,
        KeysCommand::Find { key, db } => {
            let (key, db) = (escaped(key), *db);
            let found: Vec<KeyInfo> = dashboard.query("keys/find", &KeyQuery { key, db }).await?;
            let answer = Answer::lines(key_table(&found), &found)?;
            Ok(answer.unwell_if(!found.iter().any(KeyInfo::exists)))
        }
    }
}

/// Returns an argument in the form of the API. It may have bytes as they are, or as `\xHH`.
pub(crate) fn escaped(argument: &std::ffi::OsStr) -> String {
    let parts = argument.as_bytes().utf8_chunks();
    let parts = parts.map(|it| [&unescape(it.valid()), it.invalid()].concat());
    escape(&Vec::from_iter(parts).concat())
}

/// Returns the lines for stderr about proxies that are not included.
pub(crate) fn missing_notes(missing: &BTreeMap<String, String>) -> String {
    let note = |(proxy, why)| printable(&format!("codis-admin: proxy {proxy} is missing: {why}"));
    missing.iter().map(|it| note(it) + "\n").collect()
}

fn name(key: &str, is_truncated: bool) -> String {
    key.to_owned() + if is_truncated { "..." } else { "" }
}

async fn hot(dashboard: &Dashboard, query: HotQuery) -> anyhow::Result<Answer> {
    let hot: HotKeys = dashboard.query("keys/hot", &query).await?;
    let row = |it: &KeyLoad| {
        vec![
            format!("{:.1}", it.requests),
            bytes(it.bytes as u64),
            it.group.to_string(),
            it.db.to_string(),
            name(&it.key, it.is_truncated),
        ]
    };
    let header = "REQUESTS/S BYTES/S GROUP DB KEY";
    let [requests, bytes] =
        [&hot.by_requests, &hot.by_bytes].map(|it| table(header, it.iter().map(row).collect()));
    let period = elapsed(query.seconds as i64);
    let text = format!("Most requests in the last {period}\n{requests}\nMost bytes\n{bytes}");
    let answer = Answer::lines_and_notes(text, missing_notes(&hot.missing), &hot)?;
    Ok(answer.unwell_if(!hot.missing.is_empty()))
}

/// Adds the hottest key to each finding about an overloaded group. The status itself has no keys,
/// because viewers may read it.
pub(crate) async fn name_hottest(dashboard: &Dashboard, findings: &mut [Finding]) {
    let is_overload = |it: &&mut Finding| it.code == Code::GroupOverloaded.as_str();
    for finding in findings.iter_mut().filter(is_overload) {
        let query = HotQuery {
            group: finding.groups.first().copied(),
            ..HotQuery::default()
        };
        let hot: HotKeys = dashboard
            .query("keys/hot", &query)
            .await
            .unwrap_or_default();
        if let Some(it) = hot.by_requests.first() {
            let (key, db, rate) = (name(&it.key, it.is_truncated), it.db, it.requests);
            finding.detail = format!("hottest key: {key} (database {db}, {rate:.0} requests/s)");
            // A large value fills the network with few requests.
            if let Some(large) = hot.by_bytes.first().filter(|large| large.key != it.key) {
                let (key, db) = (name(&large.key, large.is_truncated), large.db);
                let rate = bytes(large.bytes as u64);
                finding.detail += &format!("; most bytes: {key} (database {db}, {rate}/s)");
            }
        }
    }
}

async fn big(dashboard: &Dashboard, command: &Big) -> anyhow::Result<Answer> {
    let path = dashboard.path("keys/scan", &[&command.group.unwrap_or(0).to_string()]);
    let path = path + if command.masters { "?masters=1" } else { "" };
    let started: i64 = dashboard.put_path(&path).await.context("cannot scan")?;
    let (mut bar, mut noted) = (None, Instant::now());
    let mut big = loop {
        let big: BigKeys = dashboard.query("keys/big", &()).await?;
        ensure!(
            big.started_ms == started,
            "another scan or another leader has replaced this scan: run it again"
        );
        if !big.is_running {
            break big;
        }
        let bar = bar.get_or_insert_with(|| Bar::new("keys", big.total as usize));
        bar.at(big.scanned as usize);
        if !bar.is_seen() && noted.elapsed() >= NOTE_EVERY {
            noted = Instant::now();
            output::note(&format!(
                "codis-admin: {} of {} keys\n",
                big.scanned, big.total
            ));
        }
        tokio::time::sleep(POLL).await;
    };
    big.by_memory.truncate(command.limit);
    big.by_elements.truncate(command.limit);
    let (memory, elements) = (key_table(&big.by_memory), key_table(&big.by_elements));
    let scanned = big.scanned;
    let mut text = format!("Most memory among {scanned} keys\n{memory}\nMost elements\n{elements}");
    if big.by_elements.first().and_then(|key| key.elements) >= Some(SLOW_TO_FREE) {
        text += FREE_LAZILY;
    }
    let note = |(id, why)| printable(&format!("codis-admin: group {id} is incomplete: {why}"));
    let notes = big.incomplete.iter().map(|it| note(it) + "\n").collect();
    Ok(Answer::lines_and_notes(text, notes, &big)?.unwell_if(!big.incomplete.is_empty()))
}

fn key_table(keys: &[KeyInfo]) -> String {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let row = |it: &KeyInfo| {
        vec![
            or_dash(it.memory.map(bytes)),
            or_dash(it.elements.map(|count| count.to_string())),
            it.kind.clone(),
            or_dash(it.ttl_ms.map(|ms| elapsed(ms.div_ceil(1000) as i64))),
            it.group.to_string(),
            it.slot.to_string(),
            it.db.to_string(),
            name(&it.key, it.is_truncated),
        ]
    };
    table(
        "MEMORY ELEMENTS TYPE TTL GROUP SLOT DB KEY",
        keys.iter().map(row).collect(),
    )
}
