//! The client side of Codis's HTTP.
//!
//! The legacy error status 1500 is not understood: a status line has three digits, and neither this
//! client nor the originals can read another one. Such an answer is [`ClientError::Broken`].

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::ext::ReasonPhrase;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, body::Incoming};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use serde::Serialize;
use serde::de::DeserializeOwned;

use codis_core::addr::to_dial;
use codis_core::api::{RemoteError, STATUS_ERROR};

use super::dial::{self, Dial};
use super::{Connection, guard};

/// The largest response body: an overview of 1024 slots and hundreds of servers is a tenth of it.
pub const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The header of an answer that says what its reader should look after, though all went well.
pub const WARNING: &str = "x-codis-warning";
/// The header of an answer that a dashboard gave from its own records, because the one that leads
/// did not answer: how old they are, in seconds.
pub const STALE: &str = "x-codis-stale";
/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_secs(30);
const IDLE_PER_HOST_MAX: usize = 8;
/// Bytes of a refusal that are shown.
const REFUSAL_SHOWN_MAX: usize = 256;

/// Why a call gave no answer, and whether the other side may have acted on it.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address or path makes no URL.
    #[error("invalid URL `{0}`")]
    Url(String),
    /// This side may not make the call any more: nothing was sent.
    #[error("not sent: {0}")]
    Withheld(String),
    /// No connection: nothing was sent.
    #[error("connect to {addr}: {reason}")]
    Connect {
        /// The peer.
        addr: String,
        /// What the system says.
        reason: String,
        /// Whether the peer's machine says that nobody listens there.
        refused: bool,
    },
    /// No answer in time; the request may have been carried out.
    #[error("no answer within {after:?} - {url}")]
    Timeout {
        /// How long was waited.
        after: Duration,
        /// What was asked, without its secret.
        url: String,
    },
    /// The connection broke; the request may have been carried out.
    #[error("{reason} - {url}")]
    Broken {
        /// What happened.
        reason: String,
        /// What was asked, without its secret.
        url: String,
    },
    /// The peer refused for a reason of its own.
    #[error("[Remote Error] {0}")]
    Remote(String),
    /// The peer answered with another status.
    #[error("[{code}] {reason} - {url}")]
    Status {
        /// The status.
        code: u16,
        /// Its text.
        reason: String,
        /// What was asked, without its secret.
        url: String,
    },
    /// The answer is not what was expected.
    #[error("unexpected answer: {reason} - {url}")]
    Answer {
        /// What is wrong with it.
        reason: String,
        /// What was asked, without its secret.
        url: String,
    },
}

impl ClientError {
    /// Whether the peer surely has not seen the request, so that asking again is safe.
    pub const fn is_unsent(&self) -> bool {
        matches!(
            self,
            Self::Url(_) | Self::Withheld(_) | Self::Connect { .. }
        )
    }

    /// Whether the call ran out of time.
    pub const fn is_timeout(&self) -> bool {
        matches!(self, Self::Timeout { .. })
    }

    /// Whether nobody listens at the peer's address.
    pub const fn is_refused(&self) -> bool {
        matches!(self, Self::Connect { refused: true, .. })
    }

    /// Whether the peer answered, and only the answer is not the wanted one.
    pub const fn is_answer(&self) -> bool {
        matches!(
            self,
            Self::Remote(_) | Self::Status { .. } | Self::Answer { .. }
        )
    }
}

/// A client that keeps connections alive. Clones share them.
#[derive(Clone)]
pub struct Client {
    inner: legacy::Client<Dial, Full<Bytes>>,
    headers: HeaderMap,
    connect_timeout: Duration,
    total_timeout: Duration,
    on_warning: Option<fn(&str)>,
    fresh_only: bool,
}

impl Client {
    /// A client that gives up connecting after `connect_timeout` and a whole call after
    /// `total_timeout`.
    pub fn new(connect_timeout: Duration, total_timeout: Duration) -> Self {
        let inner = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(Dial {
                limit: connect_timeout,
            });
        let mut headers = HeaderMap::new();
        headers.insert(guard::PROGRAM, guard::PROGRAM_VALUE);
        Self {
            inner,
            headers,
            connect_timeout,
            total_timeout,
            on_warning: None,
            fresh_only: false,
        }
    }

    /// The same client with a header that each call carries; one that is none is left out.
    #[must_use]
    pub fn with_header(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        if let Ok(value) = HeaderValue::from_str(value) {
            client.headers.insert(name, value);
        }
        client
    }

    /// The same client, which gives the password that the ports of the product ask for; an empty
    /// one is none.
    #[must_use]
    pub fn with_password(&self, password: &str) -> Self {
        if password.is_empty() {
            return self.clone();
        }
        self.with_header("authorization", &guard::credentials(password))
    }

    /// The same client with the name of this program in each request: a dashboard writes it into
    /// its audit log.
    #[must_use]
    pub fn as_program(&self, name: &str) -> Self {
        let agent = format!("{name}/{}", env!("CARGO_PKG_VERSION"));
        self.with_header("user-agent", &agent)
    }

    /// The same client with another limit on a whole call.
    #[must_use]
    pub fn with_total_timeout(&self, total_timeout: Duration) -> Self {
        Self {
            total_timeout,
            ..self.clone()
        }
    }

    /// The same client, which hands on each [`WARNING`] of an answer.
    #[must_use]
    pub fn with_warnings(&self, on_warning: fn(&str)) -> Self {
        Self {
            on_warning: Some(on_warning),
            ..self.clone()
        }
    }

    /// A connection to one peer for one caller, with the limits and headers of this client.
    pub fn connection(&self, addr: &str) -> Connection {
        let headers = self.headers.clone();
        let addr = to_dial(addr);
        Connection::new(&addr, headers, self.connect_timeout, self.total_timeout)
    }

    /// The same client, which takes a [`STALE`] answer for none: for those who draw conclusions
    /// from what is not there any more.
    #[must_use]
    pub fn fresh_only(&self) -> Self {
        Self {
            fresh_only: true,
            ..self.clone()
        }
    }

    /// `GET http://{addr}{path}`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get<T: DeserializeOwned>(&self, addr: &str, path: &str) -> Result<T, ClientError> {
        self.call(Method::GET, addr, path, Bytes::new()).await
    }

    /// `PUT http://{addr}{path}` without a body.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn put<T: DeserializeOwned>(&self, addr: &str, path: &str) -> Result<T, ClientError> {
        self.call(Method::PUT, addr, path, Bytes::new()).await
    }

    /// `PUT http://{addr}{path}` with a JSON body.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn put_json<B: Serialize + ?Sized, T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
        body: &B,
    ) -> Result<T, ClientError> {
        let body = codis_core::json::encode(body);
        self.call(Method::PUT, addr, path, body.into()).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        addr: &str,
        path: &str,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let addr = &*to_dial(addr);
        let url = format!("http://{addr}{path}");
        let shown = dial::shown(addr, path);
        let mut request = Request::builder()
            .method(method)
            .uri(&url)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body))
            .map_err(|_| ClientError::Url(shown.clone()))?;
        request.headers_mut().extend(self.headers.clone());
        let (status, reason, body) = self.exchange(request, addr, &shown).await?;
        decode(status, reason, &body, || shown.clone())
    }

    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        addr: &str,
        shown: &str,
    ) -> Result<(StatusCode, String, Bytes), ClientError> {
        let exchange = async {
            let response = self
                .inner
                .request(request)
                .await
                .map_err(|error| failed(&error, addr, shown))?;
            let age = response.headers().get(STALE).filter(|_| self.fresh_only);
            if let Some(age) = age.map(|age| age.to_str().unwrap_or("?")) {
                let text = format!("topom is not online, the records at {addr} are {age} s old");
                return Err(ClientError::Remote(text));
            }
            if let Some(tell) = self.on_warning {
                let warnings = response.headers().get_all(WARNING).iter();
                warnings
                    .filter_map(|text| text.to_str().ok())
                    .for_each(tell);
            }
            read(response, || shown.to_owned()).await
        };
        let after = self.total_timeout;
        let answer = tokio::time::timeout(after, exchange).await;
        answer.map_err(|_| ClientError::Timeout {
            after,
            url: shown.to_owned(),
        })?
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("total_timeout", &self.total_timeout)
            .finish_non_exhaustive()
    }
}

pub(super) async fn read(
    response: Response<Incoming>,
    url: impl Fn() -> String,
) -> Result<(StatusCode, String, Bytes), ClientError> {
    let (head, body) = response.into_parts();
    let reason = match (
        head.status.canonical_reason(),
        head.extensions.get::<ReasonPhrase>(),
    ) {
        (Some(reason), _) => reason.to_owned(),
        (None, Some(reason)) => String::from_utf8_lossy(reason.as_bytes()).into_owned(),
        (None, None) => String::new(),
    };
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    let body = body.map_err(|error| {
        let url = url();
        if error.is::<LengthLimitError>() {
            let reason = format!("more than {RESPONSE_BYTES_MAX} bytes");
            return ClientError::Answer { reason, url };
        }
        ClientError::Broken {
            reason: chain(&*error),
            url,
        }
    })?;
    Ok((head.status, reason, body.to_bytes()))
}

pub(super) fn decode<T: DeserializeOwned>(
    status: StatusCode,
    reason: String,
    body: &[u8],
    url: impl Fn() -> String,
) -> Result<T, ClientError> {
    let bad = |reason: String| {
        let url = url();
        Err(ClientError::Answer { reason, url })
    };
    match status.as_u16() {
        200 => codis_core::json::decode(body).or_else(|error| bad(error.to_string())),
        STATUS_ERROR if body.is_empty() => {
            Err(ClientError::Remote("remote error is empty".to_owned()))
        }
        STATUS_ERROR => match codis_core::json::decode::<RemoteError>(body) {
            Ok(error) => Err(ClientError::Remote(error.cause)),
            Err(error) => bad(error.to_string()),
        },
        code => Err(ClientError::Status {
            code,
            reason: refusal(code, body).unwrap_or(reason),
            url: url(),
        }),
    }
}

/// What a peer says that does not answer us, when it says it in words.
fn refusal(code: u16, body: &[u8]) -> Option<String> {
    let text = str::from_utf8(&body[..body.len().min(REFUSAL_SHOWN_MAX)]).ok()?;
    let text = text.lines().next()?.trim();
    (matches!(code, 401 | 403 | 426) && !text.is_empty()).then(|| text.to_owned())
}

fn failed(error: &legacy::Error, addr: &str, url: &str) -> ClientError {
    let reason = chain(error);
    if error.is_connect() {
        return ClientError::Connect {
            addr: addr.to_owned(),
            reason,
            refused: is_refused(error),
        };
    }
    ClientError::Broken {
        reason,
        url: url.to_owned(),
    }
}

fn is_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        let system = error.downcast_ref::<std::io::Error>();
        if system.is_some_and(|e| e.kind() == std::io::ErrorKind::ConnectionRefused) {
            return true;
        }
        next = error.source();
    }
    false
}

/// The innermost text says what the system said; the outer ones only name layers.
pub(super) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
