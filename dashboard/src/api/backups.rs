//! Routes for `codis-admin backup`.

use axum::Router;
use axum::routing::{post, put};
use codis_core::api::{BackupStatus, CutQuery, CutsQuery, Restored};
use codis_runtime::http::{JsonBody, json};
use codis_topom::edit;

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::Failure;
use crate::watchers::backups::{self, targets};

/// Returns the routes that a backup calls all the time, and so are not audited.
pub(crate) fn queries() -> Router<App> {
    Router::new()
        .route("/backup/cut/{xauth}", post(cut))
        .route("/backup/cuts/{xauth}", post(cuts))
}

/// Returns the other routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/backup/forget/{xauth}/{target}", put(forget))
        .route("/backup/saved/{xauth}", put(saved))
        .route("/backup/restore/{xauth}/{step}", put(restore))
}

async fn cut(call: Call, JsonBody(query): JsonBody<CutQuery>) -> Reply {
    Ok(json(&backups::cut(&call.context, query).await?))
}

async fn cuts(call: Call, JsonBody(query): JsonBody<CutsQuery>) -> Reply {
    Ok(json(&backups::cuts(&call.context, query)?))
}

async fn forget(call: Call) -> Reply {
    done(targets::forget(&call.context, call.audit(), call.text("target")?).await)
}

async fn saved(call: Call, JsonBody(mut status): JsonBody<BackupStatus>) -> Reply {
    check_name(&status.target)?;
    status.followed = false;
    call.edit(move |cluster| Ok(edit::note_backup(cluster, status)))
        .await
}

/// The audit log records the step, as it records each path.
async fn restore(call: Call, JsonBody(restored): JsonBody<Option<Restored>>) -> Reply {
    let Some(restored) = restored else {
        return done(Ok(()));
    };
    check_name(&restored.owner)?;
    call.edit(move |cluster| Ok(edit::note_restore(cluster, restored)))
        .await
}

fn check_name(name: &str) -> Result<(), Failure> {
    let max = crate::term::cuts::TEXT_BYTES_MAX;
    match (1..=max).contains(&name.len()) {
        true => Ok(()),
        false => Err(Failure::new(format!("a name must have 1 to {max} bytes"))),
    }
}
