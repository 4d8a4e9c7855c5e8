//! The accept loop, with a connection limit, a timeout for request headers, and graceful shutdown.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use tokio::net::{TcpListener, TcpStream};
use tower_service::Service;

use super::guard::Guarded;
use super::permits::{Answer, Permit, Permits};
use super::secure::{Encrypted, Secure};
use super::wrap::{app, without_slash};
use crate::host::to_listen;
use crate::shutdown::Shutdown;
use crate::tls::Stream;

/// The maximum number of connections. At the limit, the longest idle one is closed.
pub const CONNECTIONS_MAX: usize = 4096;
/// How long requests in flight may continue after shutdown is requested.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(5);
/// The timeout for request headers, which is also the idle timeout. It exceeds that of Codis 3.2
/// clients (60 s), so that the client closes an idle connection first.
const HEAD_MAX: Duration = Duration::from_secs(75);
/// The delay after `accept` has failed, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The delay instead if an idle connection was closed, which frees a descriptor.
const CLOSE_PAUSE: Duration = Duration::from_millis(1);

/// Binds `addr`: `host:port`, or `:port` for all addresses.
///
/// # Errors
/// The address is malformed, in use or not local; the message includes it.
pub async fn bind(addr: &str) -> io::Result<TcpListener> {
    let bound = TcpListener::bind(&*to_listen(addr)).await;
    bound.map_err(|error| io::Error::new(error.kind(), format!("listen on {addr}: {error}")))
}

/// Serves routes until `shutdown` is requested, then waits up to [`DRAIN_MAX`] for requests in
/// flight. A plain [`Router`] gets the guard of a read-only port without a password.
///
/// # Errors
/// The listener's address cannot be read.
pub async fn serve(
    listener: TcpListener,
    routes: impl Into<Guarded>,
    shutdown: Shutdown,
) -> io::Result<()> {
    let addr = listener.local_addr()?;
    let guarded = routes.into();
    guarded.warn_if_open(addr);
    let router = app(guarded);
    let permits = Permits::new(CONNECTIONS_MAX);
    let graceful = GracefulShutdown::new();
    let secure = Secure::of_process().map(Arc::new);
    tracing::info!(%addr, "http server listening");
    let accepting = async {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    // A dual-stack socket reports an IPv4 peer as a mapped IPv6 address.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    let permit = permits.take().await;
                    let client = Accepted {
                        peer,
                        permit,
                        watcher: graceful.watcher(),
                    };
                    let shutdown = shutdown.clone();
                    tokio::spawn(client.run(stream, router.clone(), secure.clone(), shutdown));
                }
                Err(_) if permits.end_one() => tokio::time::sleep(CLOSE_PAUSE).await,
                Err(error) => {
                    tracing::warn!(%addr, %error, "http accept failed");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    };
    tokio::select! {
        () = accepting => {}
        () = shutdown.requested() => {}
    }
    drop(listener);
    Shutdown::within(DRAIN_MAX, "http requests in flight", graceful.shutdown()).await;
    Ok(())
}

/// A connection that counts towards [`CONNECTIONS_MAX`].
struct Accepted {
    peer: SocketAddr,
    permit: Arc<Permit>,
    watcher: Watcher,
}

impl Accepted {
    /// Serves the connection until it closes or is evicted. A handshake counts as idle.
    async fn run(
        self,
        tcp: TcpStream,
        router: Router,
        secure: Option<Arc<Secure>>,
        shutdown: Shutdown,
    ) {
        // Without it small replies wait for the peer's delayed acknowledgement.
        let _ = tcp.set_nodelay(true);
        let (peer, permit) = (self.peer, self.permit.clone());
        let serving = async {
            let accepted = match secure {
                None => Some((Stream::Plain(tcp), router)),
                Some(secure) => tokio::select! {
                    accepted = Box::pin(secure.accept(tcp, peer, router)) => accepted,
                    () = shutdown.requested() => None,
                },
            };
            if let Some((stream, router)) = accepted
                && let Err(error) = self.serve(stream, router).await
            {
                tracing::debug!(%peer, %error, "http connection ended");
            }
        };
        tokio::select! {
            () = serving => {}
            () = permit.given_away() => {
                tracing::debug!(%peer, "idle http connection closed for a new one");
            }
        }
    }

    async fn serve(self, stream: Stream, router: Router) -> hyper::Result<()> {
        let (peer, permit, is_tls) = (self.peer, self.permit, stream.is_tls());
        let service = service_fn(move |request| {
            let busy = permit.busy();
            let mut request: Request = Request::map(request, axum::body::Body::new);
            without_slash(&mut request);
            request.extensions_mut().insert(ConnectInfo(peer));
            if is_tls {
                request.extensions_mut().insert(Encrypted);
            }
            let answered = router.clone().call(request);
            async move {
                let response = answered.await?;
                Ok::<_, Infallible>(response.map(|body| Answer::new(body, busy)))
            }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_MAX)
            .serve_connection(TokioIo::new(stream), service);
        self.watcher.watch(connection).await
    }
}
