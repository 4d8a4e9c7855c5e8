//! The routes that every daemon serves in addition to its own.
//!
//! `/live`: the process is running. `/ready`: it can accept traffic. `/metrics`: Prometheus
//! metrics. `/certificates`: the validity of its TLS certificates. `PUT /loglevel/{level}`, from
//! this host only: sets the log level.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};

use super::reply::{ApiError, json, ok};
use crate::metrics::{self, Metrics};
use crate::{telemetry, tls};

type Ready = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;
type Remark = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Builds the standard routes.
#[derive(Clone)]
pub struct Standard {
    metrics: Metrics,
    ready: Ready,
    remark: Remark,
    log: Option<telemetry::Handle>,
}

impl Standard {
    /// Creates routes that serve `metrics` and always report ready.
    pub fn new(metrics: Metrics) -> Self {
        Self {
            metrics,
            ready: Arc::new(|| Ok(())),
            remark: Arc::new(|| None),
            log: None,
        }
    }

    /// Sets the check behind `/ready`; its error is the reason for not being ready.
    #[must_use]
    pub fn ready(mut self, ready: impl Fn() -> Result<(), String> + Send + Sync + 'static) -> Self {
        self.ready = Arc::new(ready);
        self
    }

    /// Adds a warning to a successful `/ready` response, for problems that still need attention.
    #[must_use]
    pub fn remark(mut self, remark: impl Fn() -> Option<String> + Send + Sync + 'static) -> Self {
        self.remark = Arc::new(remark);
        self
    }

    /// Allows clients on this host to change the log level.
    #[must_use]
    pub fn log(mut self, log: telemetry::Handle) -> Self {
        self.log = Some(log);
        self
    }

    /// Returns the routes, to be merged with the daemon's own.
    pub fn routes(self) -> Router {
        let Self {
            metrics,
            ready,
            remark,
            log,
        } = self;
        let routes = Router::new()
            .route("/live", get(|| async { "live\n" }))
            .route(
                "/certificates",
                get(|| async { json(&tls::certificates()) }),
            )
            .route(
                "/ready",
                get(move || async move { readiness(&ready, &remark) }),
            )
            .route(
                "/metrics",
                get(move |headers: HeaderMap| async move {
                    metrics::answer(&headers, metrics.encode())
                }),
            );
        match log {
            None => routes,
            Some(log) => {
                routes.route(
                    "/loglevel/{level}",
                    put(
                        move |ConnectInfo(peer): ConnectInfo<SocketAddr>,
                              Path(level): Path<String>| {
                            async move { set_level(peer, &level, &log) }
                        },
                    ),
                )
            }
        }
    }
}

impl fmt::Debug for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Standard").finish_non_exhaustive()
    }
}

fn readiness(ready: &Ready, remark: &Remark) -> Response {
    match ready() {
        Ok(()) => {
            let remark = remark().map_or_else(String::new, |remark| format!("{remark}\n"));
            format!("ready\n{remark}").into_response()
        }
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {why}\n"),
        )
            .into_response(),
    }
}

fn set_level(peer: SocketAddr, level: &str, log: &telemetry::Handle) -> Result<Response, ApiError> {
    if !peer.ip().is_loopback() {
        return Err(ApiError::new(
            "the log level can only be changed from this host",
        ));
    }
    log.set_level(level.parse()?);
    Ok(ok())
}
