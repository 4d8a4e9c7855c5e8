//! Logs why TLS with a peer fails, without a line for every attempt.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use codis_runtime::tls;

use crate::log::Log;

/// The minimum time between two lines about one peer.
const EVERY: Duration = Duration::from_secs(60);
/// The most peers that are logged within [`EVERY`].
const PEERS_MAX: usize = 64;

/// A rate-limited log of TLS errors. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct TlsLog {
    log: Log,
    logged: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl TlsLog {
    /// Creates a limiter that writes to `log`.
    pub(crate) fn new(log: Log) -> Self {
        let logged = Arc::default();
        Self { log, logged }
    }

    /// Logs `error` if TLS caused it, and `peer` was not logged recently.
    pub(crate) fn note(&self, peer: &str, error: &io::Error) {
        if !tls::is_failure(error) {
            return;
        }
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| at.elapsed() < EVERY);
        if logged.len() < PEERS_MAX && !logged.contains_key(peer) {
            logged.insert(peer.to_owned(), Instant::now());
            self.log
                .warning(&format!("Connection with {peer} failed: {error}"));
        }
    }
}

/// Logs the outcome of a reload of the certificates.
pub(crate) fn reloaded(log: &Log, outcome: Result<(), &tls::Error>) {
    match outcome {
        Ok(()) => log.notice("Reloaded the TLS certificates"),
        Err(error) => log.warning(&format!(
            "Cannot reload the TLS certificates, using the old ones: {error}"
        )),
    }
}
