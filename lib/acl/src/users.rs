//! The set of all users.

use std::collections::BTreeMap;

use crate::{Digest, RuleError, Table, Unmatched, User, merge, user};

/// The user of a connection that has not authenticated.
pub const DEFAULT: &str = "default";

/// The maximum number of users.
pub const USERS_MAX: usize = 4096;

/// The channel permissions of a new user: `acl-pubsub-default`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PubsubDefault {
    /// `allchannels`.
    AllChannels,
    /// `resetchannels`.
    #[default]
    ResetChannels,
}

/// All users. The default user always exists.
#[derive(Clone, Debug)]
pub struct Users<T> {
    by_name: BTreeMap<String, User<T>>,
    pubsub: PubsubDefault,
    defines_default: bool,
}

/// Compares the rules, regardless of whether the default user was defined explicitly.
impl<T: Table> PartialEq for Users<T> {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name && self.pubsub == other.pubsub
    }
}

impl<T: Table> Eq for Users<T> {}

/// Why `ACL SETUSER` failed. The text follows `ERR` in the reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// The name cannot be written into a file.
    #[error("Usernames can't contain spaces or null characters")]
    Name,
    /// A parenthesis is not closed.
    #[error(transparent)]
    Unmatched(#[from] Unmatched),
    /// A rule is invalid.
    #[error("Error in ACL SETUSER modifier '{rule}': {error}")]
    Rule {
        /// The rule as it was sent.
        rule: String,
        /// What is wrong with it.
        error: RuleError,
    },
    /// There are too many users.
    #[error("There are {USERS_MAX} users, which is the limit")]
    TooMany,
}

impl<T: Table> Users<T> {
    /// Creates only the default user, which is unrestricted and needs no password.
    pub fn new(pubsub: PubsubDefault) -> Self {
        let by_name = BTreeMap::from([(DEFAULT.to_owned(), User::unrestricted(DEFAULT))]);
        Self {
            by_name,
            pubsub,
            defines_default: false,
        }
    }

    /// Returns true if a file or rules have defined the default user.
    pub const fn defines_default(&self) -> bool {
        self.defines_default
    }

    /// Replaces the default user's passwords, like `requirepass`. `None` sets `nopass`.
    pub fn require(&mut self, password: Option<&[u8]>) {
        self.default_mut().require(password);
    }

    /// Returns the user with this name.
    pub fn get(&self, name: &str) -> Option<&User<T>> {
        self.by_name.get(name)
    }

    /// Returns the default user.
    pub fn default_user(&self) -> &User<T> {
        self.get(DEFAULT).expect("it cannot be removed")
    }

    fn default_mut(&mut self) -> &mut User<T> {
        let made = || User::unrestricted(DEFAULT);
        self.by_name.entry(DEFAULT.to_owned()).or_insert_with(made)
    }

    /// Returns all users, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &User<T>> {
        self.by_name.values()
    }

    /// Returns true if connections need no `AUTH`.
    pub fn is_open(&self) -> bool {
        self.default_user().lets_in_without_password()
    }

    /// Returns true if these are the credentials of an enabled user.
    pub fn accepts(&self, name: &str, password: &[u8]) -> bool {
        let digest = Digest::of(password);
        self.get(name).is_some_and(|user| user.accepts(&digest))
    }

    /// Creates or changes a user, atomically. Returns its previous state.
    ///
    /// # Errors
    /// The name or a rule is invalid, or there are too many users.
    pub fn set(&mut self, name: &[u8], rules: &[&[u8]]) -> Result<Option<User<T>>, SetError> {
        let name = user::checked_name(name).ok_or(SetError::Name)?;
        let before = self.get(name);
        if before.is_none() && self.by_name.len() >= USERS_MAX {
            return Err(SetError::TooMany);
        }
        let mut user = before.map_or_else(|| User::new(name, self.pubsub), User::clone);
        for rule in merge::selectors(rules)? {
            user.apply(&rule, self.pubsub)
                .map_err(|error| SetError::Rule {
                    rule: shown(&rule),
                    error,
                })?;
        }
        Ok(self.put(user))
    }

    /// Inserts a user, and returns the one that it replaces. The caller enforces [`USERS_MAX`].
    pub fn put(&mut self, user: User<T>) -> Option<User<T>> {
        self.defines_default |= user.name() == DEFAULT;
        self.by_name.insert(user.name().to_owned(), user)
    }

    /// Removes a user, and returns true if it existed. The default user cannot be removed.
    pub fn remove(&mut self, name: &str) -> bool {
        name != DEFAULT && self.by_name.remove(name).is_some()
    }

    /// Returns the channel permissions of new users.
    pub const fn pubsub_default(&self) -> PubsubDefault {
        self.pubsub
    }

    /// Returns one line per user, as in an ACL file and in `ACL LIST`.
    pub fn lines(&self) -> Vec<String> {
        self.iter().map(|user| format!("user {user}")).collect()
    }
}

/// Formats a rule for the error reply, which only the client that sent the rule receives.
fn shown(rule: &[u8]) -> String {
    String::from_utf8_lossy(rule).into_owned()
}
