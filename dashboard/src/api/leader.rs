//! Decides whether this dashboard serves a call or forwards it to the leader.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use codis_core::api::STATUS_ERROR;
use codis_runtime::http::{json, percent_decoded};

use super::{App, Reply, Role};
use crate::base::failure::Kind;
use crate::term::probes::FAILURES_HEADER;
use crate::term::standby::{LEADER_PATH, OFFER_HEADER, STANDBY_HEADER, Who};

/// Returns the routes of leadership.
pub(crate) fn routes() -> Router<App> {
    Router::new().route(LEADER_PATH, get(who))
}

async fn who(State(app): State<App>, headers: HeaderMap) -> Reply {
    let standby = headers.get(STANDBY_HEADER).and_then(|it| it.to_str().ok());
    if let Some((context, addr)) = app.leading().zip(standby) {
        context.polls.handle_standby(addr);
        let failures = headers
            .get(FAILURES_HEADER)
            .and_then(|value| serde_json::from_str(&percent_decoded(value.to_str().ok()?)?).ok());
        context.polls.set_failed_probes(addr, failures);
        if headers.contains_key(OFFER_HEADER) {
            context.polls.set_offer(addr);
        }
    }
    let who = match &*app.role() {
        Role::Leading(context) => Who {
            leading: true,
            leader: Some(app.model().admin_addr.clone()),
            term: Some(context.lease.term()),
            lease_left_ms: u64::try_from(context.lease.left().as_millis()).ok(),
            records_age_ms: None,
        },
        Role::Standby(standby) => standby.who(),
        Role::Starting | Role::Closed => Who::default(),
    };
    Ok(json(&who))
}

/// Routes a call to the leader, unless it concerns this process. A call in flight is cancelled when
/// the term ends, because this dashboard may no longer act on it.
pub(crate) async fn by_role(State(app): State<App>, request: Request, next: Next) -> Response {
    if is_own(request.uri().path()) {
        return next.run(request).await;
    }
    match &*app.role() {
        Role::Leading(context) => {
            let lease = context.lease.clone();
            let response = tokio::select! {
                response = next.run(request) => response,
                () = lease.over() => return stopped_leading(),
            };
            // After the term has ended, an error does not prove that the call had no effect.
            let refused = response.status().as_u16() == STATUS_ERROR;
            if refused && lease.is_over() {
                return stopped_leading();
            }
            response
        }
        Role::Standby(standby) => standby.answer(request).await,
        Role::Starting | Role::Closed => next.run(request).await,
    }
}

fn stopped_leading() -> Response {
    let text = "this dashboard lost the leadership before it answered: the call may or may not \
                have been carried out; check before you repeat it";
    Kind::Deposed.failure(text).into_response()
}

/// Returns true if a call concerns the process that receives it.
fn is_own(path: &str) -> bool {
    if path == "/" || path.starts_with("/debug") || path == "/topom/model" || path == LEADER_PATH {
        return true;
    }
    let call = path.strip_prefix("/api/topom/").unwrap_or_default();
    ["model", "xping", "shutdown", "loglevel"].contains(&call.split('/').next().unwrap_or_default())
}
