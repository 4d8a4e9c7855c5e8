//! The error of an HTTP call.

use std::time::Duration;

use crate::http::guard;

/// Why a call failed, and whether the peer may have executed it.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address and path do not form a valid URL.
    #[error("invalid URL `{0}`")]
    Url(String),
    /// This process may no longer make the call: nothing was sent.
    #[error("not sent: {0}")]
    Withheld(String),
    /// No connection: nothing was sent.
    #[error("connect to {addr}: {reason}")]
    Connect {
        /// The peer.
        addr: String,
        /// The system's error.
        reason: String,
        /// Whether the peer's host refused the connection.
        refused: bool,
    },
    /// No answer in time; the request may have been executed.
    #[error("no answer within {after:?} - {url}")]
    Timeout {
        /// The timeout.
        after: Duration,
        /// The URL without its secret.
        url: String,
    },
    /// The connection broke; the request may have been executed.
    #[error("{reason} - {url}")]
    Broken {
        /// What happened.
        reason: String,
        /// The URL without its secret.
        url: String,
    },
    /// The peer returned an application error.
    #[error("[Remote Error] {0}")]
    Remote(String),
    /// The peer answered with another status.
    #[error("[{code}] {reason} - {url}")]
    Status {
        /// The status.
        code: u16,
        /// Its text.
        reason: String,
        /// The URL without its secret.
        url: String,
    },
    /// The answer is not what was expected.
    #[error("unexpected answer: {reason} - {url}")]
    Answer {
        /// What is wrong with it.
        reason: String,
        /// The URL without its secret.
        url: String,
    },
}

impl ClientError {
    /// Returns true if a port of Codis HA asks for `admin_auth`.
    pub fn is_own_challenge(&self) -> bool {
        let challenge = guard::PASSWORD_MISSING.trim();
        matches!(self, Self::Status { code: 401, reason, .. } if reason == challenge)
    }

    /// Returns true if the peer has certainly not received the request, so a retry is safe.
    pub const fn is_unsent(&self) -> bool {
        matches!(
            self,
            Self::Url(_) | Self::Withheld(_) | Self::Connect { .. }
        )
    }

    /// Returns true if the call timed out.
    pub const fn is_timeout(&self) -> bool {
        matches!(self, Self::Timeout { .. })
    }

    /// Returns true if the connection was refused.
    pub const fn is_refused(&self) -> bool {
        matches!(self, Self::Connect { refused: true, .. })
    }

    /// Returns true if the peer responded, but with an error or an unexpected body.
    pub const fn is_answer(&self) -> bool {
        matches!(
            self,
            Self::Remote(_) | Self::Status { .. } | Self::Answer { .. }
        )
    }
}
