//! The connector of HTTP clients.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_util::rt::TokioIo;
use tower_service::Service;

use crate::tls::{self, Stream};

/// Connects within `limit`, which includes the name lookup and the TLS handshake.
pub(super) async fn connect(addr: &str, limit: Duration) -> io::Result<TokioIo<Stream>> {
    match tokio::time::timeout(limit, tls::http_dialer().http(addr)).await {
        Ok(stream) => stream.map(TokioIo::new),
        Err(_) => {
            let text = format!("no connection within {limit:?}");
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        }
    }
}

/// Returns the URL of `path` at `addr` for messages.
pub(super) fn shown(addr: &str, path: &str) -> String {
    super::masked(&format!("{}://{addr}{path}", super::scheme()))
}

/// [`connect`] for a connection pool. The TLS policy decides, not the scheme of the URL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dial {
    pub limit: Duration,
}

impl Service<Uri> for Dial {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let (host, limit) = (to.host().unwrap_or_default(), self.limit);
        let addr = format!("{host}:{}", to.port_u16().unwrap_or(80));
        Box::pin(async move { connect(&addr, limit).await })
    }
}
