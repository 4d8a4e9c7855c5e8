//! Who a client is, and what a change of the rules means for its connection.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use codis_acl::Lost;

use super::Session;
use crate::data::shared::users::{Account, Identity};

/// How far a client is with its login.
#[derive(Debug)]
pub(super) enum Login {
    /// It has not logged in since this time of the worker's clock.
    Awaited(u64),
    /// It has sent `session_auth` to a proxy without users.
    Password,
    User(Rc<Identity>),
    /// Its user has lost what the connection relies on, so it is being closed.
    Revoked,
}

impl Session {
    /// Records a login. There is no account without `proxy_acl_file`.
    pub(crate) fn log_in(&self, account: Option<Arc<Account>>) {
        let waiting = RefCell::default();
        let user = |account| Login::User(Rc::new(Identity { account, waiting }));
        self.login.replace(account.map_or(Login::Password, user));
    }

    /// Ends a login. The time for the next one starts now, unless it has started before.
    pub(crate) fn log_out(&self) {
        let mut login = self.login.borrow_mut();
        if matches!(*login, Login::Password | Login::User(_)) {
            *login = Login::Awaited(self.local.now());
        }
    }

    /// Returns the microseconds for which the client has not been logged in.
    pub(crate) fn anonymous_for(&self) -> Option<u64> {
        match *self.login.borrow() {
            Login::Awaited(since) => Some(self.local.now().saturating_sub(since)),
            Login::Password | Login::User(_) | Login::Revoked => None,
        }
    }

    /// Returns the user under the rules in force. If they no longer allow the user, its
    /// subscriptions or the request that it waits in, the session is closed instead.
    pub(crate) fn identity(&self) -> Option<Rc<Identity>> {
        let identity = match &*self.login.borrow() {
            Login::User(identity) => identity.clone(),
            Login::Awaited(_) | Login::Password | Login::Revoked => return None,
        };
        if identity.account.version >= self.local.shared.users.version() {
            return Some(identity);
        }
        self.renew(&identity)
    }

    #[cold]
    fn renew(&self, old: &Identity) -> Option<Rc<Identity>> {
        let name = old.account.user.name();
        let account = self.local.shared.users.rules().account(name);
        let Some(account) = account.filter(|new| self.may_stay(old, new)) else {
            tracing::debug!(session = self.id, user = name, "closed by new ACL rules");
            self.login.replace(Login::Revoked);
            self.kill();
            // The session may be in its turn, during which a wake-up has no effect.
            self.wants_more();
            return None;
        };
        let waiting = old.waiting.clone();
        let identity = Rc::new(Identity { account, waiting });
        self.login.replace(Login::User(identity.clone()));
        Some(identity)
    }

    fn may_stay(&self, old: &Identity, new: &Account) -> bool {
        let waiting = old.waiting.borrow().upgrade();
        let lost = Lost::between(&old.account.user, &new.user);
        waiting.is_none_or(|it| new.verdict(it.command, it.db, &it.args[..]).is_ok())
            && lost.is_none_or(|lost| !self.is_subscribed_to(&lost))
    }

    /// Returns true if the client may learn of every key of a database.
    pub(crate) fn sees_all_keys(&self, db: u16) -> bool {
        self.allows(|account| account.user.sees_all_keys(db.into()))
    }

    /// Returns true if the client may learn that a key exists.
    pub(crate) fn sees_key(&self, db: u16, key: &[u8]) -> bool {
        self.allows(|account| account.user.may_see_key(db.into(), key))
    }

    /// Returns true if the client may learn that a channel has subscribers.
    pub(crate) fn sees_channel(&self, channel: &[u8]) -> bool {
        self.allows(|account| account.user.may_see_channel(channel))
    }

    /// Returns true if the proxy has no users, or the client's user passes a test.
    pub(crate) fn allows(&self, test: impl FnOnce(&Account) -> bool) -> bool {
        let passes = |it: Rc<Identity>| it.account.is_unrestricted || test(&it.account);
        !self.local.settings.has_users() || self.identity().is_some_and(passes)
    }
}
