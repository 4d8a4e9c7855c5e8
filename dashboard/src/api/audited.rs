//! Middleware that counts every request, and records each change with its result in the audit log.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, MatchedPath, OriginalUri, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use codis_core::audit::USER_HEADER;
use codis_core::server_settings;
use codis_runtime::http::change::Outcome;
use codis_runtime::http::{Cause, percent_decoded};

use super::{App, outcome};
use crate::base::failure::{Failure, Kind};
use crate::term::audit::Origin;
use crate::term::state::Audit;

/// Maximum number of characters recorded of a request's description or of its caller.
const WORDS_MAX: usize = 256;

/// Counts a request by the status of its response.
pub(crate) async fn counted(State(app): State<App>, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let response = next.run(request).await;
    app.counters().answered(&method, response.status());
    response
}

/// Records a request that may change something, with its result. Adds the outcome to the response.
pub(crate) async fn audited(State(app): State<App>, request: Request, next: Next) -> Response {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    if reads || request.extensions().get::<MatchedPath>().is_none() {
        return next.run(request).await;
    }
    let (mut parts, body) = request.into_parts();
    let audit = audit_of(&parts);
    parts.extensions.insert(audit.clone());
    let call = app.audit().begin(audit.clone());
    let mut response = next.run(Request::from_parts(parts, body)).await;
    let traces = call.traces();
    let kind = response.extensions().get::<Kind>().copied();
    let failed = kind.unwrap_or_default().outcome(traces);
    match response.status() {
        StatusCode::OK => call.end(None),
        // The route exists only for another method, so no handler ran.
        StatusCode::METHOD_NOT_ALLOWED => call.forget(),
        status => {
            let cause = response.extensions().get::<Cause>().map_or_else(
                || format!("status {}", status.as_u16()),
                |Cause(cause)| cause.clone(),
            );
            match failed.0 {
                Outcome::Refused => call.end(Some(cause)),
                _ => call.fail(cause),
            }
        }
    }
    let (outcome, code) = match response.status() {
        StatusCode::OK => outcome::of_success(&app, &audit.what, traces).await,
        _ => failed,
    };
    outcome.write(code, response.headers_mut());
    response
}

/// Returns the caller and the description of a request.
pub(crate) fn audit_of(parts: &Parts) -> Audit {
    Audit {
        who: who(parts),
        what: what(parts),
    }
}

/// Returns the peer address, and the client, user and program that the headers name.
fn who(parts: &Parts) -> Origin {
    let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
    let peer = peer.map_or_else(
        || "unknown".to_owned(),
        |ConnectInfo(addr)| addr.to_string(),
    );
    let header = |name| {
        parts
            .headers
            .get(name)
            .and_then(|value| value.to_str().ok())
    };
    let forwarded = header("x-real-ip").or_else(|| header("x-forwarded-for"));
    let user = header(USER_HEADER).filter(|name| !name.is_empty());
    let user = user.and_then(percent_decoded);
    Origin {
        peer,
        forwarded: forwarded.map(shortened),
        agent: header("user-agent").map(shortened),
        user: user.map(|name| shortened(&name.replace(char::is_control, " "))),
    }
}

/// Returns the decoded path below the API without its `xauth` segment, and notes if it was forced.
fn what(parts: &Parts) -> String {
    let whole = parts.extensions.get::<OriginalUri>();
    let path = whole.map_or(parts.uri.path(), |OriginalUri(uri)| uri.path());
    let route = parts.extensions.get::<MatchedPath>();
    let route = route.map_or("", MatchedPath::as_str).split('/');
    // A path has as many segments as its route: no route of the API has a wildcard.
    let named = route.chain(std::iter::repeat(""));
    let mut shown: Vec<String> = path
        .split('/')
        .zip(named)
        .filter(|(_, name)| *name != "{xauth}")
        .map(|(segment, _)| percent_decoded(segment).unwrap_or_else(|| segment.to_owned()))
        .collect();
    // A value that is refused may be a password.
    if let [.., server, set, _, name, value] = &mut shown[..]
        && [&*server, &*set] == ["server", "set"]
        && server_settings::parse(name, value).is_err()
    {
        "***".clone_into(value);
    }
    let shown = shown.join("/");
    let below = shown.strip_prefix("/api/topom/").unwrap_or(&shown);
    let called = shortened(below.trim_matches('/'));
    match is_forced(parts.uri.query()) {
        Ok(true) => format!("{called} forced"),
        Ok(false) | Err(_) => called,
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(WORDS_MAX) {
        None => text.to_owned(),
        Some((end, _)) => format!("{}...", &text[..end]),
    }
}

/// Returns true if the query sets `force` to a non-zero integer.
pub(crate) fn is_forced(query: Option<&str>) -> Result<bool, Failure> {
    let pairs = query.unwrap_or_default().split('&');
    let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
    let Some((_, value)) = pairs.find(|(name, _)| *name == "force") else {
        return Ok(false);
    };
    match value.parse::<i64>() {
        Ok(value) => Ok(value != 0),
        Err(_) => Err(Failure::new("invalid force".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_words_are_cut_between_characters() {
        assert_eq!(shortened("abc"), "abc");
        let long = "\u{e4}".repeat(WORDS_MAX + 1);
        assert_eq!(shortened(&long).chars().count(), WORDS_MAX + 3);
    }
}
