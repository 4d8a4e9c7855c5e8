//! The HTTP client, for the programs of the product and for external systems.
//!
//! The legacy error status 1500 is not supported: a status has three digits, and Codis 3.2 cannot
//! read a longer one either. Such a response is [`ClientError::Broken`].

mod error;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::ext::ReasonPhrase;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request;
use hyper::{Method, Request, Response, StatusCode, body::Incoming};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::capture_connection;
use serde::Serialize;
use serde::de::DeserializeOwned;

use codis_core::addr::to_dial;
use codis_core::api::{RemoteError, STATUS_ERROR};

pub use self::error::ClientError;
use super::dial::{self, Dial, External, root_cause};
use super::{Connection, Target, guard};

/// The largest response body: an overview of 1024 slots and hundreds of servers is a tenth of it.
pub const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The response header with a warning about a call that succeeded.
pub const WARNING: &str = "x-codis-warning";
/// The header of a response that a dashboard built from its own records because the leader did not
/// respond. Its value is their age in seconds.
pub const STALE: &str = "x-codis-stale";
/// The largest response body that [`Client::post`] reads.
const POST_RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// How much of a response body is shown in a message.
const SHOWN_MAX: usize = 256;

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
    /// Creates a client for the programs of the product, which follows the TLS policy of the
    /// process. `total_timeout` limits a whole call.
    pub fn new(connect_timeout: Duration, total_timeout: Duration) -> Self {
        let dial = Dial::Product(connect_timeout);
        let mut client = Self::with_dial(dial, connect_timeout, total_timeout);
        client.headers.insert(guard::PROGRAM, guard::PROGRAM_VALUE);
        client
    }

    /// Creates a client that [posts](Self::post) to systems outside the product. It uses TLS for
    /// `https` URLs, with the host's certificate authorities and no client certificate.
    ///
    /// # Errors
    /// TLS cannot be initialized.
    pub fn external(
        connect_timeout: Duration,
        total_timeout: Duration,
    ) -> Result<Self, rustls::Error> {
        let dial = Dial::External(External::new(connect_timeout)?);
        Ok(Self::with_dial(dial, connect_timeout, total_timeout))
    }

    fn with_dial(dial: Dial, connect_timeout: Duration, total_timeout: Duration) -> Self {
        Self {
            inner: dial.into_pool(),
            headers: HeaderMap::new(),
            connect_timeout,
            total_timeout,
            on_warning: None,
            fresh_only: false,
        }
    }

    /// Returns a client that sends this header with each call. An invalid value is omitted.
    #[must_use]
    pub fn with_header(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        if let Ok(value) = HeaderValue::from_str(value) {
            client.headers.insert(name, value);
        }
        client
    }

    /// Returns a client that sends the password of the product's HTTP ports, unless it is empty.
    #[must_use]
    pub fn with_password(&self, password: &str) -> Self {
        if password.is_empty() {
            return self.clone();
        }
        self.with_header("authorization", &guard::credentials(password))
    }

    /// Returns a client that sends this program's name, for the dashboard's audit log.
    #[must_use]
    pub fn as_program(&self, name: &str) -> Self {
        let agent = format!("{name}/{}", env!("CARGO_PKG_VERSION"));
        self.with_header("user-agent", &agent)
    }

    /// Returns a client with another timeout for a whole call.
    #[must_use]
    pub fn with_total_timeout(&self, total_timeout: Duration) -> Self {
        Self {
            total_timeout,
            ..self.clone()
        }
    }

    /// Returns a client that passes each [`WARNING`] of a response to `on_warning`.
    #[must_use]
    pub fn with_warnings(&self, on_warning: fn(&str)) -> Self {
        Self {
            on_warning: Some(on_warning),
            ..self.clone()
        }
    }

    /// Returns an unshared connection to one peer, with this client's timeouts and headers.
    pub fn connection(&self, addr: &str) -> Connection {
        let headers = self.headers.clone();
        let addr = to_dial(addr);
        Connection::new(&addr, headers, self.connect_timeout, self.total_timeout)
    }

    /// Returns a client that treats a [`STALE`] response as an error. This is for callers that act
    /// on the absence of a record.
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

    /// `GET http://{addr}{path}`, for a page that is not JSON.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_text(&self, addr: &str, path: &str) -> Result<String, ClientError> {
        let addr = &*to_dial(addr);
        let (shown, headers) = (dial::shown(addr, path), &mut HeaderMap::new());
        let request = Request::get(format!("http://{addr}{path}"));
        match self
            .exchange(request, Bytes::new(), addr, &shown, headers)
            .await?
        {
            (StatusCode::OK, _, body) => Ok(String::from_utf8_lossy(&body).into_owned()),
            (status, reason, body) => decode(status, reason, &body, || shown.clone()),
        }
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

    /// `POST http://{addr}{path}` with a JSON body: a query that only operators may send.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn query<B: Serialize + ?Sized, T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
        body: &B,
    ) -> Result<T, ClientError> {
        let body = codis_core::json::encode(body);
        self.call(Method::POST, addr, path, body.into()).await
    }

    /// Posts `body`. Returns any status, and the start of the response body for messages. That text
    /// is empty if the body is incomplete or too large.
    ///
    /// # Errors
    /// No response arrived.
    pub async fn post(
        &self,
        target: &Target,
        content_type: &str,
        body: Bytes,
    ) -> Result<(u16, String), ClientError> {
        let shown = target.shown();
        let mut request = Request::post(&target.uri).header(header::CONTENT_TYPE, content_type);
        if let Some(login) = &target.login {
            request = request.header(header::AUTHORIZATION, login);
        }
        let addr = target.uri.authority().map_or("", |it| it.as_str());
        let exchange = async {
            let response = self.send(request, body, addr, &shown).await?;
            let status = response.status().as_u16();
            let body = Limited::new(response.into_body(), POST_RESPONSE_BYTES_MAX);
            let body = body.collect().await.unwrap_or_default().to_bytes();
            let text = String::from_utf8_lossy(&body);
            Ok((status, text.trim().chars().take(SHOWN_MAX).collect()))
        };
        self.within_timeout(&shown, exchange).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        addr: &str,
        path: &str,
        body: Bytes,
    ) -> Result<T, ClientError> {
        self.call_with_headers(method, addr, path, body, &mut HeaderMap::new())
            .await
    }

    /// Makes a call, and puts the headers of its response into `headers`.
    pub(super) async fn call_with_headers<T: DeserializeOwned>(
        &self,
        method: Method,
        addr: &str,
        path: &str,
        body: Bytes,
        headers: &mut HeaderMap,
    ) -> Result<T, ClientError> {
        let addr = &*to_dial(addr);
        let shown = dial::shown(addr, path);
        let request = Request::builder()
            .method(method)
            .uri(format!("http://{addr}{path}"))
            .header(header::CONTENT_TYPE, "application/json");
        let (status, reason, body) = self.exchange(request, body, addr, &shown, headers).await?;
        decode(status, reason, &body, || shown.clone())
    }

    /// The part of [`Self::call`] that is not generic.
    async fn exchange(
        &self,
        request: request::Builder,
        body: Bytes,
        addr: &str,
        shown: &str,
        headers: &mut HeaderMap,
    ) -> Result<(StatusCode, String, Bytes), ClientError> {
        let exchange = async {
            let mut response = self.send(request, body, addr, shown).await?;
            let age = response.headers().get(STALE).filter(|_| self.fresh_only);
            if let Some(age) = age.map(|age| age.to_str().unwrap_or("?")) {
                let mut text =
                    format!("topom is not online, the records at {addr} are {age} s old");
                // The first warning repeats the age, and a second one has the cause.
                let cause = response.headers().get_all(WARNING).iter().nth(1);
                if let Some(cause) = cause.and_then(|it| it.to_str().ok()) {
                    text = format!("{text}: {cause}");
                }
                return Err(ClientError::Remote(text));
            }
            if let Some(on_warning) = self.on_warning {
                let warnings = response.headers().get_all(WARNING).iter();
                warnings
                    .filter_map(|text| text.to_str().ok())
                    .for_each(on_warning);
            }
            *headers = std::mem::take(response.headers_mut());
            read(response, || shown.to_owned()).await
        };
        self.within_timeout(shown, exchange).await
    }

    async fn send(
        &self,
        request: request::Builder,
        body: Bytes,
        addr: &str,
        shown: &str,
    ) -> Result<Response<Incoming>, ClientError> {
        let request = request.body(Full::new(body));
        let mut request = request.map_err(|_| ClientError::Url(shown.to_owned()))?;
        request.headers_mut().extend(self.headers.clone());
        let connection = capture_connection(&mut request);
        let response = self.inner.request(request).await;
        let response = response.map_err(|error| failed(&error, addr, shown))?;
        if may_be_misdirected(addr, response.status())
            && let Some(connected) = &*connection.connection_metadata()
        {
            connected.poison();
        }
        Ok(response)
    }

    async fn within_timeout<T>(
        &self,
        shown: &str,
        exchange: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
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

/// Returns true if a connection must not be reused after this status. An outdated name may have led
/// it to another process, which would refuse each retry and so keep it open.
pub(super) fn may_be_misdirected(addr: &str, status: StatusCode) -> bool {
    !status.is_success() && addr.parse::<std::net::SocketAddr>().is_err()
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
            reason: root_cause(&*error),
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

/// Returns the peer's explanation for denying access, if the body is text.
fn refusal(code: u16, body: &[u8]) -> Option<String> {
    let text = str::from_utf8(&body[..body.len().min(SHOWN_MAX)]).ok()?;
    let text = text.lines().next()?.trim();
    (matches!(code, 401 | 403 | 426) && !text.is_empty()).then(|| text.to_owned())
}

fn failed(error: &legacy::Error, addr: &str, url: &str) -> ClientError {
    let reason = root_cause(error);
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
