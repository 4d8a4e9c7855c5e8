//! Routes for records that the running product contradicts.

use axum::Router;
use axum::routing::{post, put};
use codis_core::api::RecoveryRequest;
use codis_runtime::http::{JsonBody, json, ok};

use super::call::Call;
use super::{App, Reply};
use crate::base::failure::Failure;
use crate::operations::recover;
use crate::peers::witnesses;

/// The routes below `/api/topom` that change the records.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/records/recover/{xauth}", put(recover))
        .route("/records/keep/{xauth}", put(keep))
}

/// The route by which a proxy that no dashboard calls offers itself as a witness.
pub(crate) fn queries() -> Router<App> {
    Router::new().route("/records/witness/{xauth}/{addr}", post(witness))
}

async fn recover(call: Call, JsonBody(request): JsonBody<RecoveryRequest>) -> Reply {
    Ok(json(
        &recover::recover(&call.context, call.audit(), request).await?,
    ))
}

async fn keep(call: Call, JsonBody(request): JsonBody<RecoveryRequest>) -> Reply {
    Ok(json(
        &recover::keep(&call.context, call.audit(), request).await?,
    ))
}

async fn witness(call: Call) -> Reply {
    let met = call.context.proxies.meet(call.text("addr")?).await;
    met.map_err(|it| Failure::new(it.to_string()))?;
    let examined = witnesses::examine_proxy(&call.context, call.text("addr")?).await;
    examined.map_err(Failure::new)?;
    Ok(ok())
}
