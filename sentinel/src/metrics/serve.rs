//! The HTTP port for `/metrics`, `/live` and `/ready`.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use codis_runtime::http::{self, Guard};
use codis_runtime::metrics::{self, Metrics};
use codis_runtime::secret::Secret;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::tls;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::SentinelMetrics;
use super::exporter::Exporter;
use super::own::Own;
use crate::log::Log;
use crate::port::{Call, Shared};

/// How long the event loop may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The password of the port.
pub(crate) const PASSWORD: Secret = Secret::of("CODIS_ADMIN_AUTH");

/// The state shared by the handlers.
#[derive(Clone)]
struct Scraped {
    shared: Arc<Shared>,
    /// Metrics of the build and the process.
    process: Metrics,
}

/// Opens the port.
///
/// # Errors
///
/// Fails if the address is in use or does not belong to this host.
pub(crate) async fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    let addr = match host.parse::<std::net::Ipv6Addr>() {
        Ok(ip) => format!("[{ip}]:{port}"),
        Err(_) => format!("{host}:{port}"),
    };
    http::bind(&addr).await
}

/// Serves until the process ends. Requires the password in `CODIS_ADMIN_AUTH`, if one is set.
pub(crate) async fn serve(listener: TcpListener, shared: Arc<Shared>, log: Log) {
    let password = match PASSWORD.read_for_port(None) {
        Ok(password) => password,
        Err(error) => return log.warning(&format!("The metrics port is closed: {error}")),
    };
    let options = tls::Flags::default().options();
    let options = options.map(|options| tls::Options {
        redis: tls::Mode::Off,
        ..options
    });
    if let Err(error) = options.and_then(|options| options.install(tls::Role::Server)) {
        return log.warning(&format!("The metrics port is closed: {error}"));
    }
    let scraped = Scraped {
        shared,
        process: Metrics::new("sentinel"),
    };
    let router = Router::new()
        .route("/live", get(|| async { "live\n" }))
        .route("/ready", get(ready))
        .route("/metrics", get(scrape))
        .with_state(scraped);
    let guarded = Guard::read_only(&password).over(router);
    if let Err(error) = http::serve(listener, guarded, Shutdown::new()).await {
        log.warning(&format!("The metrics port is closed: {error}"));
    }
}

/// Requests the metrics from the event loop; `None` if it does not answer in time.
async fn ask(shared: &Shared) -> Option<SentinelMetrics> {
    let (answer, answered) = oneshot::channel();
    let asked = async {
        shared.calls.send(Call::Metrics(answer)).await.ok()?;
        answered.await.ok()
    };
    timeout(ANSWER_TIMEOUT, asked).await.ok().flatten()
}

/// Returns true if the event loop answers in time.
pub(crate) async fn answers(shared: &Shared) -> bool {
    ask(shared).await.is_some()
}

async fn ready(State(scraped): State<Scraped>) -> Response {
    match ask(&scraped.shared).await {
        Some(_) => "ready\n".into_response(),
        None => {
            let text = "not ready: the event loop does not answer\n";
            (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
        }
    }
}

async fn scrape(State(scraped): State<Scraped>, headers: HeaderMap) -> Response {
    let metrics = ask(&scraped.shared).await;
    metrics::answer(&headers, text(metrics, &scraped.process))
}

/// Renders all metrics. Those of `process` come last and terminate the text.
fn text(metrics: Option<SentinelMetrics>, process: &Metrics) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    if let Some(metrics) = &metrics {
        registry.register_collector(Box::new(Own(metrics.clone())));
    }
    registry.register_collector(Box::new(Exporter(metrics)));
    let mut text = String::with_capacity(16 * 1024);
    encode_registry(&mut text, &registry)?;
    text.push_str(&process.encode()?);
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_an_answer_only_redis_up_is_reported() {
        let text = text(None, &Metrics::new("sentinel")).unwrap();
        assert!(text.contains("redis_up 0.0\n"), "{text}");
        assert!(!text.contains("redis_sentinel_masters"), "{text}");
        assert_eq!(text.matches("# EOF\n").count(), 1, "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
