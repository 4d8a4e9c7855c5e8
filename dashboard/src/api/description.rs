//! The description that `codis-admin apply` stores (`docs/design/0057-one-description.md`).

use std::time::Instant;

use axum::Router;
use axum::routing::{get, put};
use codis_core::description::StoredDescription;
use codis_runtime::http::{JsonBody, json};
use codis_topom::edit;
use serde_json::Value;

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::{Failure, Kind};
use crate::base::store;
use crate::term::audit::Changed;
use crate::term::context::Context;
use crate::term::state::Audit;

/// Returns these routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/description/{xauth}", get(read))
        .route("/description/{xauth}/{expected}", put(replace))
}

async fn read(call: Call) -> Reply {
    let read = call.context.store.read_description().await;
    Ok(json(&read.and_then(|it| it.record).map_err(failure)?))
}

async fn replace(call: Call, JsonBody(new): JsonBody<StoredDescription>) -> Reply {
    let expected = call.text("expected")?.to_owned();
    let (context, audit) = (call.context.clone(), call.audit());
    // The write must reach the audit log although its caller disconnects.
    let task = async move { swap(&context, &audit, &expected, &new).await };
    let outcome = call.context.lease.spawn(task).await.ok().flatten();
    done(outcome.ok_or_else(|| Kind::Deposed.failure("the term has ended during the write"))?)
}

async fn swap(
    context: &Context,
    audit: &Audit,
    expected: &str,
    new: &StoredDescription,
) -> Result<(), Failure> {
    let read = context.store.read_description().await.map_err(failure)?;
    let old = read.record.clone().map_err(failure)?;
    if !edit::replace_description(old.as_ref(), expected, new).map_err(Failure::of)? {
        return Ok(());
    }
    let began = Instant::now();
    let outcome = match context.store.swap_description(&read, new).await {
        Ok(true) => Ok(()),
        Ok(false) => {
            let text = "the stored description has changed during this call: read it again";
            return Err(Failure::new(text));
        }
        Err(error) => Err(failure(error)),
    };
    let changed = Changed {
        record: "ha description".to_owned(),
        epoch: 0,
        before: old.as_ref().map_or(Value::Null, summary),
        after: summary(new),
    };
    let error = outcome.as_ref().err().map(ToString::to_string);
    (context.audit).changed(audit, vec![changed], began.elapsed(), error.as_deref());
    outcome
}

/// Returns what the audit log shows of a record.
fn summary(record: &StoredDescription) -> Value {
    serde_json::json!({ "revision": record.revision.id, "hosts": record.hosts.len() })
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn failure(error: store::Error) -> Failure {
    Failure::new(format!("{error}: {}", error.cause))
}
