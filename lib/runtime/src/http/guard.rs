//! Access control for HTTP ports.
//!
//! If a password is set, any client that sends it is allowed. Otherwise every program is allowed,
//! and so is a browser unless a page of another site made the request: see [`names`].
//! `docs/design/0010-who-may-call.md` has the reasons.

mod names;
mod passwords;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use names::Names;
use passwords::Passwords;

/// Marks a request from a Codis HA program. A web page cannot set a header that starts with `sec-`.
pub(super) const PROGRAM: HeaderName = HeaderName::from_static("sec-codis");
/// The value of [`PROGRAM`].
pub(super) const PROGRAM_VALUE: HeaderValue = HeaderValue::from_static("1");

/// Paths open to all clients: load balancers have no password and use arbitrary host names.
const OPEN: [&str; 3] = ["/live", "/ready", "/ready/reads"];
/// The user name that Codis HA programs send; any name is accepted.
const USER: &str = "codis";
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"codis\", charset=\"UTF-8\"");
pub(super) const PASSWORD_MISSING: &str = "this port asks for the password of the product \
    (admin_auth), with any user name; programs read it from CODIS_ADMIN_AUTH\n";
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Decides which requests are allowed.
#[derive(Clone)]
pub struct Guard {
    passwords: Passwords,
    names: Names,
    /// Whether the guarded routes can change a product.
    guards_changes: bool,
}

/// A router with its guard, as required by [`serve`](super::serve()).
#[derive(Clone, Debug)]
pub struct Guarded {
    pub(super) router: Router,
    pub(super) guard: Arc<Guard>,
}

impl Guard {
    /// Creates a guard that requires `password`, if it is not empty. Otherwise browsers must use a
    /// name of this host or one in `hosts`: a comma-separated list, where `.domain` matches all
    /// subdomains. The file that `CODIS_ADMIN_PASSWORDS_FILE` names replaces `password`.
    pub fn new(password: &str, hosts: &str) -> Self {
        let mut names = Names::of_host();
        hosts.split(',').for_each(|name| names.add(name));
        Self {
            passwords: Passwords::new(password),
            names,
            guards_changes: true,
        }
    }

    /// Creates the guard of a read-only port, such as one for metrics.
    pub fn read_only(password: &str) -> Self {
        Self {
            guards_changes: false,
            ..Self::new(password, "")
        }
    }

    /// Declares that the routes have their own login, which suppresses the warning about a missing
    /// password.
    #[must_use]
    pub const fn before_login(mut self) -> Self {
        self.guards_changes = false;
        self
    }

    /// Also allows the host of this configured address.
    #[must_use]
    pub fn with_address(mut self, addr: &str) -> Self {
        if let Ok(authority) = addr.parse::<Authority>() {
            self.names.add(authority.host());
        }
        self
    }

    /// Also allows hosts for which `is_known` returns true: those in the product's records.
    #[must_use]
    pub fn with_records(mut self, is_known: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.names.record(is_known);
        self
    }

    /// Returns the response that makes a browser ask for the password.
    pub fn challenge() -> Response {
        Refusal::Password.into_response()
    }

    /// Applies the guard to all routes of `router`.
    pub fn over(self, router: Router) -> Guarded {
        Guarded {
            router,
            guard: Arc::new(self),
        }
    }

    fn judge(&self, method: &Method, path: &str, headers: &HeaderMap) -> Result<(), Refusal> {
        let reads = matches!(*method, Method::GET | Method::HEAD);
        if reads && OPEN.contains(&path) {
            return Ok(());
        }
        let by_program = is_program(headers);
        if !self.passwords.is_empty() {
            if !self.is_known(headers) {
                return Err(Refusal::Password);
            }
        } else if !by_program {
            self.check_host(headers)?;
        }
        if reads || by_program {
            return Ok(());
        }
        self.check_origin(headers)
    }

    fn is_known(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(header::AUTHORIZATION).and_then(password_of);
        given.is_some_and(|given| self.passwords.contains(&given))
    }

    /// Checks the `Host` header. A browser always sends the name of the site that it addresses, so
    /// a request without one is not from a browser.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        for value in headers.get_all(header::HOST) {
            let authority = value.to_str().ok().filter(|text| !text.is_empty());
            let authority = authority.map(str::parse::<Authority>);
            let may_call = match &authority {
                None => value.is_empty(),
                Some(Ok(authority)) => self.names.may_call(authority.host()),
                Some(Err(_)) => false,
            };
            if !may_call {
                return Err(Refusal::Host(shown(value)));
            }
        }
        Ok(())
    }

    /// Checks that a modifying request comes from a page of the same site, or from no page.
    fn check_origin(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return Ok(());
        };
        // The browser's own `Sec-Fetch-Site` stays valid behind a proxy that rewrites `Host`.
        let site = headers.get(FETCH_SITE).map(HeaderValue::as_bytes);
        if matches!(site, Some(b"same-origin" | b"none")) {
            return Ok(());
        }
        let authority = origin.to_str().ok().and_then(|text| text.split_once("://"));
        let Some((_, authority)) = authority else {
            return Err(Refusal::Origin(shown(origin)));
        };
        let called = [header::HOST, FORWARDED_HOST];
        let same = called
            .iter()
            .filter_map(|name| headers.get(name)?.to_str().ok())
            .any(|host| host.eq_ignore_ascii_case(authority));
        let parsed = authority.parse::<Authority>();
        let ours = || parsed.is_ok_and(|parsed| self.names.is_operators(parsed.host()));
        if same || ours() {
            Ok(())
        } else {
            Err(Refusal::Origin(shown(origin)))
        }
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

impl From<Router> for Guarded {
    fn from(router: Router) -> Self {
        Guard::read_only("").over(router)
    }
}

impl Guarded {
    /// Warns once, at startup, if the port is unprotected.
    pub(super) fn warn_if_open(&self, addr: SocketAddr) {
        if self.guard.guards_changes && self.guard.passwords.is_empty() {
            tracing::warn!(
                %addr,
                "no admin_auth is set: anyone who can connect to this port can change the cluster"
            );
        }
    }
}

/// Why a request is refused.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    Password,
    Host(String),
    Origin(String),
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        match self {
            Self::Password => {
                let challenge = [(header::WWW_AUTHENTICATE, CHALLENGE)];
                (StatusCode::UNAUTHORIZED, challenge, PASSWORD_MISSING).into_response()
            }
            Self::Host(host) => {
                let text = format!(
                    "requests to the host name `{host}` are refused, as a web page of another site \
                     could send them: use the IP address, or add the name to admin_hosts\n"
                );
                (StatusCode::FORBIDDEN, text).into_response()
            }
            Self::Origin(origin) => {
                let text = format!(
                    "changes from web pages of `{origin}` are refused: if that site is a reverse \
                     proxy, let it forward its Host header, or add its name to admin_hosts\n"
                );
                (StatusCode::FORBIDDEN, text).into_response()
            }
        }
    }
}

/// Middleware that passes a request on or refuses it.
pub(super) async fn pass(
    State(guard): State<Arc<Guard>>,
    request: Request,
    next: Next,
) -> Response {
    let (method, path) = (request.method(), request.uri().path());
    let Err(refusal) = guard.judge(method, path, request.headers()) else {
        return next.run(request).await;
    };
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let peer = peer.map_or_else(String::new, |ConnectInfo(addr)| addr.to_string());
    let path = super::masked(path);
    tracing::warn!(%method, path, peer, why = ?refusal, "request refused");
    refusal.into_response()
}

/// Returns true if the client is a program and not a browser.
fn is_program(headers: &HeaderMap) -> bool {
    let mut encodings = headers.get_all(header::ACCEPT_ENCODING).iter();
    // Go's client accepts exactly `gzip`; browsers accept more, and a page cannot change that.
    let is_go = encodings.next().is_some_and(|taken| taken == "gzip") && encodings.next().is_none();
    is_go || headers.contains_key(PROGRAM)
}

/// Returns the password from basic authentication credentials.
fn password_of(credentials: &HeaderValue) -> Option<Vec<u8>> {
    let (scheme, encoded) = credentials.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let password = decoded[colon + 1..].to_vec();
    scheme.eq_ignore_ascii_case("basic").then_some(password)
}

/// Returns basic authentication credentials for `password`.
pub(super) fn credentials(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{USER}:{password}")))
}

/// Truncates an untrusted header value for the response and the log.
fn shown(value: &HeaderValue) -> String {
    const SHOWN_MAX: usize = 100;
    let text = String::from_utf8_lossy(value.as_bytes());
    text.chars().take(SHOWN_MAX).collect()
}

#[cfg(test)]
mod tests;
