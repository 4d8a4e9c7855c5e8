//! TLS on an HTTP port.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::{StatusCode, header};
use tokio::net::TcpStream;

use crate::tls::{self, HANDSHAKE_MAX, Mode, Stream, Tls};

/// The least time between two warnings about failed handshakes.
const WARN_EVERY: Duration = Duration::from_secs(10);
const TLS_REQUIRED: &str = "this port requires TLS: use https, or set tls_http to `on` \
                            (--tls-http, CODIS_TLS_HTTP)\n";

/// An extension of the requests that arrived over TLS.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// Accepts the connections of a port that has TLS.
pub(super) struct Secure {
    mode: Mode,
    tls: Arc<Tls>,
    warned: Mutex<Option<Instant>>,
}

impl Secure {
    /// Returns `None` if the process has no TLS for HTTP.
    pub(crate) fn of_process() -> Option<Self> {
        tls::http_port().map(|(mode, tls)| Self {
            mode,
            tls,
            warned: Mutex::new(None),
        })
    }

    /// Returns the stream and the routes that serve it: plaintext may get only an explanation.
    pub(super) async fn accept(
        &self,
        tcp: TcpStream,
        peer: SocketAddr,
        routes: Router,
    ) -> Option<(Stream, Router)> {
        let accepted = self.stream(tcp).await;
        let stream = accepted.inspect_err(|error| self.log(peer, error)).ok()?;
        if stream.is_tls() || self.mode == Mode::Mixed {
            return Some((stream, routes));
        }
        let close = [(header::CONNECTION, "close")];
        let refusal = (StatusCode::UPGRADE_REQUIRED, close, TLS_REQUIRED);
        Some((stream, Router::new().fallback(refusal)))
    }

    async fn stream(&self, tcp: TcpStream) -> io::Result<Stream> {
        if !tokio::time::timeout(HANDSHAKE_MAX, tls::starts_handshake(&tcp)).await?? {
            return Ok(Stream::Plain(tcp));
        }
        let acceptor = self.tls.acceptor().ok_or(io::ErrorKind::Unsupported)?;
        Stream::accept(&acceptor, tcp).await
    }

    fn log(&self, peer: SocketAddr, error: &io::Error) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if tls::is_failure(error) && warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!(%peer, %error, "http handshake failed");
        } else {
            tracing::debug!(%peer, %error, "http handshake failed");
        }
    }
}
