//! Stores ACL users in the config file or the state file.
//!
//! In the operator's file they are `user` lines, as Redis Sentinel writes them, unless an `aclfile`
//! is used. A state file has users only after an ACL command changed them, together with a
//! fingerprint of the users that the operator's file defined then. The state's users apply while
//! that fingerprint matches; once the operator edits the users, the file wins.

use super::Config;
use super::rewrite::Line;
use super::server::Server;
use crate::acl::{Declared, Users, fingerprint};

/// The keyword of the state line with the fingerprint.
const KEY: &str = "users";

/// Returns the users that a config file defines, if they are valid.
pub(super) fn made_by(server: &Server) -> Option<Users> {
    server.acl.users(server.requirepass.as_deref()).ok()
}

/// Returns the state line with the fingerprint of the operator's users.
pub(super) fn said(operator: &Config) -> Option<Line> {
    let users = made_by(&operator.server)?;
    Some(Line::new([KEY, &fingerprint(&users)]))
}

/// Chooses between the `user` lines of the operator's file and those of the state.
pub(super) fn resolve(now: &Config, state: &Config) -> Declared {
    let of_state = &state.server.acl.declared;
    let own_file = now.server.acl.file.is_some();
    let then = state.said.iter().find_map(|words| match words.as_slice() {
        [key, fingerprint] if key == KEY => Some(fingerprint.clone()),
        _ => None,
    });
    let unchanged = then.is_some() && then == made_by(&now.server).as_ref().map(fingerprint);
    let holds = if of_state.is_empty() || own_file || !unchanged {
        &now.server.acl.declared
    } else {
        of_state
    };
    holds.clone()
}

/// Returns the `user` lines of all users.
pub(super) fn lines(users: &Users) -> Vec<Line> {
    let line = |user: &crate::acl::User| {
        let rules = user.rules();
        let rules = rules.split(' ').map(str::to_owned);
        let words = std::iter::once(user.name().to_owned()).chain(rules);
        Line::server("user", words.collect())
    };
    users.iter().map(line).collect()
}
