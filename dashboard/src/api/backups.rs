//! Routes for `codis-admin backup`.

use axum::Router;
use axum::routing::{post, put};
use codis_core::api::{CutQuery, CutsQuery};
use codis_runtime::http::{JsonBody, json};

use super::call::Call;
use super::{App, Reply, done};
use crate::backups;

/// Returns the routes that a backup calls all the time, and so are not audited.
pub fn queries() -> Router<App> {
    Router::new()
        .route("/backup/cut/{xauth}", post(cut))
        .route("/backup/cuts/{xauth}", post(cuts))
}

/// Returns the other routes.
pub fn routes() -> Router<App> {
    Router::new().route("/backup/forget/{xauth}/{target}", put(forget))
}

async fn cut(call: Call, JsonBody(query): JsonBody<CutQuery>) -> Reply {
    Ok(json(&backups::cut(&call.context, query).await?))
}

async fn cuts(call: Call, JsonBody(query): JsonBody<CutsQuery>) -> Reply {
    Ok(json(&backups::cuts(&call.context, query)?))
}

async fn forget(call: Call) -> Reply {
    done(backups::forget(&call.context, call.audit(), call.text("target")?).await)
}
