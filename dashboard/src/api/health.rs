//! The product's status and traffic, acknowledgements of findings, and failover pauses.

use std::cmp::Reverse;
use std::time::Duration;

use axum::Router;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::routing::{get, put};
use codis_core::api::SlowLog;
use codis_runtime::http::json;
use codis_topom::edit;
use futures_util::future::join_all;
use serde::Deserialize;

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::Failure;
use crate::operations::maintenance::{self, PAUSE_MAX};
use crate::watchers::stats;

/// The maximum length of a note, in characters.
const NOTE_MAX: usize = 200;
/// How long a proxy may take to send its slow log, and how many entries are returned in total.
const SLOW_LOG_WAIT: Duration = Duration::from_millis(800);
const SLOW_LOG_MAX: usize = 256;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Options {
    since: i64,
    pub note: String,
}

pub(super) type Given = Result<Query<Options>, QueryRejection>;

/// Pages below the root.
pub(crate) fn pages() -> Router<App> {
    Router::new()
        .route("/topom/status", get(status))
        .route("/topom/series", get(series))
}

/// Calls below `/api/topom`.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/slowlog/{xauth}", get(slow_log))
        .route("/findings/ack/{xauth}/{id}", put(acknowledge))
        .route("/findings/unack/{xauth}/{id}", put(unacknowledge))
        .route("/group/pause/{xauth}/{gid}/{seconds}", put(pause))
        .route("/group/resume/{xauth}/{gid}", put(resume))
}

pub(super) fn options(given: Given) -> Result<Options, Failure> {
    let Query(options) = given.map_err(|error| Failure::new(error.body_text()))?;
    let note = &options.note;
    if note.chars().count() > NOTE_MAX || note.contains(char::is_control) {
        let text = format!("invalid note: expected one line of at most {NOTE_MAX} characters");
        return Err(Failure::new(text));
    }
    Ok(options)
}

async fn status(call: Call) -> Reply {
    Ok(json(&stats::status(&call.context)))
}

async fn series(call: Call, given: Given) -> Reply {
    let points = call.context.health.series().since(options(given)?.since);
    Ok(json(&points))
}

async fn slow_log(call: Call) -> Reply {
    let cluster = call.context.state.cluster();
    let reads = cluster.proxies().map(async |proxy| {
        let read = tokio::time::timeout(SLOW_LOG_WAIT, call.context.proxies.slow_log(proxy));
        (&proxy.admin_addr, read.await)
    });
    let mut log = SlowLog::default();
    for (addr, read) in join_all(reads).await {
        let Ok(Ok(mut requests)) = read else {
            log.missing.push(addr.clone());
            continue;
        };
        requests.iter_mut().for_each(|it| it.proxy.clone_from(addr));
        log.requests.append(&mut requests);
    }
    log.requests.sort_by_key(|it| Reverse((it.time, it.id)));
    log.requests.truncate(SLOW_LOG_MAX);
    Ok(json(&log))
}

async fn acknowledge(call: Call, given: Given) -> Reply {
    let (id, note) = (call.text("id")?.to_owned(), options(given)?.note);
    done(maintenance::acknowledge(&call.context, call.audit(), id, note).await)
}

async fn unacknowledge(call: Call) -> Reply {
    let id = call.text("id")?.to_owned();
    let cluster = call.context.state.cluster();
    if !cluster.maintenance().acknowledged.contains_key(&id) {
        return Err(Failure::new(format!("finding `{id}` is not acknowledged")));
    }
    call.edit(move |cluster| Ok(edit::acknowledge(cluster, id, None)))
        .await
}

async fn pause(call: Call, given: Given) -> Reply {
    let (group, seconds) = (call.group()?, call.integer("seconds")?);
    if seconds < 1 || seconds.unsigned_abs() > PAUSE_MAX.as_secs() {
        let text = format!("invalid seconds = {seconds}: a pause lasts from 1 s to 24 h");
        return Err(Failure::new(text));
    }
    let pause = Some((seconds, options(given)?.note));
    done(maintenance::pause(&call.context, call.audit(), group, pause).await)
}

async fn resume(call: Call) -> Reply {
    done(maintenance::pause(&call.context, call.audit(), call.group()?, None).await)
}
