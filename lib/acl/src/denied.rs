//! Denied requests and their error texts.

use bytes::Bytes;

/// Why a request is denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The command is not allowed. A subcommand is named `command|subcommand`.
    Command(String),
    /// A key is not allowed. Empty if the request is too malformed to locate its keys.
    Key(Bytes),
    /// A channel is not allowed.
    Channel(Bytes),
    /// A database is not allowed: its number, or the command's name if no argument names it.
    Database(String),
    /// This option of `SORT` reads keys by a pattern, and the user cannot read all keys.
    SortPattern(&'static str),
    /// A script could do more than the user may.
    Script {
        /// The command that runs it.
        command: String,
        /// The first rule that the user lacks.
        lacks: String,
    },
}

impl Denied {
    /// Returns the `reason` field of `ACL LOG`.
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::Command(_) | Self::Script { .. } => "command",
            Self::Key(_) | Self::SortPattern(_) => "key",
            Self::Channel(_) => "channel",
            Self::Database(_) => "database",
        }
    }

    /// Returns the `object` field of `ACL LOG`.
    pub fn object(&self) -> String {
        match self {
            Self::Command(name) | Self::Database(name) | Self::Script { command: name, .. } => {
                name.clone()
            }
            Self::Key(name) | Self::Channel(name) => String::from_utf8_lossy(name).into_owned(),
            Self::SortPattern(option) => format!("SORT {option}"),
        }
    }

    /// Returns the reply of `ACL DRYRUN`.
    pub fn sentence(&self, user: &str) -> String {
        let object = self.object();
        let action = match self {
            Self::Command(_) => format!("run the '{object}' command"),
            Self::Key(_) => format!("access the '{object}' key"),
            Self::Channel(_) => format!("access the '{object}' channel"),
            Self::Database(_) if object.parse::<i64>().is_ok() => {
                format!("access database {object}")
            }
            Self::Database(_) => format!("access a database that '{object}' would use"),
            Self::Script { lacks, .. } => format!(
                "run the '{object}' command: scripts need all keys, channels and databases, and \
                 every command that a script can call, but the user lacks '{lacks}'"
            ),
            Self::SortPattern(option) => {
                return format!(
                    "{option} option of SORT denied due to insufficient ACL permissions."
                );
            }
        };
        format!("User {user} has no permissions to {action}")
    }

    /// Returns the error reply. As in Redis, it does not name the key, channel or database.
    pub fn error(&self, user: &str) -> String {
        match self {
            Self::Command(_) | Self::Script { .. } => format!("NOPERM {}", self.sentence(user)),
            Self::Key(_) => "NOPERM No permissions to access a key".into(),
            Self::Channel(_) => "NOPERM No permissions to access a channel".into(),
            Self::Database(_) => "NOPERM No permissions to access database".into(),
            Self::SortPattern(_) => format!("ERR {}", self.sentence(user)),
        }
    }
}
