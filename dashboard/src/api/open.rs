//! Read-only routes for the overview, statistics and slots.

use axum::Router;
use axum::routing::get;
use codis_runtime::http::json;
use codis_topom::proxies::form;

use super::call::{Authorized, Call};
use super::{App, Reply};
use crate::watchers::{sentinels, stats};

/// Pages below the root.
pub(crate) fn pages() -> Router<App> {
    Router::new()
        .route("/topom", get(overview))
        .route("/topom/model", get(model))
        .route("/topom/stats", get(statistics))
        .route("/topom/slots", get(slots))
        .route("/topom/slots/ranges", get(ranges))
        .route("/topom/failovers", get(failovers))
}

/// Calls below `/api/topom`.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/model", get(model))
        .route("/stats/{xauth}", get(statistics))
        .route("/slots/{xauth}", get(slots))
}

async fn overview(call: Call) -> Reply {
    Ok(json(&stats::overview(&call.context)))
}

async fn model(authorized: Authorized) -> Reply {
    Ok(json(authorized.app.model()))
}

async fn statistics(call: Call) -> Reply {
    let agent = call.audit().who.agent;
    call.context.polls.handle_reader(agent.as_deref());
    Ok(json(&stats::stats(&call.context)))
}

/// Returns the slots as proxies receive them, without the parts that depend on the proxy.
async fn slots(call: Call) -> Reply {
    let method = call.context.settings.migration_method.forward_method();
    Ok(json(&form::all(
        &call.context.state.cluster(),
        method,
        None,
    )))
}

/// Returns the slot owners as ranges: a few lines instead of 1024.
async fn ranges(call: Call) -> Reply {
    Ok(json(&stats::ranges(call.context.state.cluster().slots())))
}

async fn failovers(call: Call) -> Reply {
    Ok(json(&sentinels::failovers(&call.context).await))
}
