//! Who may call an HTTP port.
//!
//! With a password, whoever sends it. Without one, every program, and a browser unless a page of
//! somebody else's sent it here: see [`names`]. `docs/design/0010-who-may-call.md` has the reasons.

mod names;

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
use subtle::ConstantTimeEq as _;

use names::Names;

/// Marks a call of a program of ours. A page cannot set a header whose name starts so.
pub(super) const PROGRAM: HeaderName = HeaderName::from_static("sec-codis");
/// What [`PROGRAM`] says.
pub(super) const PROGRAM_VALUE: HeaderValue = HeaderValue::from_static("1");

/// What anybody may ask: balancers have no password and call by any name.
const OPEN: [&str; 3] = ["/live", "/ready", "/ready/reads"];
/// The user that programs of ours say they are; any will do.
const USER: &str = "codis";
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"codis\", charset=\"UTF-8\"");
const PASSWORD_MISSING: &str = "this port asks for the password of the product (admin_auth), with \
                                any user name; programs read it from CODIS_ADMIN_AUTH\n";
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Decides who is answered.
#[derive(Clone)]
pub struct Guard {
    password: String,
    names: Names,
    /// Whether what is behind it can change a product.
    guards_changes: bool,
}

/// A router behind its guard: what [`serve`](super::serve()) takes.
#[derive(Clone, Debug)]
pub struct Guarded {
    pub(super) router: Router,
    pub(super) guard: Arc<Guard>,
}

impl Guard {
    /// A guard that asks for `password`, if there is one, and else answers browsers by the names of
    /// this host and those in `hosts`: names with commas between, `.domain` for all below it.
    pub fn new(password: &str, hosts: &str) -> Self {
        let mut names = Names::of_host();
        hosts.split(',').for_each(|name| names.add(name));
        Self {
            password: password.to_owned(),
            names,
            guards_changes: true,
        }
    }

    /// The guard of a port that shows figures and changes nothing.
    pub fn of_figures(password: &str) -> Self {
        Self {
            guards_changes: false,
            ..Self::new(password, "")
        }
    }

    /// Notes that the routes ask for a login themselves, so that no password is missing.
    #[must_use]
    pub const fn before_login(mut self) -> Self {
        self.guards_changes = false;
        self
    }

    /// Answers by the host of this address too, which the operator gave.
    #[must_use]
    pub fn with_address(mut self, addr: &str) -> Self {
        if let Ok(authority) = addr.parse::<Authority>() {
            self.names.add(authority.host());
        }
        self
    }

    /// Asks `is_known` whether a host is in a record of the product: then it is answered too.
    #[must_use]
    pub fn with_records(mut self, is_known: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.names.record(is_known);
        self
    }

    /// Returns the answer that makes a browser ask for the password.
    pub fn challenge() -> Response {
        Refusal::Password.into_response()
    }

    /// Puts it before all routes.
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
        if !self.password.is_empty() {
            if !self.is_known(headers) {
                return Err(Refusal::Password);
            }
        } else if !by_program {
            self.judge_host(headers)?;
        }
        if reads || by_program {
            return Ok(());
        }
        self.judge_origin(headers)
    }

    fn is_known(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(header::AUTHORIZATION).and_then(password_of);
        given.is_some_and(|given| given.ct_eq(self.password.as_bytes()).into())
    }

    /// A browser names the site that it believes to call. Without a name there is no browser.
    fn judge_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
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

    /// A change comes from a page of the same site, or from none.
    fn judge_origin(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return Ok(());
        };
        // What browsers say themselves holds behind a proxy that changes `Host`.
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
        Guard::of_figures("").over(router)
    }
}

impl Guarded {
    /// Says once, at the start, that strangers are not kept out.
    pub(super) fn warn_if_open(&self, addr: SocketAddr) {
        if self.guard.guards_changes && self.guard.password.is_empty() {
            tracing::warn!(
                %addr,
                "no admin_auth is set: anyone who can connect to this port can change the product"
            );
        }
    }
}

/// Why a call is not answered.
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

/// Lets a call through, or refuses it.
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

/// Whether a program calls, and no browser.
fn is_program(headers: &HeaderMap) -> bool {
    let mut encodings = headers.get_all(header::ACCEPT_ENCODING).iter();
    // Go's client says just that; browsers take more, and no page can change what they say.
    let is_go = encodings.next().is_some_and(|taken| taken == "gzip") && encodings.next().is_none();
    is_go || headers.contains_key(PROGRAM)
}

/// The password in basic credentials, as its bytes.
fn password_of(credentials: &HeaderValue) -> Option<Vec<u8>> {
    let (scheme, encoded) = credentials.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let password = decoded[colon + 1..].to_vec();
    scheme.eq_ignore_ascii_case("basic").then_some(password)
}

/// The credentials that carry `password`.
pub(super) fn credentials(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{USER}:{password}")))
}

/// A header's value in the answer and the log, where it may be anything.
fn shown(value: &HeaderValue) -> String {
    const SHOWN_MAX: usize = 100;
    let text = String::from_utf8_lossy(value.as_bytes());
    text.chars().take(SHOWN_MAX).collect()
}

#[cfg(test)]
mod tests;
