//! `CLIENT` for the connection that sends it: its name, library, id, description and replies.
//!
//! `NO-TOUCH ON` would change a shared connection and is refused, like all sub-commands that
//! concern other clients.

use bytes::Bytes;
use codis_core::command::{self, Args, Channels, Client, Name};
use codis_core::resp::Value;

use super::call::Call;
use crate::data::reply::{self, ReplyChange};

/// Bytes of a name, or of the name or version of a library.
const NAME_BYTES_MAX: usize = 1024;

impl Call<'_> {
    /// A sub-command of `CLIENT`; `known` is whether it has the right number of arguments.
    pub(super) fn client_command(&mut self, part: Client, known: bool) -> Bytes {
        if !known {
            let part = self.arg_text(1).to_ascii_lowercase();
            return reply::wrong_arguments(&format!("client|{part}"));
        }
        match part {
            Client::Id => reply::integer(self.env.client_id()),
            Client::GetName => match &self.client.name {
                Some(name) => reply::bulk(name),
                None => self.encode(&Value::Null),
            },
            Client::SetName => self.set_name(),
            Client::SetInfo => self.set_info(),
            Client::Info => self.verbatim(&(self.line() + "\n")),
            Client::List => self.list(),
            // No client is ever evicted.
            Client::NoEvict => self.only(&["ON", "OFF"]),
            Client::NoTouch => self.only(&["OFF"]),
            Client::Reply => self.switch_replies(),
            // The proxy uses none of the capabilities that a client declares.
            Client::Capa => reply::OK,
            // `Call::tracking` handles these.
            Client::Tracking | Client::Caching | Client::TrackingInfo | Client::GetRedir => {
                reply::not_allowed("CLIENT")
            }
        }
    }

    fn set_name(&mut self) -> Bytes {
        let name = self.arg(2).unwrap_or_default();
        if !is_plain(name) {
            return bad_name();
        }
        self.client.set_name(name);
        reply::OK
    }

    fn set_info(&mut self) -> Bytes {
        let (option, value) = (self.get(2), self.get(3));
        let named = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
        let is_version = named("LIB-VER");
        if !is_version && !named("LIB-NAME") {
            let option = self.arg_text(2);
            return reply::error(&format!("ERR Unrecognized option '{option}'"));
        }
        if !is_plain(value) {
            let option = self.arg_text(2).to_ascii_lowercase();
            return reply::error(&format!(
                "ERR {option} cannot contain spaces, newlines or special characters."
            ));
        }
        let value = value.to_vec();
        let library = self.client.library.get_or_insert_default();
        if is_version {
            library.version = value;
        } else {
            library.name = value;
        }
        reply::OK
    }

    /// `REPLY ON|OFF|SKIP`. The session drops the `OK` of the last two.
    fn switch_replies(&self) -> Bytes {
        self.env
            .change_replies(match &*self.get(2).to_ascii_uppercase() {
                b"ON" => ReplyChange::On,
                b"OFF" => ReplyChange::Off,
                b"SKIP" => ReplyChange::Skip,
                _ => return reply::error("ERR syntax error"),
            });
        reply::OK
    }

    /// Accepts one of `words` as argument 2, and refuses the other values that Redis would accept.
    fn only(&self, words: &[&str]) -> Bytes {
        let given = self.get(2);
        let is = |word: &&str| given.eq_ignore_ascii_case(word.as_bytes());
        if words.iter().any(is) {
            return reply::OK;
        }
        if is(&"ON") {
            return reply::not_allowed("CLIENT");
        }
        reply::error("ERR syntax error")
    }

    /// `LIST [TYPE type | ID id ...]`, which lists only the client's own connection.
    fn list(&self) -> Bytes {
        let is = |index, word: &str| self.get(index).eq_ignore_ascii_case(word.as_bytes());
        let shown = if self.count() == 2 {
            true
        } else if self.count() == 4 && is(2, "TYPE") {
            let types = ["normal", "master", "replica", "slave", "pubsub"];
            if !types.iter().any(|kind| is(3, kind)) {
                let kind = self.arg_text(3);
                return reply::error(&format!("ERR Unknown client type '{kind}'"));
            }
            is(
                3,
                if self.is_subscriber() {
                    "pubsub"
                } else {
                    "normal"
                },
            )
        } else if self.count() > 3 && is(2, "ID") {
            let ids = (3..self.count()).map(|index| {
                let text = std::str::from_utf8(self.get(index));
                text.ok().and_then(|text| text.parse::<u64>().ok())
            });
            let Some(ids) = ids.collect::<Option<Vec<u64>>>() else {
                return reply::error("ERR Invalid client ID");
            };
            ids.contains(&self.env.client_id())
        } else {
            return reply::error("ERR syntax error");
        };
        let line = if shown {
            self.line() + "\n"
        } else {
            String::new()
        };
        self.verbatim(&line)
    }

    /// Returns the name of the command and its sub-command in lower case.
    fn full_name(&self) -> String {
        let mut name = Name::shown(Name::first_word(self.get(0)));
        if command::lookup(self.get(0)).is_ok_and(|it| it.parts().next().is_some()) {
            name = format!("{name}|{}", Name::shown(self.get(1)));
        }
        name.to_ascii_lowercase()
    }

    /// Returns the client's line, with those fields of Redis that apply to a proxy.
    pub(super) fn line(&self) -> String {
        let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let library = self.client.library.as_deref();
        let connection = self.env.connection();
        let address = connection.local_addr;
        let flags = if self.is_subscriber() { "P" } else { "N" };
        let pairs = [
            ("id", self.env.client_id().to_string()),
            ("addr", connection.peer),
            (
                "laddr",
                address.map_or_else(String::new, |addr| addr.to_string()),
            ),
            ("fd", "-1".to_owned()),
            (
                "name",
                shown(self.client.name.as_deref().unwrap_or_default()),
            ),
            ("age", connection.age_seconds.to_string()),
            ("idle", "0".to_owned()),
            ("flags", flags.to_owned()),
            ("db", self.client.shown_db().to_string()),
            ("sub", self.subscriptions(Channels::Plain).to_string()),
            ("psub", self.subscriptions(Channels::Pattern).to_string()),
            ("ssub", self.subscriptions(Channels::Shard).to_string()),
            ("multi", "-1".to_owned()),
            ("watch", "0".to_owned()),
            ("qbuf", connection.query_bytes.to_string()),
            (
                "qbuf-free",
                (connection.query_capacity - connection.query_bytes).to_string(),
            ),
            ("argv-mem", "0".to_owned()),
            ("multi-mem", "0".to_owned()),
            ("rbs", "0".to_owned()),
            ("rbp", "0".to_owned()),
            ("obl", "0".to_owned()),
            ("oll", "0".to_owned()),
            ("omem", "0".to_owned()),
            ("tot-mem", connection.memory.to_string()),
            ("events", "r".to_owned()),
            ("cmd", self.full_name()),
            ("user", self.user_name()),
            ("redir", "-1".to_owned()),
            ("resp", self.client.protocol.number().to_string()),
            (
                "lib-name",
                library.map(|l| shown(&l.name)).unwrap_or_default(),
            ),
            (
                "lib-ver",
                library.map(|l| shown(&l.version)).unwrap_or_default(),
            ),
        ];
        let words = pairs.map(|(key, value)| format!("{key}={value}"));
        words.join(" ")
    }
}

/// Returns true if a name is valid in a line of `CLIENT LIST`.
pub(super) fn is_plain(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(|byte| matches!(byte, b'!'..=b'~'))
}

pub(super) fn bad_name() -> Bytes {
    reply::error("ERR Client names cannot contain spaces, newlines or special characters.")
}
