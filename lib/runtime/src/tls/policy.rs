//! The TLS policy of this process.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use codis_core::api::Certificate;

use super::{Dialer, Mode, Stream, Tls};

static POLICY: Mutex<Policy> = Mutex::new(Policy {
    installed: None,
    exceptions: BTreeMap::new(),
    watched: Vec::new(),
});

struct Policy {
    installed: Option<Installed>,
    /// Dialers for Redis servers that do not belong to the product, by address.
    exceptions: BTreeMap<String, Dialer>,
    watched: Vec<Weak<Tls>>,
}

/// What [`Options::install`](super::Options::install) has set.
pub(super) struct Installed {
    pub redis: Mode,
    pub http: Mode,
    pub tls: Arc<Tls>,
}

fn policy() -> MutexGuard<'static, Policy> {
    POLICY.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn install(installed: Installed) {
    policy().installed = Some(installed);
}

pub(super) fn register(tls: &Arc<Tls>) {
    let watched = &mut policy().watched;
    watched.retain(|tls| tls.strong_count() > 0);
    watched.push(Arc::downgrade(tls));
}

/// Connects to a Redis server or a sentinel. The caller limits the time.
///
/// # Errors
/// See [`Dialer::redis`].
pub async fn connect(addr: &str) -> io::Result<Stream> {
    redis_dialer(addr).redis(addr).await
}

/// Returns the dialer for the Redis server or sentinel at `addr`.
pub fn redis_dialer(addr: &str) -> Dialer {
    let policy = policy();
    let installed = policy.installed.as_ref();
    let common = || installed.map(|it| Dialer::new(it.redis, Arc::clone(&it.tls)));
    let exception = policy.exceptions.get(addr).cloned();
    exception.or_else(common).unwrap_or_default()
}

/// Sets the dialer for one server that does not belong to the product: the source of an import.
pub fn set_dialer(addr: &str, dialer: Dialer) {
    policy().exceptions.insert(addr.to_owned(), dialer);
}

/// Returns the dialer for HTTP ports.
pub fn http_dialer() -> Dialer {
    http_port().map_or_else(Dialer::default, |(mode, tls)| Dialer::new(mode, tls))
}

/// Returns the mode and the certificates of HTTP, unless the mode is [`Mode::Off`].
pub(crate) fn http_port() -> Option<(Mode, Arc<Tls>)> {
    let policy = policy();
    let installed = policy
        .installed
        .as_ref()
        .filter(|it| it.http != Mode::Off)?;
    Some((installed.http, Arc::clone(&installed.tls)))
}

/// Returns the certificate files that this process uses.
pub fn certificates() -> Vec<Certificate> {
    let watched: Vec<Arc<Tls>> = policy().watched.iter().filter_map(Weak::upgrade).collect();
    let mut all: Vec<Certificate> = watched.iter().flat_map(|tls| tls.certificates()).collect();
    all.sort_by(|a, b| (&a.file, a.validity.not_after).cmp(&(&b.file, b.validity.not_after)));
    all.dedup_by(|a, b| a.file == b.file);
    all
}
