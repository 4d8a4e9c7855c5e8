//! Detects a default user that needs no password by accident, or whose rights are too few to load
//! an append-only file.
//!
//! Redis 7.0 and Valkey 9 run the transactions of that file as the default user, even if it is off,
//! and silently skip what it may not do.

use std::path::Path;

use codis_runtime::config::read_text;
use codis_runtime::secret::is_blank;

use crate::operator::Operator;

/// Refuses an empty ACL file: with it, the server ignores `requirepass` and accepts every client.
pub(crate) fn check_not_open(operator: &Operator, dir: &Path) -> anyhow::Result<()> {
    let Some(file) = operator.value(&["aclfile"]) else {
        return Ok(());
    };
    let dir = dir.join(operator.dir().map_or(Path::new(""), |(own, _)| own));
    let file = dir.join(file);
    anyhow::ensure!(
        !read_text(&file).is_ok_and(|text| is_blank(&text)),
        "the aclfile {} is empty, so the port would need no password: add the users, or the line \
         'user default on nopass ~* &* +@all' to run without one",
        file.display()
    );
    Ok(())
}

/// Logs a warning if the settings or the ACL file restrict the default user. `dir` is the server's
/// working directory unless its settings have one.
pub(crate) fn warn_if_restricted(operator: &Operator, dir: &Path) {
    let dir = dir.join(operator.dir().map_or(Path::new(""), |(own, _)| own));
    // The server itself reports a file that it cannot read.
    let users = match operator.value(&["aclfile"]) {
        Some(file) => std::fs::read_to_string(dir.join(file)).unwrap_or_default(),
        None => operator.flattened(),
    };
    if is_restricted(&users) {
        tracing::warn!(
            "the default user lacks rights, so the server may skip transactions and scripts when \
             it loads its append-only file: end that user's line with `~* &* +@all`, even if it \
             is off (docs/security.md)"
        );
    }
}

fn is_restricted(users: &str) -> bool {
    users.lines().any(|line| {
        let mut words = line.split_whitespace();
        if (words.next(), words.next()) != (Some("user"), Some("default")) {
            return false;
        }
        let (mut has_keys, mut has_commands) = (false, false);
        for rule in words.map(str::to_ascii_lowercase) {
            match rule.as_str() {
                "~*" | "allkeys" => has_keys = true,
                "+@all" | "allcommands" => has_commands = true,
                "resetkeys" => has_keys = false,
                "-@all" | "-@write" | "nocommands" => has_commands = false,
                "reset" => (has_keys, has_commands) = (false, false),
                _ => {}
            }
        }
        !(has_keys && has_commands)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_user_needs_all_keys_and_commands() {
        assert!(is_restricted("user me on\r\nuser default off\r\n"));
        assert!(is_restricted("user default off ~* +@all -@all"));
        assert!(is_restricted("user default on >p ~app:* +@all"));
        assert!(!is_restricted("port 1\nuser me on"));
        assert!(!is_restricted("user default on >p allkeys +@all -debug"));
        assert!(!is_restricted(include_str!("../../conf/server-users.acl")));
    }
}
