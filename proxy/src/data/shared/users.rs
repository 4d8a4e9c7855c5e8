//! The users of `proxy_acl_file`, and the record of what was refused.
//!
//! A reload replaces all rules at once and raises their version. Each session compares that
//! version before it uses its [`Account`].

pub(crate) mod file;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use codis_acl::log::{self, Moment};
use codis_acl::proxy::{self, User};
use codis_acl::{DEFAULT, Denied, Digest, Log, PubsubDefault};
use codis_core::command::{self, Args, Command};
use codis_core::time::Time;

use super::Shared;
use crate::data::stats::log_limit::LogLimit;
use crate::settings::Settings;

/// The current rules, and the counters of logins and denials.
#[derive(Debug)]
pub(crate) struct Users {
    rules: ArcSwap<Rules>,
    version: AtomicU64,
    log: Mutex<Log>,
    /// Held while the file is read, so that an older content never replaces a newer one.
    file: Arc<tokio::sync::Mutex<file::Seen>>,
    /// Why the file cannot be used, while older rules are in force.
    pub error: ArcSwapOption<String>,
    /// The keyed digest of the users in force, as their file defines them.
    pub digest: ArcSwapOption<String>,
    pub failed_logins: AtomicU64,
    /// Requests that a user was not allowed to send.
    pub denials: AtomicU64,
    /// Connections that were closed for not logging in, or for failing too often.
    pub closed_anonymous: AtomicU64,
    /// Limits the log lines about failed logins.
    pub warnings: LogLimit,
}

/// The users of one version of the file.
#[derive(Debug)]
pub(crate) struct Rules {
    pub users: proxy::Users,
    accounts: BTreeMap<String, Arc<Account>>,
}

/// A user, with what is computed once for all its sessions.
#[derive(Debug)]
pub(crate) struct Account {
    pub user: User,
    /// The version of the rules.
    pub version: u64,
    pub is_unrestricted: bool,
    /// The user is listed in `proxy_acl_script_users`.
    has_trusted_scripts: bool,
}

/// The user of one session, under one version of the rules.
#[derive(Debug)]
pub(crate) struct Identity {
    pub account: Arc<Account>,
    /// The request that the client waits in. Its job owns it.
    pub waiting: RefCell<Weak<Waiting>>,
}

/// A request that must stay allowed while it waits.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub command: Command,
    pub db: u16,
    pub args: Vec<Bytes>,
}

impl Users {
    /// Returns the state before the file is loaded, in which no login succeeds.
    pub(super) fn new() -> Self {
        let rules = Rules {
            users: proxy::Users::new(PubsubDefault::default()),
            accounts: BTreeMap::new(),
        };
        Self {
            rules: ArcSwap::from_pointee(rules),
            version: AtomicU64::new(0),
            log: Mutex::new(Log::new(log::LEN_DEFAULT)),
            file: Arc::default(),
            error: ArcSwapOption::empty(),
            digest: ArcSwapOption::empty(),
            failed_logins: AtomicU64::new(0),
            denials: AtomicU64::new(0),
            closed_anonymous: AtomicU64::new(0),
            warnings: LogLimit::default(),
        }
    }

    /// Returns the rules in force.
    pub(crate) fn rules(&self) -> Arc<Rules> {
        self.rules.load_full()
    }

    /// Returns their version; 0 without a file.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the entries of `ACL LOG`.
    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn replace(&self, users: proxy::Users, settings: &Settings) {
        let version = self.version() + 1;
        let account = |user: &User| {
            let account = Account {
                user: user.clone(),
                version,
                is_unrestricted: user.is_unrestricted(),
                has_trusted_scripts: settings.script_users().any(|name| name == user.name()),
            };
            (user.name().to_owned(), Arc::new(account))
        };
        let accounts = users.iter().map(account).collect();
        self.rules.store(Arc::new(Rules { users, accounts }));
        self.version.store(version, Ordering::Release);
    }
}

impl Rules {
    /// Returns a user, which may be disabled.
    pub(crate) fn listed(&self, name: &str) -> Option<&Arc<Account>> {
        self.accounts.get(name)
    }

    /// Returns a user that is enabled.
    pub(crate) fn account(&self, name: &str) -> Option<Arc<Account>> {
        self.listed(name).filter(|it| it.user.is_enabled()).cloned()
    }

    /// Returns the default user if it needs no password.
    pub(crate) fn open_account(&self) -> Option<Arc<Account>> {
        self.account(DEFAULT).filter(|_| self.users.is_open())
    }

    /// Returns the user that these credentials belong to.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<Account>> {
        let name = std::str::from_utf8(name).ok()?;
        let is_accepted = self.users.accepts(name, password);
        is_accepted.then(|| self.account(name))?
    }
}

impl Account {
    /// Returns true if the user may keep receiving the output of `MONITOR`.
    pub(crate) fn may_monitor(&self) -> bool {
        self.may_run_on_everything(&["MONITOR"][..])
    }

    /// Returns true if the user may apply a request to the connections of other users.
    pub(crate) fn may_run_on_everything<A: Args + ?Sized>(&self, args: &A) -> bool {
        command::lookup(args.get(0)).is_ok_and(|it| self.user.may_run_on_everything(it, args))
    }

    /// Decides whether the user may send a request in database `db`.
    pub(crate) fn verdict<A>(&self, command: Command, db: u16, args: &A) -> Result<(), Denied>
    where
        A: Args + ?Sized,
    {
        match self.user.verdict(command, db.into(), args) {
            Err(Denied::Script { .. }) if self.has_trusted_scripts => Ok(()),
            verdict => verdict,
        }
    }
}

impl Shared {
    /// Returns true if a new connection has to send a password.
    pub(crate) fn needs_login(&self) -> bool {
        if self.settings.has_users() {
            self.users.rules().open_account().is_none()
        } else {
            !self.settings.session_auth.is_empty()
        }
    }

    /// Returns the time for `ACL LOG`.
    pub(crate) fn moment(&self) -> Moment {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        Moment {
            time: Time::from_origin(self.origin.elapsed()),
            unix_ms: wall.map_or(0, |since| since.as_millis() as i64),
        }
    }
}

/// Returns the digests of `session_auth` and `session_auth_previous`, as far as they are in effect.
pub(crate) fn default_passwords(settings: &Settings) -> impl Iterator<Item = Digest> {
    let passwords = [&settings.session_auth, &settings.session_auth_previous];
    let set = passwords.into_iter().take_while(|it| !it.is_empty());
    set.map(|password| Digest::of(password.as_bytes()))
}
