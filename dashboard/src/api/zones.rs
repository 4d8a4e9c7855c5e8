//! The roles of zones, switches and takeovers.

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::{get, put};
use codis_core::sites::Role;
use codis_runtime::http::json;

use super::audited::is_forced;
use super::call::Call;
use super::{App, Reply, warned};
use crate::base::failure::Failure;
use crate::operations::zones;

/// Returns these routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/zone/role/{xauth}/{zone}/{role}", put(assign))
        .route("/zone/switch/{xauth}/{zone}", put(switch))
        .route("/zone/takeover/{xauth}/{zone}", get(plan_takeover))
        .route("/zone/takeover/{xauth}/{zone}", put(take_over))
        .route("/zone/skip/{xauth}", put(skip))
}

async fn assign(call: Call, RawQuery(query): RawQuery) -> Reply {
    let invalid = || Failure::new("invalid role: expected preferred, active or standby");
    let role = Role::parse(call.text("role")?).ok_or_else(invalid)?;
    let (what, is_forced) = ((call.text("zone")?, role), is_forced(query.as_deref())?);
    Ok(warned(
        zones::assign(&call.context, call.audit(), what, is_forced).await?,
    ))
}

async fn switch(call: Call, RawQuery(query): RawQuery) -> Reply {
    let (zone, is_forced) = (call.text("zone")?, is_forced(query.as_deref())?);
    Ok(warned(
        zones::switch(&call.context, call.audit(), zone, is_forced).await?,
    ))
}

async fn plan_takeover(call: Call) -> Reply {
    let (_, plan) = zones::plan_takeover(&call.context, call.text("zone")?).await?;
    Ok(json(&plan))
}

async fn take_over(call: Call, RawQuery(query): RawQuery) -> Reply {
    let (zone, is_forced) = (call.text("zone")?, is_forced(query.as_deref())?);
    let done = zones::take_over(&call.context, call.audit(), zone, is_forced).await?;
    Ok(json(&done))
}

async fn skip(call: Call, RawQuery(query): RawQuery) -> Reply {
    let is_forced = is_forced(query.as_deref())?;
    Ok(warned(
        zones::skip(&call.context, call.audit(), is_forced).await?,
    ))
}
