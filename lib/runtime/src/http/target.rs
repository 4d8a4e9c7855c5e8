//! A URL that an operator has configured, which may contain credentials.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use hyper::Uri;

use super::percent_decoded;
use crate::secret::{has_login, without_login};

/// The scheme of an address that has none.
const SCHEME_DEFAULT: &str = "http";

/// An HTTP or HTTPS URL with optional basic credentials, for [`Client::post`](super::Client::post).
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    /// The URL without credentials.
    pub(super) uri: Uri,
    /// The `Authorization` header.
    pub(super) login: Option<String>,
}

impl Target {
    /// Returns this target with `path` appended.
    ///
    /// # Errors
    /// The result is not a valid URL.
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

/// Omits the credentials.
impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Target").field(&self.shown()).finish()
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
    fn common_spellings_of_addresses_are_accepted() {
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
        assert_eq!(format!("{target:?}"), "Target(\"https://h/in\")");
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
            let error = bad.parse::<Target>().unwrap_err();
            assert!(
                error.contains("expected http") && !error.contains("secret"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_path_is_appended_to_that_of_the_server() {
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
