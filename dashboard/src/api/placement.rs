//! Zones and spare servers.

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::put;
use codis_topom::edit;

use super::audited::is_forced;
use super::call::Call;
use super::{App, Reply, warned};
use crate::operations::{hosts, spares};

/// Returns these routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/host/zone/{xauth}/{host}", put(set_zone))
        .route("/host/zone/{xauth}/{host}/{zone}", put(set_zone))
        .route("/spare/add/{xauth}/{addr}", put(add))
        .route("/spare/remove/{xauth}/{addr}", put(remove))
}

/// The host need not be known: its processes may register later.
async fn set_zone(call: Call) -> Reply {
    let host = call.text("host")?.to_owned();
    let zone = call.text("zone").ok().map(str::to_owned);
    let is_unused = zone.is_some() && !hosts::is_known(&call.context, &host);
    let warning = is_unused.then(|| format!("no process of the product is on {host} yet"));
    call.edit(move |it| edit::set_zone(it, &host, zone.as_deref()))
        .await?;
    Ok(warned(Vec::from_iter(warning)))
}

async fn add(call: Call, RawQuery(query): RawQuery) -> Reply {
    let (addr, force) = (call.text("addr")?, is_forced(query.as_deref())?);
    let warnings = spares::add(&call.context, call.audit(), addr, force).await?;
    Ok(warned(warnings))
}

async fn remove(call: Call) -> Reply {
    let addr = call.text("addr")?.to_owned();
    let (context, name) = (call.context.clone(), addr.clone());
    call.edit(move |it| edit::remove_spare(it, &name)).await?;
    let released = crate::peers::spare_marks::release(&context, &addr, false).await;
    if let Err(error) = released {
        tracing::info!(server = addr, %error, "another cluster will need --force to add it");
    }
    Ok(super::warned(Vec::new()))
}
