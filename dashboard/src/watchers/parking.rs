//! Notes at each server whether it starts parked as a master, and restores the reads that such a
//! start has turned off. [`codis_topom::parking`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::server_settings::NOTE_SETTING;
use codis_core::topology::OPENS_PARKED_FIELD;
use codis_runtime::beat;
use codis_runtime::peer::Error;
use codis_topom::parking::{changes, should_park};
use futures_util::future::join_all;
use redis::cmd;
use tokio::time::Instant;

use crate::peers::identities::setting;
use crate::peers::orders;
use crate::term::context::Context;
use crate::term::polls::identities::Polled;

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// How often a note is read without a reason, to find changes by hand.
const READ_EVERY: Duration = Duration::from_secs(30);
const RETRY_EVERY: Duration = Duration::from_secs(2);
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The last attempt to update the note of a server.
struct Visit {
    polled: Polled,
    parks: Option<bool>,
    repeat_at: Instant,
    has_failed: bool,
}

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut visits = BTreeMap::<String, Visit>::new();
    loop {
        beat::next(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        let sentinels = cluster.sentinel().servers.iter();
        let can_open = sentinels.map(|addr| context.polls.sentinel_shows(addr, OPENS_PARKED_FIELD));
        let parks = should_park(cluster.fence().sync, &Vec::from_iter(can_open));
        let (mut due, mut known) = (Vec::new(), std::mem::take(&mut visits));
        for server in cluster.groups().flat_map(|group| &group.servers) {
            let addr = &server.addr;
            visits.extend(known.remove_entry(addr));
            let last = visits.get(addr);
            let is_current = |polled: &Polled| {
                last.is_some_and(|it| {
                    it.polled == *polled && it.parks == parks && Instant::now() < it.repeat_at
                })
            };
            // Only `codis-server-start` reads the note, and its servers have ids.
            let polled = context.polls.identity_of(addr);
            if let Some(polled) = polled.filter(|it| it.has_id && !is_current(it)) {
                let had_failed = last.is_some_and(|it| it.has_failed);
                due.push(visit(&context, addr, polled, parks, had_failed));
            }
        }
        if !due.is_empty() {
            let _turn = context.configuring.acquire().await;
            visits.extend(join_all(due).await);
        }
    }
}

async fn visit(
    context: &Context,
    addr: &str,
    polled: Polled,
    parks: Option<bool>,
    had_failed: bool,
) -> (String, Visit) {
    let outcome = update(context, addr, parks, had_failed).await;
    if let (Err(error), false) = (&outcome, had_failed)
        && error.is_refusal()
    {
        tracing::warn!(server = addr, %error, "cannot note whether it starts parked; retrying");
    }
    let has_failed = outcome.is_err();
    let repeat_at = Instant::now() + if has_failed { RETRY_EVERY } else { READ_EVERY };
    (
        addr.to_owned(),
        Visit {
            polled,
            parks,
            repeat_at,
            has_failed,
        },
    )
}

/// After an attempt that `had_failed`, the note may be in force without being saved.
async fn update(
    context: &Context,
    addr: &str,
    parks: Option<bool>,
    had_failed: bool,
) -> Result<(), Error> {
    let mut peer = context.connect(addr, ANSWER_MAX).await?;
    let Some(note) = setting(&mut peer, NOTE_SETTING).await? else {
        return Ok(());
    };
    // The poll may be that of an earlier process.
    let info = peer.info().await?;
    let is_serving = info.get("master_link_status").is_none_or(|it| it == "up");
    let changes = changes(&note, parks, is_serving);
    for (name, value) in &changes {
        orders::may_order(context)?;
        peer.call::<()>(cmd("CONFIG").arg("SET").arg(name).arg(value))
            .await?;
    }
    if had_failed || !changes.is_empty() {
        peer.call::<()>(cmd("CONFIG").arg("REWRITE")).await?;
    }
    Ok(())
}
