//! The HTTP/2 connection to one server. It performs its own TLS handshake, because tonic's keeps
//! the certificates that it was built with.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use codis_runtime::tls::{self, Stream};
use etcd_client::{Channel, Error as Fault};
use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::transport::{Endpoint, Uri};
use tower_service::Service;

use crate::tls::Certificates;

/// The timeout for connecting to one server and probing it.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(2);
/// The keep-alive interval of a connection with a pending call or a watch. etcd allows one probe in
/// 5 s, and none on an idle connection; it closes a connection that sends more.
const PROBE_PERIOD: Duration = Duration::from_secs(6);
/// The timeout of a keep-alive probe.
const PROBE_MAX: Duration = Duration::from_secs(3);

/// Returns a channel to `url`, which connects at its first call.
pub(crate) fn open(url: &str, certificates: Option<&Certificates>) -> Result<Channel, Fault> {
    // With `https`, tonic would add a handshake of its own.
    let endpoint = Endpoint::from_shared(url.replacen("https://", "http://", 1))?
        .origin(url.parse()?)
        .connect_timeout(CONNECT_MAX)
        .tcp_keepalive(Some(PROBE_PERIOD))
        .http2_keep_alive_interval(PROBE_PERIOD)
        .keep_alive_timeout(PROBE_MAX)
        .keep_alive_while_idle(false);
    Ok(Channel::Tonic(match certificates {
        Some(certificates) => endpoint.connect_with_connector_lazy(Connector(certificates.clone())),
        None => endpoint.connect_lazy(),
    }))
}

/// Returns why TLS with `url` fails, if it does.
///
/// In TLS 1.3 a server rejects a client certificate after the handshake, and HTTP/2 reports that
/// only as a closed connection. This reads the server's first message on a new one.
pub(crate) async fn diagnose(url: &str, certificates: &Certificates) -> Option<String> {
    let uri = url.parse().ok()?;
    let first_read = async {
        match connect(certificates, uri).await {
            Ok(mut stream) => stream.read(&mut [0]).await.err().filter(tls::is_failure),
            Err(error) => (error.kind() != io::ErrorKind::NotConnected).then_some(error),
        }
    };
    let error = timeout(CONNECT_MAX, first_read).await.ok()??;
    Some(certificates.explain(&error))
}

/// Opens a TLS connection. A failure of TCP has the kind `NotConnected`.
async fn connect(certificates: &Certificates, uri: Uri) -> io::Result<Stream> {
    let (tcp, host) = (dial(&uri).await?, uri.host().unwrap_or_default());
    certificates.handshake(host, tcp, &[b"h2"]).await
}

/// Opens a connection for a plain HTTP request.
pub(crate) async fn connect_http1(
    url: &str,
    certificates: Option<&Certificates>,
) -> Option<Stream> {
    let uri: Uri = url.parse().ok()?;
    let (tcp, host) = (dial(&uri).await.ok()?, uri.host()?);
    match certificates {
        Some(certificates) => certificates.handshake(host, tcp, &[]).await.ok(),
        None => Some(Stream::Plain(tcp)),
    }
}

async fn dial(uri: &Uri) -> io::Result<tokio::net::TcpStream> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_keepalive(Some(PROBE_PERIOD));
    let tcp = connector.call(uri.clone()).await;
    let tcp = tcp.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error))?;
    Ok(tcp.into_inner())
}

struct Connector(Certificates);

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let certificates = self.0.clone();
        Box::pin(async move { connect(&certificates, uri).await.map(TokioIo::new) })
    }
}
