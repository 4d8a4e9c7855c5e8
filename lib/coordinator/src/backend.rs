//! The table of store backends, from which flags, settings and help are derived.
//!
//! A new store needs one file (or folder) with a [`Coordinator`](super::Coordinator) and a
//! [`Backend`], and one line in [`BACKENDS`].

use std::time::Duration;

use futures_util::future::BoxFuture;

use codis_runtime::secret::{self, Secret, SecretError};

use super::{OpenError, Shared, etcd, filesystem, zookeeper};

/// Opens a store, given its address, `user:password` (or an empty string), and how long locks and
/// ephemeral records outlive a process.
pub(super) type Open =
    for<'a> fn(&'a str, &'a str, Duration) -> BoxFuture<'a, Result<Shared, OpenError>>;

/// A kind of store.
#[derive(Debug)]
pub struct Backend {
    /// Its names in settings; the first is also the name of its command line flag.
    pub names: &'static [&'static str],
    /// The value name of its flag.
    pub value: &'static str,
    /// The help text of its flag.
    pub help: &'static str,
    /// How `user:password` is passed, if the store has users.
    pub user: Option<User>,
    /// Whether it supports ephemeral records, which proxies need to register.
    pub has_sessions: bool,
    pub(super) open: Open,
}

/// How the credentials of a store are passed.
#[derive(Debug)]
pub struct User {
    /// The command line flag.
    pub flag: &'static str,
    /// The flag with underscores, as settings are spelled.
    pub alias: &'static str,
    /// The help text of the flag.
    pub help: &'static str,
    /// The source of the credentials if the flag is absent.
    pub secret: Secret,
}

impl Backend {
    /// Returns the name of its command line flag.
    pub fn flag(&self) -> &'static str {
        self.names[0]
    }

    /// Checks that the address in the flag or setting `origin` can be shown in messages.
    ///
    /// # Errors
    /// It includes credentials.
    pub fn check_address(&self, origin: &str, addr: &str) -> Result<(), SecretError> {
        match self.user {
            Some(_) => secret::check_address(origin, addr),
            None => Ok(()),
        }
    }
}

/// All backends.
pub static BACKENDS: &[&Backend] = &[&filesystem::BACKEND, &zookeeper::BACKEND, &etcd::BACKEND];

/// Returns the backend with this name in settings.
pub fn backend(name: &str) -> Option<&'static Backend> {
    let mut all = BACKENDS.iter().copied();
    all.find(|backend| backend.names.contains(&name))
}
