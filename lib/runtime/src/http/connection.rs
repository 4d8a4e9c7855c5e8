//! A connection for one caller that polls the same peer.
//!
//! The connections of a [`Client`](super::Client) are shared, and each has a task. With a hundred
//! peers that are polled every second, it is cheaper that the caller drives the connection. It
//! sends only `GET` requests, so one that fails on a kept connection is retried on a new one.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;

use super::client::{ClientError, decode, may_be_misdirected, read};
use super::dial::{self, root_cause};
use crate::tls::Stream;

type Body = Empty<Bytes>;
type Driver = Pin<Box<http1::Connection<TokioIo<Stream>, Body>>>;

/// A connection that is opened when it is needed and kept.
pub struct Connection {
    addr: String,
    headers: HeaderMap,
    connect_timeout: Duration,
    total_timeout: Duration,
    open: Option<Open>,
}

struct Open {
    sender: SendRequest<Body>,
    /// Performs the I/O. It is polled only during a request, and is `None` once it has ended.
    connection: Option<Driver>,
}

impl Connection {
    pub(super) fn new(
        addr: &str,
        headers: HeaderMap,
        connect_timeout: Duration,
        total_timeout: Duration,
    ) -> Self {
        Self {
            addr: addr.to_owned(),
            headers,
            connect_timeout,
            total_timeout,
            open: None,
        }
    }

    /// The peer.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// `GET http://{addr}{path}`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ClientError> {
        let after = self.total_timeout;
        // A call that times out drops its connection, because the response may still arrive.
        let answer = tokio::time::timeout(after, self.exchange(path)).await;
        if matches!(&answer, Ok(Ok((status, ..))) if may_be_misdirected(&self.addr, *status)) {
            self.open = None;
        }
        let url = || self.shown(path);
        match answer {
            Ok(Ok((status, reason, body))) => decode(status, reason, &body, url),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ClientError::Timeout { after, url: url() }),
        }
    }

    /// Returns the URL without its secret.
    fn shown(&self, path: &str) -> String {
        dial::shown(&self.addr, path)
    }

    async fn exchange(&mut self, path: &str) -> Result<(StatusCode, String, Bytes), ClientError> {
        if let Some(open) = self.open.take()
            && let Ok(answer) = self.ask(open, path).await
        {
            return Ok(answer);
        }
        let open = self.connect().await?;
        self.ask(open, path).await
    }

    async fn connect(&self) -> Result<Open, ClientError> {
        let failed = |reason: String, refused: bool| ClientError::Connect {
            addr: self.addr.clone(),
            reason,
            refused,
        };
        let opened = dial::connect(&self.addr, self.connect_timeout).await;
        let stream = opened.map_err(|error| {
            let refused = error.kind() == std::io::ErrorKind::ConnectionRefused;
            failed(error.to_string(), refused)
        })?;
        let opened = http1::handshake(stream).await;
        let (sender, connection) = opened.map_err(|error| failed(root_cause(&error), false))?;
        Ok(Open {
            sender,
            connection: Some(Box::pin(connection)),
        })
    }

    async fn ask(
        &mut self,
        mut open: Open,
        path: &str,
    ) -> Result<(StatusCode, String, Bytes), ClientError> {
        let shown = || self.shown(path);
        let mut request = Request::get(path)
            .body(Body::new())
            .map_err(|_| ClientError::Url(shown()))?;
        let host = HeaderValue::from_str(&self.addr);
        let host = host.map_err(|_| ClientError::Url(shown()))?;
        request.headers_mut().clone_from(&self.headers);
        request.headers_mut().insert(header::HOST, host);
        let Open { sender, connection } = &mut open;
        let exchange = async {
            let broken = |error: hyper::Error| ClientError::Broken {
                reason: root_cause(&error),
                url: shown(),
            };
            sender.ready().await.map_err(broken)?;
            let response = sender.send_request(request).await.map_err(broken)?;
            read(response, shown).await
        };
        let answer = driven(connection, exchange).await?;
        self.open = open.connection.is_some().then_some(open);
        Ok(answer)
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("addr", &self.addr)
            .finish_non_exhaustive()
    }
}

/// Waits for an exchange while driving the connection.
async fn driven<T>(connection: &mut Option<Driver>, exchange: impl Future<Output = T>) -> T {
    let mut exchange = pin!(exchange);
    poll_fn(|context| {
        if let Poll::Ready(answer) = exchange.as_mut().poll(context) {
            return Poll::Ready(answer);
        }
        let ended = connection.as_mut().is_some_and(|connection| {
            let moved = connection.as_mut().poll(context);
            moved.is_ready()
        });
        // Dropping the connection fails the exchange with the reason.
        if ended {
            *connection = None;
        }
        exchange.as_mut().poll(context)
    })
    .await
}
