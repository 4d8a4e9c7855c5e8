//! The routes of codis-fe: it serves some itself and forwards the others to dashboards.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use codis_core::addr::Addr;
use codis_core::api::Status;
use codis_core::audit::USER_HEADER;
use codis_core::json;
use codis_runtime::http::change::{Code, Outcome};
use codis_runtime::http::forward::{ForwardError, Forwarder, Hop};
use codis_runtime::http::{ClientError, Guard, Guarded};
use codis_runtime::metrics::Metrics;
use futures_util::future::join_all;
use prometheus_client::metrics::counter::Counter;
use serde::Deserialize;

use super::assets::Assets;
use super::directory::Directory;
use super::login::{self, Login};
use super::status::{self, Reader, Summary};

/// How long a dashboard may take to accept a connection.
const DIAL_MAX: Duration = Duration::from_secs(10);

/// The counters of codis-fe. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    /// Requests that a dashboard answered.
    pub forwarded: Counter,
    /// Requests that no dashboard answered.
    pub forwards_failed: Counter,
    /// Requests for unknown products.
    pub forwards_refused: Counter,
    /// Reads of the list of products.
    pub list_reads: Counter,
    /// Failed reads of the list of products.
    pub list_reads_failed: Counter,
}

impl Counters {
    /// Creates the counters and registers them with `metrics`.
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let counters = Self::default();
        metrics.counters([
            (
                "forwarded",
                "Calls answered by a dashboard",
                &counters.forwarded,
            ),
            (
                "forwards_failed",
                "Calls that were forwarded and not answered",
                &counters.forwards_failed,
            ),
            (
                "forwards_refused",
                "Calls for unknown products",
                &counters.forwards_refused,
            ),
            (
                "list_reads",
                "Reads of the list of products",
                &counters.list_reads,
            ),
            (
                "list_reads_failed",
                "Reads of the list of products that failed",
                &counters.list_reads_failed,
            ),
        ]);
        counters
    }
}

/// The state that all handlers share.
#[derive(Clone, Debug)]
pub(crate) struct Fe {
    directory: Arc<Directory>,
    assets: Assets,
    forwarder: Forwarder,
    counters: Counters,
    guard: Guard,
    login: Option<Arc<Login>>,
    reader: Arc<Reader>,
}

impl Fe {
    /// Creates a front end for the products in `directory`.
    pub(crate) fn new(directory: Arc<Directory>, assets: Assets, counters: Counters) -> Self {
        Self {
            directory,
            assets,
            forwarder: Forwarder::new(DIAL_MAX),
            counters,
            guard: Guard::new("", ""),
            login: None,
            reader: Arc::default(),
        }
    }

    /// Serves only the callers that `guard` admits. The caller's password is forwarded to the
    /// dashboards.
    #[must_use]
    pub(crate) fn guarded(self, guard: Guard) -> Self {
        Self { guard, ..self }
    }

    /// Requires a login for everything except the static files, `/live` and `/ready`.
    #[must_use]
    pub(crate) fn with_login(self, login: Option<Login>) -> Self {
        let login = login.map(Arc::new);
        Self { login, ..self }
    }
}

/// Builds the router. `standard` has the routes common to all daemons. A call with `?forward=`
/// takes precedence over them, so a dashboard's metrics can be read through codis-fe too.
pub(crate) fn router(fe: Fe, standard: Router) -> Guarded {
    let directory = fe.directory.clone();
    let guard = fe.guard.clone().with_records(move |host| {
        let dashboards = directory.dashboards();
        let mut addrs = dashboards.values().map(|addr| addr.parse::<Addr>());
        addrs.any(|addr| addr.is_ok_and(|addr| addr.host().eq_ignore_ascii_case(host)))
    });
    let routes = Router::new()
        .route("/list", get(list))
        .route("/status", get(status))
        .route("/session", get(async || codis_runtime::http::json(&())))
        .fallback(forward)
        .with_state(fe.clone())
        .merge(standard)
        .layer(middleware::from_fn_with_state(fe.clone(), forward_first))
        .layer(middleware::from_fn_with_state(fe, admit));
    guard.over(routes)
}

/// Serves the static files without authentication, and passes all other calls to the login.
async fn admit(State(fe): State<Fe>, mut request: Request, next: Next) -> Response {
    // Only the login may set the user name that dashboards see.
    request.headers_mut().remove(USER_HEADER);
    let path = request.uri().path();
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    if reads
        && path != "/list"
        && let Some(file) = fe.assets.find(path).await
    {
        return file;
    }
    let is_probe = reads && ["/live", "/ready"].contains(&path) && request.uri().query().is_none();
    match fe.login.filter(|_| !is_probe) {
        Some(login) => login::authorize(State(login), request, next).await,
        None => next.run(request).await,
    }
}

/// Forwards a call with `?forward=` before any route except `/list` can match it.
async fn forward_first(State(fe): State<Fe>, request: Request, next: Next) -> Response {
    if request.uri().path() != "/list" && product(request.uri()).is_some() {
        return forward(State(fe), request).await;
    }
    next.run(request).await
}

#[derive(Deserialize)]
struct StatusQuery {
    product: Option<String>,
}

/// Returns the status of one product, or a summary of each.
async fn status(
    State(fe): State<Fe>,
    Query(query): Query<StatusQuery>,
    headers: HeaderMap,
) -> Response {
    let auth = headers
        .get(header::AUTHORIZATION)
        .and_then(|it| it.to_str().ok());
    let Some(name) = query.product else {
        let names = fe.directory.names().await;
        let summaries = names.iter().map(async |name| {
            let status = fe.status(name, auth).await?;
            Some(
                status
                    .unwrap_or_else(|error| fe.reader.unreadable(name, &error))
                    .into(),
            )
        });
        let mut summaries: Vec<Summary> = join_all(summaries).await.into_iter().flatten().collect();
        status::sort(&mut summaries);
        return codis_runtime::http::json(&summaries);
    };
    match fe.status(&name, auth).await {
        None => StatusCode::FORBIDDEN.into_response(),
        Some(Ok(status)) => codis_runtime::http::json(&status),
        Some(Err(ClientError::Status { code: 401, .. })) => Guard::challenge(),
        Some(Err(error)) => codis_runtime::http::json(&fe.reader.unreadable(&name, &error)),
    }
}

async fn list(State(fe): State<Fe>) -> Response {
    let names = json::encode(&fe.directory.names().await);
    ([(header::CONTENT_TYPE, "text/plain; charset=utf-8")], names).into_response()
}

/// Forwards a call to the dashboard of the product that it names.
async fn forward(State(fe): State<Fe>, request: Request) -> Response {
    let refused = || {
        fe.counters.forwards_refused.inc();
        StatusCode::FORBIDDEN.into_response()
    };
    let Some(name) = product(request.uri()) else {
        return refused();
    };
    let Some(addr) = fe.directory.find(&name).await else {
        return refused();
    };
    let retry = clone_for_retry(&request);
    let mut answer = fe.send(&name, &addr, request).await;
    if answer.as_ref().is_err_and(ForwardError::is_unsent) {
        // The dashboard may have a new address. A call with a body cannot be retried, because the
        // first attempt consumed the body.
        let moved = fe.directory.find_again(&name).await;
        if let (Some(to), Some(request)) = (moved.filter(|to| *to != addr), retry) {
            answer = fe.send(&name, &to, request).await;
        }
    }
    match answer {
        Ok(response) => {
            fe.counters.forwarded.inc();
            response
        }
        Err(error) => {
            fe.counters.forwards_failed.inc();
            tracing::warn!(product = name, "cannot forward the call: {error}");
            let text = format!("dashboard of {name}: {error}\n");
            let mut response = (StatusCode::BAD_GATEWAY, text).into_response();
            match error.is_unsent() {
                true => Outcome::Refused.write(Some(Code::NoLeader), response.headers_mut()),
                false => Outcome::Unknown.write(None, response.headers_mut()),
            }
            response
        }
    }
}

impl Fe {
    /// Returns `None` for an unknown product.
    async fn status(&self, name: &str, auth: Option<&str>) -> Option<Result<Status, ClientError>> {
        let addr = self.directory.find(name).await?;
        let status = self.reader.read(name, &addr, auth).await;
        if status.as_ref().is_err_and(ClientError::is_unsent)
            && let Some(moved) = self
                .directory
                .find_again(name)
                .await
                .filter(|to| *to != addr)
        {
            return Some(self.reader.read(name, &moved, auth).await);
        }
        Some(status)
    }

    async fn send(&self, name: &str, to: &str, request: Request) -> Result<Response, ForwardError> {
        if to.is_empty() {
            let reason = format!("no dashboard of {name} is running: start codis-dashboard");
            let to = "it".to_owned();
            return Err(ForwardError::Connect { to, reason });
        }
        self.forwarder.forward(to, request, &Hop::default()).await
    }
}

/// Returns the product of a call: the first `forward` parameter of its query.
fn product(uri: &Uri) -> Option<String> {
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
    let named = pairs.into_iter().find(|(name, _)| name == "forward");
    named
        .map(|(_, product)| product)
        .filter(|name| !name.is_empty())
}

/// Clones a request for a retry. Returns `None` if it has a body.
fn clone_for_retry(request: &Request) -> Option<Request> {
    if !request.body().is_end_stream() {
        return None;
    }
    let mut retry = Request::default();
    *retry.method_mut() = request.method().clone();
    *retry.uri_mut() = request.uri().clone();
    *retry.headers_mut() = request.headers().clone();
    *retry.extensions_mut() = request.extensions().clone();
    Some(retry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_product_is_the_first_that_the_query_names() {
        let of = |uri: &str| product(&uri.parse().unwrap());
        assert_eq!(of("/topom?forward=a-b.c").as_deref(), Some("a-b.c"));
        assert_eq!(of("/x?y=1&forward=a%20b&forward=c").as_deref(), Some("a b"));
        for none in [
            "/topom",
            "/topom?forward=",
            "/topom?Forward=a",
            "/forward=a",
        ] {
            assert_eq!(of(none), None, "{none}");
        }
    }
}
