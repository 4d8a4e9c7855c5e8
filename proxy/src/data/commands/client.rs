//! `CLIENT` for the connection that sends it: its name, library, id, description and replies.

use bytes::Bytes;
use codis_core::api::ClientInfo;
use codis_core::command::{self, Args, Channels, Client, Command, Name};
use codis_core::resp::Value;

use super::call::{Action, Call, ClientState};
use crate::data::jobs::Job;
use crate::data::jobs::keyspace::survey;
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
            Client::List => self.list_own_client(),
            // No client is ever evicted.
            Client::NoEvict => self.switch().err().unwrap_or(reply::OK),
            Client::Reply => self.switch_replies(),
            // The proxy uses none of the capabilities that a client declares.
            Client::Capa => reply::OK,
            // `Call::local` handles these.
            Client::Kill
            | Client::NoTouch
            | Client::Pause
            | Client::Unblock
            | Client::Unpause
            | Client::Tracking
            | Client::Caching
            | Client::TrackingInfo
            | Client::GetRedir => reply::not_allowed("CLIENT"),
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

    /// Parses argument 2 as `ON` or `OFF`.
    fn switch(&self) -> Result<bool, Bytes> {
        match &*self.get(2).to_ascii_uppercase() {
            b"ON" => Ok(true),
            b"OFF" => Ok(false),
            _ => Err(reply::error("ERR syntax error")),
        }
    }

    /// `NO-TOUCH ON|OFF`. It selects other connections, which must not overtake earlier requests.
    pub(super) fn no_touch(&mut self) -> Action {
        match self.switch() {
            Err(error) => Action::answer(error),
            Ok(is_on) if is_on == self.client.is_no_touch => Action::answer(reply::OK),
            Ok(true) => self.barrier(|_| Action::Run(Job::new(survey::stop_touching))),
            Ok(false) => self.barrier(|call| {
                call.client.is_no_touch = false;
                Action::answer(reply::OK)
            }),
        }
    }

    /// Returns the name of the command and its sub-command in lower case.
    fn full_name(&self) -> String {
        let mut name = Name::shown(Name::first_word(self.get(0)));
        if command::lookup(self.get(0)).is_ok_and(|it| it.parts().next().is_some()) {
            name = format!("{name}|{}", Name::shown(self.get(1)));
        }
        name.to_ascii_lowercase()
    }

    /// Describes the client, while it runs this request.
    pub(super) fn description(&self) -> ClientInfo {
        ClientInfo {
            cmd: self.full_name(),
            ..self.client.describe(self.env.connection())
        }
    }

    /// Returns the client's line in `CLIENT LIST`.
    pub(super) fn line(&self) -> String {
        self.description().to_string()
    }
}

impl ClientState {
    /// Adds what the client's commands have set to the description of its connection.
    pub(crate) fn describe(&self, connection: ClientInfo) -> ClientInfo {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let tally = self.subscriptions.as_ref().filter(|it| !it.is_empty());
        let count = |kind| tally.map_or(0, |it| it.of(kind));
        let states = [
            ('O', self.is_monitoring()),
            ('P', tally.is_some()),
            ('x', self.queue.is_some()),
            ('t', self.tracking.is_some()),
            ('T', self.is_no_touch),
        ];
        let flags = states.into_iter().filter(|it| it.1).map(|it| it.0);
        let flags: String = flags.chain(connection.flags.chars()).collect();
        let library = self.library.as_deref();
        ClientInfo {
            name: text(self.name.as_deref().unwrap_or_default()),
            flags: if flags.is_empty() {
                "N".to_owned()
            } else {
                flags
            },
            db: self.shown_db(),
            sub: count(Channels::Plain),
            psub: count(Channels::Pattern),
            ssub: count(Channels::Shard),
            multi: self.queue.as_ref().map(|it| it.len()),
            watch: self.watch.is_some().into(),
            multi_mem: self.queued_bytes(),
            cmd: self
                .last_command
                .map_or_else(|| "NULL".to_owned(), listed_name),
            is_logged_in: self.authenticated,
            resp: self.protocol.number(),
            lib_name: library.map(|it| text(&it.name)).unwrap_or_default(),
            lib_ver: library.map(|it| text(&it.version)).unwrap_or_default(),
            ..connection
        }
    }
}

/// Returns the name of a command as Redis lists it, such as `client|setname`.
fn listed_name(command: Command) -> String {
    match command.index().and_then(|it| command::names().nth(it)) {
        None => "NULL".to_owned(),
        Some(name) if name == command.name() => name.to_ascii_lowercase(),
        Some(name) => format!("{name}|{}", command.name()).to_ascii_lowercase(),
    }
}

/// Returns true if a name is valid in a line of `CLIENT LIST`.
pub(super) fn is_plain(name: &[u8]) -> bool {
    name.len() <= NAME_BYTES_MAX && name.iter().all(|byte| matches!(byte, b'!'..=b'~'))
}

pub(super) fn bad_name() -> Bytes {
    reply::error("ERR Client names cannot contain spaces, newlines or special characters.")
}
