//! ACL files: one `user` line per user.

use crate::{PubsubDefault, RuleError, Table, USERS_MAX, User, Users, merge, user};

/// Parsing stops once the error text is this long.
const ERROR_BYTES_MAX: usize = 8192;

/// The errors in a file, with the texts of Redis. They never contain a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FileErrors(String);

impl FileErrors {
    /// Takes sentences that each end in a space.
    pub(crate) fn new(mut errors: String) -> Self {
        if errors.len() > ERROR_BYTES_MAX {
            errors.truncate(errors.floor_char_boundary(ERROR_BYTES_MAX));
            errors.push_str("... ");
        }
        Self(
            errors
                + "WARNING: ACL errors detected, no change to the previously active ACL rules was \
                   performed",
        )
    }
}

/// Returns the content of a file that defines these users.
pub fn text<T: Table>(users: &Users<T>) -> String {
    users
        .lines()
        .iter()
        .map(|line| line.clone() + "\n")
        .collect()
}

/// Parses a file. If it does not define the default user, that user is unrestricted, as in Redis.
///
/// # Errors
/// The errors of all lines; `name` is the path as the operator wrote it.
pub fn parse<T: Table>(
    name: &str,
    text: &str,
    pubsub: PubsubDefault,
) -> Result<Users<T>, FileErrors> {
    let mut users = Users::new(pubsub);
    let mut errors = String::new();
    let mut seen: Vec<&str> = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if errors.len() > ERROR_BYTES_MAX {
            break;
        }
        let place = format!("{name}:{}", index + 1);
        let words: Vec<&str> = line.trim().split(' ').collect();
        if words == [""] {
            continue;
        }
        let ["user", username, rules @ ..] = words.as_slice() else {
            let text = format!("{place} should start with user keyword followed by the username. ");
            errors.push_str(&text);
            continue;
        };
        if user::checked_name(username.as_bytes()).is_none() {
            errors.push_str(&format!("{place}: username contains invalid characters. "));
            continue;
        }
        if seen.contains(username) {
            // Without a name, the first rule takes its place, and that may be a password.
            let is_rule = username.starts_with(['>', '<', '#', '!']);
            let (username, line) = (if is_rule { "***" } else { username }, index + 1);
            let text = format!("WARNING: Duplicate user '{username}' found on line {line}. ");
            errors.push_str(&text);
            continue;
        }
        if seen.len() >= USERS_MAX {
            errors.push_str(&format!("{place}: more than {USERS_MAX} users. "));
            break;
        }
        seen.push(username);
        let mut user = User::new(username, pubsub);
        errors.push_str(&apply(&mut user, rules, &place, pubsub));
        users.put(user);
    }
    if errors.is_empty() {
        return Ok(users);
    }
    Err(FileErrors::new(errors))
}

/// Applies the rules of a line, and returns their errors.
fn apply<T: Table>(
    user: &mut User<T>,
    rules: &[&str],
    place: &str,
    pubsub: PubsubDefault,
) -> String {
    let words: Vec<&[u8]> = rules.iter().map(|rule| rule.as_bytes()).collect();
    let Ok(rules) = merge::selectors(&words) else {
        return format!("{place}: Unmatched parentheses in selector definition. ");
    };
    let mut errors = String::new();
    let mut reported = false;
    for rule in rules {
        if errors.len() > ERROR_BYTES_MAX {
            break;
        }
        match user.apply(rule.trim_ascii(), pubsub) {
            Ok(()) => {}
            Err(RuleError::Unknown) if !may_hold_password(&rule) => {
                let (rule, error) = (String::from_utf8_lossy(&rule), RuleError::Unknown);
                let text = format!("{place}: Error in applying operation '{rule}': {error}. ");
                errors.push_str(&text);
            }
            // The rule may hold a password, so it is not shown. One such error is enough.
            Err(error) if !reported => {
                reported = true;
                errors.push_str(&format!("{place}: {error}. "));
            }
            Err(_) => {}
        }
    }
    errors
}

/// Returns true if a password rule may have ended up in this rule: inside a selector, or after a
/// missing space.
fn may_hold_password(rule: &[u8]) -> bool {
    rule.iter().any(|byte| b"><#!".contains(byte))
}
