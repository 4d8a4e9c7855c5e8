//! Forwards a request to another server, as a reverse proxy does.
//!
//! The web front end forwards calls of browsers to a product's dashboard, and a standby dashboard
//! forwards changes to its leader. Both bodies are streamed, so a large body needs no memory. Only
//! connecting has a timeout, because a call may take minutes. When the client disconnects, the call
//! to the server ends too.
//!
//! The response is returned unchanged, including status 800 and its reason. Hop-by-hop headers are
//! removed. `X-Forwarded-For` names the client, and [`HOPS_HEADER`] counts the hops to end loops.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::http::uri::{Authority, PathAndQuery, Scheme, Uri};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Version, header};
use axum::response::Response;
use hyper::ext::ReasonPhrase;
use hyper_util::client::legacy;

use codis_core::addr::to_dial;

use super::dial::{Dial, root_cause};
use super::guard;

/// How often a request has been forwarded, in decimal.
pub(crate) const HOPS_HEADER: HeaderName = HeaderName::from_static("x-codis-hops");
/// The default limit of hops: front end, standby, leader, and one more while the leader changes.
pub const HOPS_MAX: u32 = 4;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The hop-by-hop headers, in addition to those that the `Connection` header lists.
const HOP_BY_HOP: [HeaderName; 9] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// The options of one hop.
#[derive(Clone, Debug)]
pub struct Hop {
    /// The limit on the total number of hops, including this one.
    pub hops_max: u32,
    /// Headers that replace those of the client.
    pub headers: HeaderMap,
}

impl Default for Hop {
    fn default() -> Self {
        Self {
            hops_max: HOPS_MAX,
            headers: HeaderMap::new(),
        }
    }
}

/// Why forwarding failed.
#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    /// The request has reached the limit of hops.
    #[error("forwarded {hops} times already: the servers forward to each other in a loop")]
    Loop {
        /// The hops so far.
        hops: u32,
    },
    /// The address is not `host:port`.
    #[error("invalid address `{to}` to forward to: expected host:port")]
    Address {
        /// The address.
        to: String,
    },
    /// No connection: nothing was sent.
    #[error("connect to {to}: {reason}")]
    Connect {
        /// The server.
        to: String,
        /// The system's error.
        reason: String,
    },
    /// The connection broke before the answer: the request may have been executed.
    #[error("no answer from {to}: {reason}; the request may have been executed")]
    Broken {
        /// The server.
        to: String,
        /// What happened.
        reason: String,
    },
}

impl ForwardError {
    /// Returns true if the server has certainly not received the request.
    pub const fn is_unsent(&self) -> bool {
        !matches!(self, Self::Broken { .. })
    }
}

/// The URI as the client sent it, where the server changed it before routing.
#[derive(Clone, Debug)]
pub(super) struct Sent(pub(super) Uri);

/// Forwards requests. Clones share connections.
#[derive(Clone)]
pub struct Forwarder {
    client: legacy::Client<Dial, Body>,
}

impl Forwarder {
    /// Creates a forwarder with the connect timeout `dial`, which includes the name lookup.
    pub fn new(dial: Duration) -> Self {
        let client = Dial::Product(dial).into_pool();
        Self { client }
    }

    /// Sends `request` to the server at `to` (`host:port`), path and query unchanged, and returns
    /// the response as soon as its head arrives.
    ///
    /// # Errors
    /// See [`ForwardError`]. A body that breaks off later ends the answer in the middle.
    pub async fn forward(
        &self,
        to: &str,
        request: Request,
        hop: &Hop,
    ) -> Result<Response, ForwardError> {
        let to = &*to_dial(to);
        let request = outgoing(to, request, hop)?;
        let answer = self.client.request(request).await;
        let (mut head, body) = answer.map_err(|error| failed(&error, to))?.into_parts();
        drop_hop_by_hop(&mut head.headers);
        let mut response = Response::new(Body::new(body));
        *response.status_mut() = head.status;
        *response.headers_mut() = head.headers;
        if let Some(reason) = head.extensions.remove::<ReasonPhrase>() {
            response.extensions_mut().insert(reason);
        }
        Ok(response)
    }
}

impl fmt::Debug for Forwarder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Forwarder").finish_non_exhaustive()
    }
}

/// Builds the request to `to`.
fn outgoing(to: &str, request: Request, hop: &Hop) -> Result<Request, ForwardError> {
    let (head, body) = request.into_parts();
    let hops = hops(&head.headers);
    if hops >= hop.hops_max {
        return Err(ForwardError::Loop { hops });
    }
    let sent = head
        .extensions
        .get::<Sent>()
        .map_or(&head.uri, |sent| &sent.0);
    let mut onward = Request::new(body);
    *onward.uri_mut() = target(to, sent)?;
    *onward.method_mut() = head.method;
    *onward.version_mut() = Version::HTTP_11;
    let mut headers = head.headers;
    // The length of a chunked body is unreliable, and the chunks are encoded again.
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    drop_hop_by_hop(&mut headers);
    // This server sends `100 Continue` itself, as soon as the body is read.
    headers.remove(header::EXPECT);
    if let Some(ConnectInfo(peer)) = head.extensions.get::<ConnectInfo<SocketAddr>>() {
        name_client(&mut headers, *peer);
    }
    headers.insert(HOPS_HEADER, HeaderValue::from(hops + 1));
    // This server has already checked the caller.
    headers.insert(guard::PROGRAM, guard::PROGRAM_VALUE);
    for (name, value) in &hop.headers {
        headers.insert(name, value.clone());
    }
    *onward.headers_mut() = headers;
    Ok(onward)
}

/// Returns how often the request has been forwarded. An invalid count is 0.
fn hops(headers: &HeaderMap) -> u32 {
    let count = headers
        .get(HOPS_HEADER)
        .and_then(|value| value.to_str().ok());
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}

fn target(to: &str, sent: &Uri) -> Result<Uri, ForwardError> {
    let wrong = || ForwardError::Address { to: to.to_owned() };
    let authority: Authority = to.parse().map_err(|_| wrong())?;
    if authority.port_u16().is_none() || to.contains('@') {
        return Err(wrong());
    }
    let path = sent.path_and_query().cloned();
    let mut parts = axum::http::uri::Parts::default();
    parts.scheme = Some(Scheme::HTTP);
    parts.authority = Some(authority);
    parts.path_and_query = Some(path.unwrap_or_else(|| PathAndQuery::from_static("/")));
    Uri::from_parts(parts).map_err(|_| wrong())
}

fn drop_hop_by_hop(headers: &mut HeaderMap) {
    let listed: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in listed.iter().chain(&HOP_BY_HOP) {
        headers.remove(name);
    }
}

/// Adds the peer to those that `X-Forwarded-For` names already.
fn name_client(headers: &mut HeaderMap, peer: SocketAddr) {
    let earlier = headers.get_all(FORWARDED_FOR).iter();
    let mut names: Vec<&str> = earlier.filter_map(|value| value.to_str().ok()).collect();
    let peer = peer.ip().to_canonical().to_string();
    names.push(&peer);
    if let Ok(value) = HeaderValue::from_str(&names.join(", ")) {
        headers.insert(FORWARDED_FOR, value);
    }
}

fn failed(error: &legacy::Error, to: &str) -> ForwardError {
    let (to, reason) = (to.to_owned(), root_cause(error));
    if error.is_connect() {
        return ForwardError::Connect { to, reason };
    }
    ForwardError::Broken { to, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_and_port_are_dialled() {
        let sent: Uri = "/topom?forward=a%20b".parse().unwrap();
        let uri = target("[::1]:18080", &sent).unwrap();
        assert_eq!(uri.to_string(), "http://[::1]:18080/topom?forward=a%20b");
        for bad in ["", "h", "u:p@h:1", "h:1/x", "http://h:1", "h:99999"] {
            assert!(target(bad, &sent).is_err(), "{bad}");
        }
    }

    #[test]
    fn what_belongs_to_a_connection_stays_on_it() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("connection", "close, X-Mine"),
            ("x-mine", "1"),
            ("keep-alive", "5"),
            ("te", "trailers"),
            ("x-other", "2"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        drop_hop_by_hop(&mut headers);
        assert_eq!(headers.len(), 1);
        assert_eq!(headers["x-other"], "2");
    }
}
