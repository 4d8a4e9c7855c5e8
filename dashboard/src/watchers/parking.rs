//! Notes at each server whether it starts parked as a master, and restores the reads that such a
//! start has turned off. [`codis_topom::servers::parking`] decides.

use std::sync::Arc;

use codis_core::server_settings::NOTE_SETTING;
use codis_runtime::beat;
use codis_runtime::peer::Error;
use codis_topom::servers::parking::changes;
use futures_util::future::join_all;
use redis::cmd;

use super::visits::{ANSWER_MAX, CHECK_EVERY, Visits};
use crate::peers::identities::setting;
use crate::peers::orders;
use crate::term::context::Context;

/// Runs until the term ends.
pub(crate) async fn manage(context: Arc<Context>) {
    let mut visits = Visits::new();
    loop {
        beat::next(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        // Only sentinels that keep in-sync sets open a parked master.
        let parks = cluster.fence().sync && cluster.has_sentinels();
        let due = visits.due(&cluster, |addr| {
            // Only `codis-server-start` reads the note, and its servers have ids.
            let polled = context.polls.identity_of(addr).filter(|it| it.has_id)?;
            Some((polled, parks))
        });
        if due.is_empty() {
            continue;
        }
        let _turn = context.configuring.acquire().await;
        let updates = due.iter();
        let updates =
            updates.map(|(addr, _)| update(&context, addr, parks, visits.has_failed(addr)));
        let outcomes = join_all(updates).await;
        for (server, outcome) in due.into_iter().zip(outcomes) {
            visits.note(server, "note whether it starts parked", outcome.err());
        }
    }
}

/// After an attempt that `had_failed`, the note may be in force without being saved.
async fn update(context: &Context, addr: &str, parks: bool, had_failed: bool) -> Result<(), Error> {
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
