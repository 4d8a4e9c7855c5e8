//! Posting a report to a URL, over HTTP or HTTPS.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use bytes::Bytes;
use codis_runtime::http::{percent_decoded, without_login};
use codis_runtime::secret::has_login;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, Uri, header};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore, crypto::ring};

/// How long a connection may take to open.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The limits on the bytes of a response that are read, and the characters that are shown.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const ANSWER_SHOWN_MAX: usize = 256;
/// The scheme of a server address that has none.
const SCHEME_DEFAULT: &str = "http";

/// Keeps connections alive between reports.
#[derive(Debug)]
pub struct Poster {
    inner: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// The number of certificate authorities that this host trusts; with none, HTTPS always fails.
    authorities: usize,
}

impl Poster {
    /// Creates a client that trusts this host's certificate authorities.
    pub fn new() -> Result<Self, rustls::Error> {
        let mut roots = RootCertStore::empty();
        let found = rustls_native_certs::load_native_certs();
        let (authorities, _) = roots.add_parsable_certificates(found.certs);
        let tls = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_MAX));
        connector.set_nodelay(true);
        connector.enforce_http(false);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(connector);
        let inner = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(connector);
        Ok(Self { inner, authorities })
    }

    /// Posts a body. Returns the status and the start of the response; no status is an error.
    pub async fn post(
        &self,
        target: &Target,
        content_type: &str,
        body: Bytes,
    ) -> Result<(u16, String), String> {
        let mut request = Request::post(&target.uri).header(header::CONTENT_TYPE, content_type);
        if let Some(login) = &target.login {
            request = request.header(header::AUTHORIZATION, login);
        }
        let request = request.body(Full::new(body));
        let request = request.map_err(|error| format!("{}: {error}", target.shown()))?;
        let response = self.inner.request(request).await;
        let response = response.map_err(|error| self.explain(&error, target))?;
        let status = response.status().as_u16();
        let read = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
        let answer = read
            .await
            .map_or_else(|_| Bytes::new(), |body| body.to_bytes());
        let shown = String::from_utf8_lossy(&answer);
        Ok((
            status,
            shown.trim().chars().take(ANSWER_SHOWN_MAX).collect(),
        ))
    }

    /// Returns the root cause; the outer errors only name layers.
    fn explain(&self, error: &legacy::Error, target: &Target) -> String {
        let mut innermost: &dyn std::error::Error = error;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        let text = format!("{}: {innermost}", target.shown());
        if self.authorities == 0 && target.uri.scheme_str() == Some("https") {
            return format!(
                "{text}: this host has no trusted certificates, install ca-certificates"
            );
        }
        text
    }
}

/// Where reports are posted to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The URL without credentials.
    uri: Uri,
    /// The `Authorization` header.
    login: Option<String>,
}

impl Target {
    /// Returns this target with `path` appended.
    pub fn below(&self, path: &str) -> Result<Self, String> {
        let base = self.uri.to_string();
        let uri = format!("{}{path}", base.trim_end_matches('/')).parse();
        let uri = uri.map_err(|error| format!("{}: {error}", self.shown()))?;
        Ok(Self {
            uri,
            login: self.login.clone(),
        })
    }

    /// Returns this target with credentials.
    #[must_use]
    pub fn with_login(mut self, user: &str, password: &str) -> Self {
        self.login = Some(basic(user, password));
        self
    }

    /// Returns the URL without credentials.
    pub fn shown(&self) -> String {
        without_login(&self.uri.to_string())
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let wrong = |why: &str| {
            let shown = without_login(text);
            format!("`{shown}` {why}: expected http://host:port/path or https://host/path")
        };
        let (scheme, rest) = text.split_once("://").unwrap_or((SCHEME_DEFAULT, text));
        let scheme = scheme.to_ascii_lowercase();
        if !["http", "https"].contains(&scheme.as_str()) {
            return Err(wrong("is not an HTTP address"));
        }
        let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        let (login, host) = match authority.rsplit_once('@') {
            Some((login, host)) => (Some(login), host),
            None => (None, authority),
        };
        let login = login.map(|login| {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            let plain = |text: &str| percent_decoded(text).unwrap_or_else(|| text.to_owned());
            basic(&plain(user), &plain(password))
        });
        let url = format!("{scheme}://{host}{path}");
        if has_login(&url) {
            return Err(wrong(
                "has a password with `/`, `?` or `#`, which need percent-encoding",
            ));
        }
        let uri: Uri = url.parse().map_err(|_| wrong("is not a valid URL"))?;
        if uri.host().is_none_or(str::is_empty) {
            return Err(wrong("has no host"));
        }
        Ok(Self { uri, login })
    }
}

fn basic(user: &str, password: &str) -> String {
    let login = format!("{user}:{password}");
    let encoded = base64::engine::general_purpose::STANDARD.encode(login);
    format!("Basic {encoded}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_as_people_write_them() {
        for (text, url) in [
            ("http://h:8086", "http://h:8086/"),
            ("https://h", "https://h/"),
            (" HTTPS://h:8086/in?x=1 ", "https://h:8086/in?x=1"),
            ("h:8086", "http://h:8086/"),
            ("10.0.0.1:8086/in", "http://10.0.0.1:8086/in"),
            ("http://[::1]:8086", "http://[::1]:8086/"),
        ] {
            assert_eq!(text.parse::<Target>().unwrap().shown(), url, "{text}");
        }
    }

    #[test]
    fn a_login_is_a_header_and_is_never_shown() {
        let target: Target = "https://u:s%40cret@h/in".parse().unwrap();
        assert_eq!(target.shown(), "https://h/in");
        assert_eq!(target.login, Some(basic("u", "s@cret")));
        assert_eq!(basic("u", "p"), "Basic dTpw");
        for bad in [
            "ftp://u:secret@h",
            "http://u:secret@",
            "http://u:secret@h :1/",
            "",
            "/x",
        ] {
            let told = bad.parse::<Target>().unwrap_err();
            assert!(
                told.contains("expected http") && !told.contains("secret"),
                "{told}"
            );
        }
    }

    #[test]
    fn a_path_stands_below_that_of_the_server() {
        for base in ["h:1", "h:1/"] {
            let target: Target = base.parse().unwrap();
            let below = target.below("/write?db=a").unwrap();
            assert_eq!(below.shown(), "http://h:1/write?db=a");
        }
        let proxied: Target = "https://h/influx".parse().unwrap();
        assert_eq!(
            proxied.below("/write").unwrap().shown(),
            "https://h/influx/write"
        );
    }
}
