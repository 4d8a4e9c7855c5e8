//! What the proxy counts in place of the servers, which never see these clients and requests.

use std::sync::atomic::{AtomicU64, Ordering};

use super::counters::{ERROR_CODES, error_code};

/// The reasons in `ACL LOG`, each with its field in `INFO`.
const DENIALS: [(&str, &str); 4] = [
    ("command", "acl_access_denied_cmd"),
    ("key", "acl_access_denied_key"),
    ("channel", "acl_access_denied_channel"),
    ("database", "acl_access_denied_db"),
];

#[derive(Debug, Default)]
pub(crate) struct OwnCounts {
    /// Connections that were refused at a limit.
    pub rejected: AtomicU64,
    /// The proxy's own errors: by [`ERROR_CODES`], and then all others.
    errors: [AtomicU64; ERROR_CODES.len() + 1],
    denials: [AtomicU64; DENIALS.len()],
}

impl OwnCounts {
    /// Counts a reply of the proxy, if it is an error.
    pub(crate) fn note_reply(&self, reply: &[u8]) {
        if reply.starts_with(b"-") {
            self.errors[error_code(reply)].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a request that a user was not allowed to send.
    pub(crate) fn note_denial(&self, reason: &str) {
        if let Some(index) = DENIALS.iter().position(|it| it.0 == reason) {
            self.denials[index].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the numbers of such requests, by their field in `INFO`.
    pub(crate) fn denials(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self.denials.iter().map(|it| it.load(Ordering::Relaxed));
        DENIALS.into_iter().map(|it| it.1).zip(counts)
    }

    /// Returns the number of errors for each code that has occurred.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self.errors.iter().map(|it| it.load(Ordering::Relaxed));
        let codes = ERROR_CODES.into_iter().chain(["other"]);
        codes.zip(counts).filter(|(_, count)| *count > 0)
    }
}
