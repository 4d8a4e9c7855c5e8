//! Logins as an ACL user, and the message for a right that the user lacks.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use redis::{Arg, Cmd, RedisError};

use super::{Error, Login, Peer};
use crate::secret::Secret;

/// The start of a server's reply to a command, key or channel that the user may not use.
const DENIED: &str = "NOPERM";
/// How often one denial is logged.
const LOG_EVERY: Duration = Duration::from_secs(60);
/// The number of different denials that are logged in that time.
const LOGGED_MAX: usize = 256;

impl Login {
    /// Creates a login; an empty `user` is the default user.
    pub fn new(user: &str, password: &str) -> Self {
        Self {
            user: user.to_owned(),
            password: password.to_owned(),
        }
    }

    /// Returns the login at a product's servers: `password`, or `product_auth` if that is empty.
    pub fn of_product(user: &str, password: &str, product_auth: &str) -> Self {
        match password {
            "" => Self::new(user, product_auth),
            own => Self::new(user, own),
        }
    }

    /// Like [`Self::of_product`], for a program without a config file. A password in `flag`
    /// overrides the variables.
    ///
    /// # Errors
    /// A variable or its file cannot be read, or there is a user without a password.
    pub fn from_environment(flag: Option<&str>) -> anyhow::Result<Self> {
        let login = Self::of_product(
            &Secret::PRODUCT_USER.read(None)?.unwrap_or_default(),
            &Secret::PRODUCT_PASS.read(flag)?.unwrap_or_default(),
            &Secret::PRODUCT.read(flag)?.unwrap_or_default(),
        );
        anyhow::ensure!(
            !login.lacks_password(),
            "the user in CODIS_PRODUCT_AUTH_USER needs a password: set CODIS_PRODUCT_AUTH_PASS too"
        );
        Ok(login)
    }

    /// Returns true for a user without a password, which would act as the default user.
    pub const fn lacks_password(&self) -> bool {
        !self.user.is_empty() && self.password.is_empty()
    }

    /// Returns the `AUTH` command, unless the login is empty.
    pub fn command(&self) -> Option<Vec<&str>> {
        match (self.user.as_str(), self.password.as_str()) {
            ("", "") => None,
            ("", password) => Some(vec!["AUTH", password]),
            (user, password) => Some(vec!["AUTH", user, password]),
        }
    }

    /// Returns the password that replicas share with this login. They do not share that of an ACL
    /// user: they have `masteruser` and `masterauth` in their own files.
    pub fn masterauth(&self) -> Option<&str> {
        self.user.is_empty().then_some(&self.password)
    }
}

impl Error {
    pub(super) fn explained(self, addr: &str, user: &str, command: &str) -> Self {
        match self {
            Self::Refused(reply) => Self::Refused(explain_denial(addr, user, command, &reply)),
            other => other,
        }
    }
}

impl Peer {
    /// Converts the error of a command.
    pub(super) fn explain(&self, command: &Cmd, error: &RedisError) -> Error {
        let mut words = command.args_iter().map(|word| match word {
            Arg::Simple(word) => String::from_utf8_lossy(word),
            _ => "?".into(),
        });
        let mut name = words.next().unwrap_or_default().into_owned();
        if ["CLIENT", "COMMAND", "CONFIG", "SENTINEL"].contains(&name.as_str()) {
            name = format!("{name} {}", words.next().unwrap_or_default());
        }
        Error::from_redis(&self.addr, error).explained(&self.addr, &self.user, &name)
    }

    /// Converts the error of a transaction of `parts`, and adds the denials that aborted it.
    pub(super) fn explain_abort(&self, parts: &[&str], error: RedisError) -> Error {
        let mut text = match Error::from_redis(&self.addr, &error) {
            Error::Refused(text) => text,
            other => return other,
        };
        for (index, cause) in error.into_server_errors().iter().flat_map(|it| it.iter()) {
            let reply = format!("{} {}", cause.code(), cause.details().unwrap_or_default());
            if is_denial(&reply) {
                let command = parts.get(*index).unwrap_or(&"");
                let denial = explain_denial(&self.addr, &self.user, command, &reply);
                text = format!("{text}: {denial}");
            }
        }
        Error::Refused(text)
    }
}

/// Returns true if an error reply, without its `-`, denies a right.
pub(crate) fn is_denial(reply: &str) -> bool {
    reply.starts_with(DENIED)
}

/// Adds the user, the command and advice to an error reply that denies a right. Returns any other
/// reply as it is. `command` may be empty if it is unknown.
///
/// The denial is also logged, because some callers continue without the command.
pub fn explain_denial(addr: &str, user: &str, command: &str, reply: &str) -> String {
    static LOGGED: Mutex<Logged> = Mutex::new(Logged(BTreeMap::new()));
    if !is_denial(reply) {
        return reply.to_owned();
    }
    let user = if user.is_empty() { "default" } else { user };
    let command = if command.is_empty() { "it" } else { command };
    let text = format!("{reply} (grant {command} to user '{user}': see docs/security.md)");
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_due = logged.is_due(Instant::now(), format!("{addr} {text}"));
    drop(logged);
    if is_due {
        tracing::warn!(server = addr, "{text}");
    }
    text
}

/// The denials that were logged recently.
struct Logged(BTreeMap<String, Instant>);

impl Logged {
    fn is_due(&mut self, now: Instant, denial: String) -> bool {
        self.0.retain(|_, at| now < *at + LOG_EVERY);
        let is_due = self.0.len() < LOGGED_MAX && !self.0.contains_key(&denial);
        if is_due {
            self.0.insert(denial, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_its_own_password_or_that_of_the_product() {
        let command = |user, own, product| {
            let login = Login::of_product(user, own, product);
            login.command().map(|words| words.join(" "))
        };
        assert_eq!(command("", "", ""), None);
        assert_eq!(command("", "", "all").unwrap(), "AUTH all");
        assert_eq!(command("", "own", "all").unwrap(), "AUTH own");
        assert_eq!(command("me", "", "all").unwrap(), "AUTH me all");
        assert_eq!(command("me", "own", "all").unwrap(), "AUTH me own");
        assert!(Login::of_product("me", "", "").lacks_password());
        assert_eq!(Login::new("", "all").masterauth(), Some("all"));
        assert_eq!(Login::new("me", "own").masterauth(), None);
    }

    #[test]
    fn only_a_denial_is_explained() {
        assert_eq!(explain_denial("a:1", "me", "GET", "ERR no"), "ERR no");
        assert_eq!(
            explain_denial("a:1", "", "WAIT", "NOPERM no"),
            "NOPERM no (grant WAIT to user 'default': see docs/security.md)"
        );
    }

    #[test]
    fn the_log_of_denials_is_limited() {
        let (mut logged, now) = (Logged(BTreeMap::new()), Instant::now());
        let mut count = |now| {
            let denials = (0..2 * LOGGED_MAX).chain(0..1);
            denials
                .filter(|it| logged.is_due(now, it.to_string()))
                .count()
        };
        assert_eq!(count(now), LOGGED_MAX);
        assert_eq!(count(now + LOG_EVERY / 2), 0);
        assert_eq!(count(now + LOG_EVERY), LOGGED_MAX);
    }
}
