//! The kinds of stores: one row each, read by whatever names them.
//!
//! A new store is one file (or folder) with a [`Coordinator`](super::Coordinator) and a row of
//! this kind, and one line in [`BACKENDS`].

use std::time::Duration;

use futures_util::future::BoxFuture;

use codis_runtime::secret::Secret;

use super::{OpenError, Shared, etcd, filesystem, zookeeper};

/// Opens a store: its address, `user:password` or nothing, and how long locks and ephemeral records
/// outlive a process.
pub(super) type Open =
    for<'a> fn(&'a str, &'a str, Duration) -> BoxFuture<'a, Result<Shared, OpenError>>;

/// A kind of store.
#[derive(Debug)]
pub struct Backend {
    /// What it is called in settings; the first name is also that of its command line flag.
    pub names: &'static [&'static str],
    /// What its flag takes.
    pub value: &'static str,
    /// What the help says of its flag.
    pub help: &'static str,
    /// How `user:password` is given, when it has users.
    pub user: Option<User>,
    /// Whether records can go with the process that made them, so that proxies can register.
    pub has_sessions: bool,
    pub(super) open: Open,
}

/// How the user of a store is given.
#[derive(Debug)]
pub struct User {
    /// The command line flag.
    pub flag: &'static str,
    /// The same with underscores, as settings are spelled.
    pub alias: &'static str,
    /// What the help says of it.
    pub help: &'static str,
    /// Where it comes from without the flag.
    pub secret: Secret,
}

impl Backend {
    /// The name of its command line flag.
    pub fn flag(&self) -> &'static str {
        self.names[0]
    }
}

/// All kinds.
pub static BACKENDS: &[&Backend] = &[&filesystem::BACKEND, &zookeeper::BACKEND, &etcd::BACKEND];

/// The kind that settings call `name`.
pub fn backend(name: &str) -> Option<&'static Backend> {
    let mut all = BACKENDS.iter().copied();
    all.find(|backend| backend.names.contains(&name))
}
