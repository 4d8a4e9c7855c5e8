//! The dashboard of Codis 3.2, whose errors have only texts.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::api::Stats;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Change, Code, Confirmation, Outcome, RETRY_PAUSE};
use crate::http::{Client, percent_decoded};

const PROXY_BEHIND: &str = "resync slots failed";
const CONFIRM_MAX: Duration = Duration::from_secs(5);

pub(super) fn is_offline(text: &str) -> bool {
    text.starts_with("topom is not online") || text.starts_with("use of closed topom")
}

/// Returns what the text of an error proves.
pub(super) fn classify(text: &str) -> (Outcome, Option<Code>) {
    let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    if text.ends_with(PROXY_BEHIND) {
        (Outcome::Unknown, Some(Code::ProxiesBehind))
    } else if has(&["load leader failed", "lost the leadership"]) {
        (Outcome::Unknown, Some(Code::Deposed))
    } else if has(&["can't be added:", "can't be sync"]) {
        let is_temporary = has(&["try again", "does not answer"]);
        (Outcome::Refused, (!is_temporary).then_some(Code::Unfit))
    } else if has(&["nothing was changed", "already exist", "doesn't exist"]) {
        (Outcome::Refused, None)
    } else {
        (Outcome::Unknown, None)
    }
}

/// Waits for the proxies after the change at `path`. Only a resync shows that they have the slots.
pub(super) async fn confirm(
    client: &Client,
    addr: &str,
    xauth: &str,
    (path, body): (&str, Option<&Value>),
    change: &mut Change,
) {
    let route = path.split('?').next().unwrap_or_default();
    // A resync of another group would make Codis 3.2 publish that group's pending changes.
    let resync = |group: &str| format!("/api/topom/group/resync/{xauth}/{group}?wait=5");
    let resyncs = match Vec::from_iter(route.split('/').skip(3))[..] {
        ["group", "resync-all", _] => BTreeSet::from([route.to_owned()]),
        ["group", "resync", _, group] => BTreeSet::from([resync(group)]),
        ["group", "promote", _, group, server] => {
            // Codis 3.2 returns the same text before and after it has changed the master.
            let stats = client.get(addr, &format!("/api/topom/stats/{xauth}")).await;
            if !stats.is_ok_and(|stats| is_master(&stats, percent_decoded(server))) {
                return;
            }
            BTreeSet::from([resync(group)])
        }
        ["slots", "assign", ..] => {
            let slots = body.and_then(Value::as_array).into_iter().flatten();
            slots
                .map(|slot| resync(&slot["group_id"].to_string()))
                .collect()
        }
        _ => return,
    };
    change.outcome = Outcome::Stored;
    let deadline = Instant::now() + CONFIRM_MAX;
    for resync in resyncs {
        while let Err(error) = client.put::<Value>(addr, &resync).await {
            if Instant::now() >= deadline || !error.to_string().ends_with(PROXY_BEHIND) {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
    change.confirm(Confirmation::default());
}

fn is_master(stats: &Stats, server: Option<String>) -> bool {
    let mut masters = stats
        .group
        .models
        .iter()
        .filter_map(|group| group.servers.first());
    masters.any(|master| Some(&master.addr) == server.as_ref())
}
