//! Keys, clients and their requests. A query takes `POST`, which codis-fe refuses to viewers.

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::{post, put};
use codis_core::api::{ClientFilter, ClientQuery, HotQuery, KeyQuery, MonitorQuery, ScanQuery};
use codis_runtime::http::{JsonBody, json, ok};
use codis_topom::slots::rebalance::Plan;

use super::call::Call;
use super::{App, Reply};
use crate::base::failure::Failure;
use crate::operations::{inspect, key_search, rebalance};

/// Returns the routes that change nothing, and so are not audited.
pub(crate) fn queries() -> Router<App> {
    Router::new()
        .route("/keys/hot/{xauth}", post(hot_keys))
        .route("/keys/find/{xauth}", post(find_key))
        .route("/keys/big/{xauth}", post(big_keys))
        .route("/db/check/{xauth}", post(check_sharding))
        .route("/slots/forecast/{xauth}", post(forecast))
        .route("/clients/{xauth}", post(clients))
        .route("/monitor/{xauth}", post(monitor))
}

/// Returns the other routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/keys/scan/{xauth}/{gid}", put(scan))
        .route("/keys/cancel-scan/{xauth}", put(cancel_scan))
        .route("/db/recheck/{xauth}", put(reset_check))
        .route("/clients/kill/{xauth}/{by}/{whom}", put(kill))
}

async fn hot_keys(call: Call, JsonBody(query): JsonBody<HotQuery>) -> Reply {
    Ok(json(&inspect::hot_keys(&call.context, query).await?))
}

async fn find_key(call: Call, JsonBody(query): JsonBody<KeyQuery>) -> Reply {
    Ok(json(&key_search::find(&call.context, &query).await?))
}

async fn big_keys(call: Call) -> Reply {
    Ok(json(&call.context.scanner.report()))
}

async fn forecast(call: Call, JsonBody(plan): JsonBody<Plan>) -> Reply {
    Ok(json(&rebalance::forecast(&call.context, &plan).await?))
}

async fn check_sharding(call: Call) -> Reply {
    Ok(json(&inspect::check_sharding(&call.context, false).await))
}

async fn reset_check(call: Call) -> Reply {
    call.context.order()?;
    Ok(json(&inspect::check_sharding(&call.context, true).await))
}

async fn clients(call: Call, JsonBody(query): JsonBody<ClientQuery>) -> Reply {
    Ok(json(&inspect::clients(&call.context, &query).await))
}

async fn monitor(call: Call, JsonBody(query): JsonBody<MonitorQuery>) -> Reply {
    Ok(json(&inspect::monitor(&call.context, &query).await))
}

async fn scan(call: Call, RawQuery(query): RawQuery) -> Reply {
    let query = ScanQuery {
        group: call.group_or_all()?,
        masters: query
            .unwrap_or_default()
            .split('&')
            .any(|it| it == "masters=1"),
    };
    Ok(json(&key_search::start_scan(&call.context, query)?))
}

async fn cancel_scan(call: Call) -> Reply {
    call.context.scanner.cancel();
    Ok(ok())
}

async fn kill(call: Call) -> Reply {
    let (mut filter, value) = (ClientFilter::default(), Some(call.text("whom")?.to_owned()));
    match call.text("by")? {
        "id" => filter.ids = vec![call.integer("whom")?.try_into().unwrap_or(0)],
        "addr" => filter.addr = value,
        "host" => filter.host = value,
        "name" => filter.name = value,
        "user" => filter.user = value,
        _ => {
            return Err(Failure::new(
                "invalid by: expected id, addr, host, name or user",
            ));
        }
    }
    Ok(json(&inspect::kill(&call.context, &filter).await?))
}
