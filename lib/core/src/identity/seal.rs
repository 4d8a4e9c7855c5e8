//! The proof of a clean stop (`docs/design/0041-a-restart-of-everything.md`).

use std::fmt;

use crate::addr::Addr;
use crate::topology::parking;

/// States that a server's files have all the data of a run that confirms nothing more. It displays
/// as the name of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The id of that run.
    pub run_id: String,
    /// Its last replication id.
    pub history: String,
    /// The replication id that this one continues.
    pub history_before: String,
}

impl Seal {
    /// The start of the directory's name.
    pub const PREFIX: &str = "sealed-";

    /// Returns `None` unless all ids consist of letters and digits.
    pub fn new(run_id: &str, history: &str, history_before: &str) -> Option<Self> {
        let is_id = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_alphanumeric());
        [run_id, history, history_before]
            .into_iter()
            .all(is_id)
            .then(|| Self {
                run_id: run_id.to_owned(),
                history: history.to_owned(),
                history_before: history_before.to_owned(),
            })
    }

    /// Returns true if the fields of `INFO` show a server that has had no sync since its start.
    /// Only such a server still has the data of its seals.
    pub fn is_pristine<'a>(field: impl Fn(&str) -> Option<&'a str>) -> bool {
        let is = |name, value| field(name) == Some(value);
        // Redis 6.2 lacks this counter, and `CONFIG RESETSTAT` clears it.
        let received = field("total_net_repl_input_bytes");
        let has_first_id =
            field("master_replid2").is_some_and(|it| it.bytes().all(|it| it == b'0'));
        let port = field("master_port").and_then(|it| it.parse().ok());
        let is_unlinked = match field("master_host").zip(port) {
            Some((host, port)) => {
                Addr::new(host, port) == parking()
                    && has_first_id
                    && is("master_link_down_since_seconds", "-1")
            }
            None => {
                is("role", "master")
                    && (has_first_id || (received.is_some() && is("repl_backlog_active", "0")))
            }
        };
        is_unlinked && received.is_none_or(|it| it == "0")
    }

    /// Returns the seals among the directories of a path.
    pub fn all_in(path: &str) -> Vec<Self> {
        let read = |name: &str| {
            let mut ids = name.strip_prefix(Self::PREFIX)?.splitn(3, '-');
            Self::new(ids.next()?, ids.next()?, ids.next()?)
        };
        path.split('/').filter_map(read).collect()
    }
}

impl fmt::Display for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}-{}-{}",
            Self::PREFIX,
            self.run_id,
            self.history,
            self.history_before
        )
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_complete_name_is_a_seal(path in "(/(sealed)?(-[a0.]{0,2}){1,4}){0,4}") {
            for seal in Seal::all_in(&path) {
                prop_assert!(path.split('/').any(|it| it == seal.to_string()));
                prop_assert!(!seal.to_string().contains('.'));
            }
        }
    }
}
