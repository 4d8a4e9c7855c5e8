//! The HTTP server and clients, with the conventions of Codis.
//!
//! Server: a daemon builds an [`axum::Router`] and passes it to [`serve`], which adds the common
//! behaviour: a trailing slash is optional, an unknown route and a wrong method are both `404 page
//! not found`, bodies are limited, responses are compressed for clients that accept gzip, changes
//! are logged, and a panic in a handler fails only its own request. A [`Guard`] decides which
//! requests are allowed. [`json`], [`ok`] and [`ApiError`] build the responses.
//!
//! Client: [`Client`] keeps connections alive, applies a timeout to every call, and decodes
//! application errors, which have status 800. [`Connection`] is for polling one peer.
//! [`forward::Forwarder`] forwards a request to another server.

pub mod change;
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
mod target;
mod wrap;

pub use crate::secret::without_login;
pub use client::{Client, ClientError, RESPONSE_BYTES_MAX, STALE, WARNING};
pub use connection::Connection;
pub use guard::{Guard, Guarded};
pub use percent::{percent_decoded, percent_encoded};
pub use reply::{ApiError, Cause, JsonBody, json, ok};
pub use secure::Encrypted;
pub use serve::{CONNECTIONS_MAX, bind, serve};
pub use standard::Standard;
pub use target::Target;
pub use wrap::REQUEST_BYTES_MAX;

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

/// Masks the first xauth (32 lower-case hexadecimal digits) in `path`, because anyone who reads it
/// in a log could use the API. It also masks the value of a server setting, which may be a
/// password.
pub fn masked(path: &str) -> String {
    const XAUTH_LEN: usize = 32;
    /// A longer one would only fill the logs.
    const SEGMENT_MAX: usize = 1024;
    /// The place of `VALUE` in `/api/topom/server/set/XAUTH/GROUP/NAME/VALUE`.
    const SETTING_VALUE: usize = 8;
    let hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut found = false;
    let is_setting = path.contains("/server/set/");
    let segments = path.split('/').enumerate().map(|(index, segment)| {
        if is_setting && index >= SETTING_VALUE {
            "***"
        } else if segment.len() > SEGMENT_MAX {
            "..."
        } else if !found && segment.len() == XAUTH_LEN && segment.bytes().all(hex) {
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
