//! Counters of the TLS port.

use super::counters::Counter;

/// Why a handshake has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// One side has rejected the certificate of the other, or the client has none.
    Certificate,
    /// The client closed the connection in the middle.
    Closed,
    /// It was stalled while too many were in progress, or while the proxy stopped.
    Evicted,
    /// The client does not use TLS.
    Plaintext,
    /// Any other error of TLS.
    Protocol,
    /// It took too long.
    Timeout,
}

impl Reason {
    /// All reasons with their labels, in the order of their discriminants.
    pub(crate) const ALL: [(Self, &str); 6] = [
        (Self::Certificate, "certificate"),
        (Self::Closed, "closed"),
        (Self::Evicted, "evicted"),
        (Self::Plaintext, "plaintext"),
        (Self::Protocol, "protocol"),
        (Self::Timeout, "timeout"),
    ];
}

/// The TLS counters of one worker.
#[derive(Debug, Default)]
pub struct TlsCounters {
    /// Completed handshakes.
    pub completed: Counter,
    /// Failed handshakes, by [`Reason`].
    pub failed: [Counter; Reason::ALL.len()],
    /// Handshakes in progress.
    pub in_progress: Counter,
    /// Connections that `proxy_tls_only` has refused.
    pub refused: Counter,
}
