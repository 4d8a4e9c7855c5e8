//! The connector and the connection pool of HTTP clients.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper::body::Body;
use hyper::http::uri::Scheme;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::{ClientConfig, RootCertStore, crypto::ring};
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::tls::{self, Stream};

/// Shorter than servers keep an idle connection: 75 s in Codis HA, 60 s in Codis 3.2.
const IDLE_MAX: Duration = Duration::from_secs(30);
const IDLE_PER_HOST_MAX: usize = 8;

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

/// Returns the innermost cause of an error. The outer errors only name layers.
pub(super) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

/// Opens the connections of a pool.
#[derive(Clone)]
pub(super) enum Dial {
    /// To programs of the product, by [`connect`] with this limit. The TLS policy of the process
    /// decides whether to encrypt, so URLs always have the scheme `http`.
    Product(Duration),
    /// To other systems. The scheme of the URL decides.
    External(External),
}

impl Dial {
    /// Creates a pool that keeps these connections alive.
    pub(crate) fn into_pool<B: Body<Data: Send> + Send>(self) -> legacy::Client<Self, B> {
        legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(self)
    }
}

impl Service<Uri> for Dial {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let (dial, is_https) = (self.clone(), to.scheme() == Some(&Scheme::HTTPS));
        Box::pin(async move {
            match dial {
                Self::Product(_) if is_https => Err(io::Error::other(
                    "an https URL needs a client for external systems",
                )),
                Self::Product(limit) => {
                    let (host, port) = (to.host().unwrap_or_default(), to.port_u16());
                    connect(&format!("{host}:{}", port.unwrap_or(80)), limit).await
                }
                Self::External(external) => {
                    let lacks_roots = is_https && !external.has_roots;
                    match external.connect(to, is_https).await {
                        Err(error) if lacks_roots => Err(io::Error::other(format!(
                            "{}: this host has no trusted certificates, install ca-certificates",
                            root_cause(&error)
                        ))),
                        stream => stream.map(TokioIo::new),
                    }
                }
            }
        })
    }
}

/// Trusts the host's certificate authorities, and uses none of the product's certificates.
#[derive(Clone)]
pub(super) struct External {
    tcp: HttpConnector,
    tls: TlsConnector,
    has_roots: bool,
}

impl External {
    /// Loads the authorities. `limit` applies to the TCP connection alone.
    pub(super) fn new(limit: Duration) -> Result<Self, rustls::Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let has_roots = !roots.is_empty();
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.set_connect_timeout(Some(limit));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        Ok(Self {
            tcp,
            tls: Arc::new(config).into(),
            has_roots,
        })
    }

    async fn connect(mut self, to: Uri, is_https: bool) -> io::Result<Stream> {
        let tcp = self.tcp.call(to.clone()).await.map_err(io::Error::other)?;
        if !is_https {
            return Ok(Stream::Plain(tcp.into_inner()));
        }
        let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = self.tls.connect(name, tcp.into_inner()).await?;
        Ok(Stream::Tls(Box::new(stream.into())))
    }
}
