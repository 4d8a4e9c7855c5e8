//! Routes that queue, cancel and throttle migrations, and the rebalance.

use axum::Router;
use axum::http::Uri;
use axum::routing::put;
use codis_runtime::http::json;
use codis_topom::Cluster;
use codis_topom::Edit;
use codis_topom::edit::{self};

use super::call::Call;
use super::{App, Reply};
use crate::base::failure::Failure;
use crate::operations::hosts;
use crate::operations::rebalance::{self, By, Goal};

/// Returns the routes of migrations.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/slots/action/create/{xauth}/{sid}/{gid}", put(create))
        .route(
            "/slots/action/create-some/{xauth}/{src}/{dst}/{num}",
            put(create_some),
        )
        .route(
            "/slots/action/create-range/{xauth}/{beg}/{end}/{gid}",
            put(create_range),
        )
        .route("/slots/action/remove/{xauth}/{sid}", put(remove))
        .route("/slots/action/cancel/{xauth}/{sid}", put(cancel))
        .route(
            "/slots/action/cancel-range/{xauth}/{beg}/{end}",
            put(cancel_range),
        )
        .route(
            "/slots/action/discard/{xauth}/{beg}/{end}/{gid}",
            put(discard),
        )
        .route("/slots/action/interval/{xauth}/{value}", put(interval))
        .route("/slots/action/disabled/{xauth}/{value}", put(disabled))
        .route("/slots/action/accept/{xauth}/{word}/{value}", put(accept))
        .route("/slots/rebalance/{xauth}/{confirm}", put(rebalance))
}

async fn create(call: Call) -> Reply {
    let (sid, gid) = (call.integer("sid")?, call.integer("gid")?);
    queue(call, gid, move |it| edit::create_action(it, sid, gid)).await
}

async fn create_some(call: Call) -> Reply {
    let (from, to) = (call.integer("src")?, call.integer("dst")?);
    let num = call.integer("num")?;
    queue(call, to, move |it| edit::create_some(it, from, to, num)).await
}

async fn create_range(call: Call) -> Reply {
    let (beg, end) = (call.integer("beg")?, call.integer("end")?);
    let gid = call.integer("gid")?;
    queue(call, gid, move |it| edit::create_range(it, beg, end, gid)).await
}

async fn queue(call: Call, to: i64, decide: impl Fn(&Cluster) -> Edit + Send + 'static) -> Reply {
    let to = u32::try_from(to).unwrap_or(0);
    call.edit_judged(|it| it.send_slots(to), decide).await
}

async fn remove(call: Call) -> Reply {
    let sid = call.integer("sid")?;
    call.edit(move |cluster| edit::remove_action(cluster, sid))
        .await
}

/// Responds once the cancellation is stored; the mover then migrates the keys back.
async fn cancel(call: Call) -> Reply {
    let sid = call.integer("sid")?;
    call.edit(move |cluster| edit::cancel_action(cluster, sid))
        .await
}

async fn cancel_range(call: Call) -> Reply {
    let (beg, end) = (call.integer("beg")?, call.integer("end")?);
    call.edit(move |cluster| edit::cancel_range(cluster, beg, end))
        .await
}

/// Responds once the keys are on record as outdated; the mover then deletes them.
async fn discard(call: Call) -> Reply {
    let (beg, end) = (call.integer("beg")?, call.integer("end")?);
    let gid = call.integer("gid")?;
    call.edit(move |cluster| edit::discard_keys(cluster, gid, beg, end))
        .await
}

async fn interval(call: Call) -> Reply {
    let value = call.integer("value")?;
    call.edit(move |cluster| edit::set_interval(cluster, value))
        .await
}

async fn disabled(call: Call) -> Reply {
    let value = call.flag("value")?;
    call.edit(move |cluster| edit::set_disabled(cluster, value))
        .await
}

async fn accept(call: Call) -> Reply {
    let (word, value) = (call.text("word")?.to_owned(), call.flag("value")?);
    if value && !codis_transfer::Caveat::is_word(&word) {
        return Err(Failure::new(
            "no migration stops for that word: codis-admin status shows the right one",
        ));
    }
    call.edit(move |cluster| edit::set_accepted(cluster, &word, value))
        .await
}

/// Responds with the plan, and queues its migrations if it is confirmed.
async fn rebalance(call: Call, uri: Uri) -> Reply {
    let confirmed = call.flag("confirm")?;
    let mut pairs = uri.query().unwrap_or_default().split('&');
    let goal = Goal {
        by: by(&uri)?,
        moves_pinned: match pairs.find_map(|pair| pair.strip_prefix("pinned=")) {
            None | Some("0") => false,
            Some("1") => true,
            Some(_) => return Err(Failure::new("invalid pinned, expected 0 or 1")),
        },
    };
    let mut warnings = Vec::new();
    let plan = if confirmed {
        let plan = rebalance::plan(&call.context, goal).await?;
        let mut harms = hosts::harms(&call.context, |product| {
            plan.values().for_each(|group| product.send_slots(*group));
        });
        harms.extend(rebalance::overfilled(&call.context, &plan).await);
        warnings = call.accept(harms)?;
        rebalance::carry_out(&call.context, call.audit(), goal).await?
    } else {
        rebalance::plan(&call.context, goal).await?
    };
    Ok(super::with_warnings(json(&plan), warnings))
}

/// Parses `?by=`. The default is the number of slots, as in Codis 3.2.
fn by(uri: &Uri) -> Result<By, Failure> {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix("by="));
    match value.unwrap_or("slots") {
        "slots" => Ok(By::Slots),
        "memory" => Ok(By::Memory),
        "keys" => Ok(By::Keys),
        _ => Err(Failure::new("invalid by, expected slots, memory or keys")),
    }
}
