//! HTTP as Codis speaks it, both sides.
//!
//! Server: a daemon builds an [`axum::Router`] and hands it to [`serve`], which adds what is the
//! same everywhere: a slash at the end of a path is optional, an unknown route and a wrong method
//! are both `404 page not found`, bodies are limited, answers are compressed for clients that
//! take gzip, changes are logged, a panicking handler costs its own request and nothing else. A
//! [`Guard`] decides who is answered.
//! Replies are made by [`json`], [`ok`] and [`ApiError`].
//!
//! Client: [`Client`] keeps connections alive, limits every call in time, and understands the
//! application errors that come as status 800. [`Connection`] is for one who asks the same peer
//! again and again. [`forward::Forwarder`] passes a request on to another server.

mod client;
mod connection;
mod dial;
pub mod forward;
mod guard;
mod percent;
mod permits;
mod reply;
mod secure;
mod serve;
mod standard;
mod wrap;

pub use crate::secret::without_login;
pub use client::{Client, ClientError, RESPONSE_BYTES_MAX, STALE, WARNING};
pub use connection::Connection;
pub use guard::{Guard, Guarded};
pub use percent::{percent_decoded, percent_encoded};
pub use reply::{ApiError, Cause, JsonBody, json, not_found, ok};
pub use secure::Encrypted;
pub use serve::{CONNECTIONS_MAX, DRAIN_MAX, bind, serve};
pub use standard::Standard;
pub use wrap::{REQUEST_BYTES_MAX, app};

/// Returns `HOST:PORT` of an address that may be written as a URL without a path.
pub fn without_scheme(url: &str) -> String {
    let (addr, port) = match url.trim().split_once("://") {
        Some(("https", rest)) => (rest.trim_end_matches('/'), 443),
        Some(("http", rest)) => (rest.trim_end_matches('/'), 80),
        _ => return url.trim().to_owned(),
    };
    match addr.contains(':') && !addr.ends_with(']') {
        true => addr.to_owned(),
        false => format!("{addr}:{port}"),
    }
}

/// Returns `https` if all HTTP calls of this process use TLS, otherwise `http`.
pub fn scheme() -> &'static str {
    match crate::tls::http_dialer().mode() {
        crate::tls::Mode::On => "https",
        crate::tls::Mode::Off | crate::tls::Mode::Mixed => "http",
    }
}

/// `path` with its first xauth (32 lower-case hexadecimal digits) made unreadable: it opens the
/// API to whoever reads the log.
pub fn masked(path: &str) -> String {
    const XAUTH_LEN: usize = 32;
    let hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut found = false;
    let segments = path.split('/').map(|segment| {
        if !found && segment.len() == XAUTH_LEN && segment.bytes().all(hex) {
            found = true;
            "***"
        } else {
            segment
        }
    });
    segments.collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::masked;

    #[test]
    fn the_secret_is_masked_and_the_token_is_not() {
        let (xauth, token) = ("c32db19baf104a834a2d07a99c55a19a", "0".repeat(32));
        assert_eq!(
            masked(&format!("/api/topom/proxy/online/{xauth}/{token}")),
            format!("/api/topom/proxy/online/***/{token}")
        );
        assert_eq!(masked("/api/topom/model"), "/api/topom/model");
    }
}
