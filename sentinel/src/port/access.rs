//! Access control for the command port.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use codis_core::time::Time;
use tokio::time::Instant;

use super::table::Spec;
use crate::acl::log::Moment;
use crate::acl::{Denied, Log, Users};

/// The ACL users and `ACL LOG`, shared by all sessions.
#[derive(Debug)]
pub(crate) struct Access {
    /// `aclfile`: the file of ACL LOAD and ACL SAVE.
    pub file: Option<PathBuf>,
    /// Held while that file is read or written, so that its content is never older than a reply.
    pub file_use: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    origin: Instant,
}

/// The mutable part of [`Access`].
#[derive(Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct State {
    pub users: Users,
    /// The entries of `ACL LOG`.
    pub log: Log,
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The client must authenticate first.
    NoAuth,
    /// The user lacks a permission.
    Denied(Denied),
}

impl Access {
    /// Creates the access state, with room for `log_len_max` entries in `ACL LOG`.
    pub(crate) fn new(users: Users, file: Option<PathBuf>, log_len_max: usize) -> Self {
        let log = Log::new(log_len_max);
        Self {
            file,
            file_use: tokio::sync::Mutex::default(),
            state: Mutex::new(State { users, log }),
            origin: Instant::now(),
        }
    }

    /// Locks the state. Poisoning is ignored: a panic cannot leave it inconsistent.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current time for an `ACL LOG` entry.
    pub(crate) fn now(&self) -> Moment {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        let unix_ms = wall.map_or(0, |since| since.as_millis());
        Moment {
            time: Time::from_origin(self.origin.elapsed()),
            unix_ms: i64::try_from(unix_ms).unwrap_or(i64::MAX),
        }
    }

    /// Checks whether a user may run a request. An unauthenticated client acts as the default user,
    /// and is served only while that user needs no password.
    ///
    /// # Errors
    ///
    /// Returns why the request is refused.
    pub(crate) fn check(
        &self,
        user: &str,
        authenticated: bool,
        spec: &Spec,
        args: &[Bytes],
    ) -> Result<(), Refused> {
        let state = self.state();
        if !authenticated && !state.users.is_open() && !spec.has_flag("no_auth") {
            return Err(Refused::NoAuth);
        }
        // The user was just deleted, and its session is about to close.
        let user = state.users.get(user).ok_or(Refused::NoAuth)?;
        user.check(spec, args).map_err(Refused::Denied)
    }
}

impl Refused {
    /// Returns the text of the error reply.
    pub(crate) fn error(&self, user: &str) -> String {
        match self {
            Self::NoAuth => "NOAUTH Authentication required.".into(),
            Self::Denied(denied) => denied.error(user),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::{DEFAULT, PubsubDefault};
    use crate::port::table;

    #[test]
    fn a_password_of_the_default_user_keeps_others_out() {
        let access = Access::new(Users::new(PubsubDefault::default()), None, 1);
        let words = |line: &str| -> Vec<Bytes> {
            line.split(' ').map(|w| Bytes::from(w.to_owned())).collect()
        };
        let check = |authenticated: bool, line: &str| {
            let args = words(line);
            access.check(DEFAULT, authenticated, table::find(&args).unwrap(), &args)
        };
        assert_eq!(check(false, "ping"), Ok(()));
        access.state().users.require(Some(b"secret"));
        assert_eq!(check(false, "ping"), Err(Refused::NoAuth));
        assert_eq!(check(false, "auth secret"), Ok(()));
        assert_eq!(check(true, "ping"), Ok(()));
        let args = words("ping");
        let gone = access.check("nobody", true, table::find(&args).unwrap(), &args);
        assert_eq!(gone, Err(Refused::NoAuth));
    }
}
