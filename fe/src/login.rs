//! Authenticates callers and checks that their role allows the call.
//!
//! A caller is identified by the header of a trusted reverse proxy, a session cookie, or basic
//! credentials, in this order. Roles are looked up for each call, so an edit of the users file
//! takes effect immediately. Sessions are kept in memory.

mod redact;
mod throttle;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use codis_core::audit::USER_HEADER;
use codis_runtime::http::{Encrypted, json, percent_encoded};
use serde::Deserialize;
use serde_json::json;
use subtle::ConstantTimeEq as _;

use crate::users::{self, Role, Users};
use throttle::Throttle;

const COOKIE: &str = "codis_session";
const SESSION_TTL: Duration = Duration::from_secs(12 * 3600);
/// At this limit, a login evicts the oldest session.
const SESSIONS_MAX: usize = 4096;
const BODY_BYTES_MAX: usize = 4096;

/// The header in which a reverse proxy names the user, and the addresses of that proxy.
#[derive(Clone, Debug)]
pub(crate) struct TrustedProxy {
    /// `--user-header`.
    pub header: HeaderName,
    /// `--trusted-proxies`.
    pub addrs: Vec<IpAddr>,
}

/// The users and their sessions.
#[derive(Debug)]
pub(crate) struct Login {
    file: PathBuf,
    proxy: Option<TrustedProxy>,
    /// The credentials for the dashboards, which users need not know.
    dashboard_auth: Option<HeaderValue>,
    /// The sessions, by token.
    sessions: Mutex<BTreeMap<String, Session>>,
    throttle: Arc<Throttle>,
}

#[derive(Debug)]
struct Session {
    name: String,
    /// The session ends when the password changes.
    hash: Option<String>,
    ends: Instant,
}

#[derive(Deserialize)]
struct Credentials {
    name: String,
    password: String,
}

impl Login {
    /// Validates the users file, and returns a login without sessions.
    ///
    /// # Errors
    /// The users file cannot be read, has no user, or has an invalid line.
    pub(crate) fn new(
        file: PathBuf,
        proxy: Option<TrustedProxy>,
        dashboard_password: &str,
    ) -> anyhow::Result<Self> {
        users::load(&file)?;
        let mut auth = HeaderValue::try_from(admin_credentials(dashboard_password))?;
        auth.set_sensitive(true);
        Ok(Self {
            file,
            proxy,
            dashboard_auth: (!dashboard_password.is_empty()).then_some(auth),
            sessions: Mutex::default(),
            throttle: Throttle::new(),
        })
    }

    fn sessions(&self) -> MutexGuard<'_, BTreeMap<String, Session>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn users(&self) -> anyhow::Result<Users> {
        let file = self.file.clone();
        tokio::task::spawn_blocking(move || users::load(&file)).await?
    }

    /// Returns the caller's name, and whether the caller has a session to log out of.
    async fn identify(&self, users: &Users, parts: &Parts) -> Option<(String, bool)> {
        if let Some(name) = self.proxy.as_ref().and_then(|proxy| proxy.user(parts)) {
            return Some((name, false));
        }
        if let Some(session) = token(&parts.headers).and_then(|token| {
            let sessions = self.sessions();
            let session = sessions.get(token).filter(|it| Instant::now() < it.ends)?;
            (users.get(&session.name)?.hash == session.hash).then(|| session.name.clone())
        }) {
            return Some((session, true));
        }
        let credentials = basic(&parts.headers)?;
        Some((self.check(users, credentials, parts).await?, false))
    }

    /// Returns true if the call reads the metrics of codis-fe with the admin password.
    async fn is_scrape(&self, parts: &Parts) -> bool {
        // With a query, the call could be forwarded to a dashboard.
        let is_metrics = parts.uri.path() == "/metrics" && parts.uri.query().is_none();
        let given = basic(&parts.headers).filter(|_| is_metrics);
        let Some((Credentials { name, password }, auth)) = given.zip(self.dashboard_auth.as_ref())
        else {
            return false;
        };
        let encoded = admin_credentials(&password);
        // The correct password waits behind wrong ones, so that parallel guesses gain nothing.
        bool::from(encoded.as_bytes().ct_eq(auth.as_bytes()))
            && self.throttle.check(peer(parts), &name, || true).await
    }

    /// Returns the user's name if the password is correct.
    async fn check(&self, users: &Users, given: Credentials, parts: &Parts) -> Option<String> {
        let Credentials { name, password } = given;
        let hash = users.get(&name).and_then(|user| user.hash.clone());
        // An unknown name may be a password that was typed into the wrong field.
        let (user, peer) = (users.contains_key(&name).then(|| name.clone()), peer(parts));
        let verify = move || {
            let is_correct = users::verify(&password, hash.as_deref());
            if !is_correct {
                tracing::warn!(user, ?peer, "login refused");
            }
            is_correct
        };
        let is_correct = self.throttle.check(peer, &name, verify).await;
        is_correct.then_some(name)
    }

    async fn log_in(&self, users: &Users, parts: &Parts, body: axum::body::Body) -> Response {
        let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await;
        let Some(given) = body.ok().and_then(|it| serde_json::from_slice(&it).ok()) else {
            return (StatusCode::BAD_REQUEST, "expected {name, password}\n").into_response();
        };
        let Some(name) = self.check(users, given, parts).await else {
            return (StatusCode::UNAUTHORIZED, "wrong name or password\n").into_response();
        };
        let mut random = [0; 32];
        if let Err(error) = getrandom::fill(&mut random) {
            return (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response();
        }
        tracing::info!(user = name, peer = ?peer(parts), "logged in");
        let token = URL_SAFE_NO_PAD.encode(random);
        let response = with_cookie(parts, &token, SESSION_TTL);
        let mut sessions = self.sessions();
        let oldest = sessions.iter().min_by_key(|(_, session)| session.ends);
        if let Some(oldest) = oldest
            .map(|it| it.0.clone())
            .filter(|_| sessions.len() >= SESSIONS_MAX)
        {
            sessions.remove(&oldest);
        }
        let hash = users.get(&name).and_then(|user| user.hash.clone());
        let ends = Instant::now() + SESSION_TTL;
        sessions.insert(token, Session { name, hash, ends });
        response
    }

    fn log_out(&self, parts: &Parts) -> Response {
        if let Some(token) = token(&parts.headers) {
            self.sessions().remove(token);
        }
        with_cookie(parts, "", Duration::ZERO)
    }
}

impl TrustedProxy {
    fn user(&self, parts: &Parts) -> Option<String> {
        peer(parts).filter(|ip| self.addrs.contains(ip))?;
        let mut values = parts.headers.get_all(&self.header).iter();
        // Two values mean that the proxy appended its own to one that the client sent.
        let (Some(value), None) = (values.next(), values.next()) else {
            return None;
        };
        let name = std::str::from_utf8(value.as_bytes()).ok()?.trim();
        (!name.is_empty()).then(|| name.to_owned())
    }
}

/// Serves `/session`, and passes other calls on if the caller's role allows them.
pub(crate) async fn authorize(
    State(login): State<Arc<Login>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let reads = matches!(parts.method, Method::GET | Method::HEAD);
    let is_session = parts.uri.path() == "/session";
    let users = match login.users().await {
        Ok(users) => users,
        Err(error) => {
            tracing::error!("{error:#}");
            let text =
                "codis-fe cannot read its users file, so all logins are refused: see its log\n";
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        }
    };
    match parts.method {
        Method::POST if is_session => return login.log_in(&users, &parts, body).await,
        Method::DELETE if is_session => return login.log_out(&parts),
        _ => {}
    }
    if reads && login.is_scrape(&parts).await {
        return next.run(Request::from_parts(parts, body)).await;
    }
    let Some((name, has_session)) = login.identify(&users, &parts).await else {
        return (StatusCode::UNAUTHORIZED, "log in first\n").into_response();
    };
    let role = users.get(&name).map_or(Role::Viewer, |user| user.role);
    if is_session {
        return json(&json!({ "user": name, "role": role, "can_log_out": has_session }));
    }
    if !reads && role == Role::Viewer {
        tracing::warn!(user = name, "change refused: the user is a viewer");
        let text =
            "viewers cannot change anything, or see keys and clients: ask for the operator role\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    if role == Role::Viewer {
        parts.headers.remove(header::ACCEPT_ENCODING);
    }
    parts.headers.remove(header::COOKIE);
    parts.headers.remove(header::AUTHORIZATION);
    // A header that `Connection` lists would be dropped on the way to the dashboard.
    parts.headers.remove(header::CONNECTION);
    parts.headers.extend(
        login
            .dashboard_auth
            .clone()
            .map(|auth| (header::AUTHORIZATION, auth)),
    );
    if let Ok(name) = HeaderValue::try_from(percent_encoded(&name)) {
        parts.headers.insert(USER_HEADER, name);
    }
    let response = next.run(Request::from_parts(parts, body)).await;
    if response.status() == StatusCode::UNAUTHORIZED {
        let text = "the dashboard rejects the password of codis-fe: set CODIS_ADMIN_AUTH_FILE for \
                    codis-fe to a file with the product's admin_auth\n";
        return (StatusCode::BAD_GATEWAY, text).into_response();
    }
    match role {
        Role::Viewer => redact::response(response).await,
        _ => response,
    }
}

fn admin_credentials(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("codis:{password}")))
}

fn peer(parts: &Parts) -> Option<IpAddr> {
    let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
    peer.map(|ConnectInfo(addr)| addr.ip())
}

fn token(headers: &HeaderMap) -> Option<&str> {
    let lines = headers.get_all(header::COOKIE).iter();
    let lines = lines.filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
    let mut cookies = lines.flat_map(|line| line.split(';'));
    cookies.find_map(|cookie| cookie.trim().strip_prefix(COOKIE)?.strip_prefix('='))
}

fn basic(headers: &HeaderMap) -> Option<Credentials> {
    let (scheme, encoded) = headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once(' ')?;
    let decoded = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| Credentials {
        name: name.to_owned(),
        password: password.to_owned(),
    })
}

fn with_cookie(request: &Parts, token: &str, ttl: Duration) -> Response {
    let forwarded = request.headers.get("x-forwarded-proto");
    let is_tls = request.extensions.get::<Encrypted>().is_some()
        || forwarded.is_some_and(|it| it == "https");
    let (secure, seconds) = (if is_tls { "; Secure" } else { "" }, ttl.as_secs());
    let cookie =
        format!("{COOKIE}={token}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Strict{secure}");
    ([(header::SET_COOKIE, cookie)], json("OK")).into_response()
}
