//! The handshake of a client: `AUTH`, `HELLO`, `RESET`.
//!
//! With `proxy_acl_file` logins behave as in Redis. Without it they behave as in Codis: there is
//! one user, `AUTH password` has the errors of Codis, and a wrong password ends an earlier login.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use codis_acl::{DEFAULT, Digest};
use codis_core::resp::{Protocol, Value};

use super::call::{Action, Call};
use super::client;
use crate::data::reply::{self, ReplyChange};
use crate::data::shared::users::{Account, default_passwords};

/// A connection is closed after this many failed logins.
const FAILED_LOGINS_MAX: u8 = 16;

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NEEDS_NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for \
                                 the default user. Are you sure your configuration is correct?";

impl Call<'_> {
    /// Answers a command that may carry a password.
    pub(super) fn handshake(&mut self, answer: fn(&mut Self) -> Bytes) -> Action {
        let reply = answer(self);
        if self.client.failed_logins < FAILED_LOGINS_MAX {
            return Action::answer(reply);
        }
        let closed = &self.env.shared().users.closed_anonymous;
        closed.fetch_add(1, Ordering::Relaxed);
        Action::Close(reply)
    }

    /// `AUTH password` and `AUTH user password`.
    pub(super) fn auth(&mut self) -> Bytes {
        let has_users = self.client.has_users;
        let result = match (self.arg(1), self.arg(2), self.arg(3)) {
            (Some(_), None, _) if self.settings().is_open() => {
                return reply::error("ERR Client sent AUTH, but no password is set");
            }
            (Some(_), None, _) if !self.env.shared().needs_login() => {
                return reply::error(NEEDS_NO_PASSWORD);
            }
            (Some(password), None, _) => match self.authenticate(DEFAULT.as_bytes(), password) {
                Err(_) if !has_users => Err(reply::error("ERR invalid password")),
                result => result,
            },
            (Some(user), Some(password), None) => self.authenticate(user, password),
            (Some(_), ..) if has_users => Err(reply::error("ERR syntax error")),
            (None, ..) if has_users => Err(reply::wrong_arguments("auth")),
            _ => Err(reply::wrong_arguments("AUTH")),
        };
        result.err().unwrap_or(reply::OK)
    }

    fn authenticate(&mut self, user: &[u8], password: &[u8]) -> Result<(), Bytes> {
        let settings = self.settings();
        if self.client.has_users {
            if let Some(account) = self.env.shared().users.rules().authenticate(user, password) {
                self.log_in(Some(account));
                return Ok(());
            }
        } else {
            let given = Digest::of(password);
            let matches = default_passwords(settings).filter(|known| *known == given);
            if (matches.count() > 0 || settings.is_open()) && user == DEFAULT.as_bytes() {
                self.log_in(None);
                return Ok(());
            }
            self.log_out();
        }
        self.note_failed_login(user);
        Err(reply::error(WRONG_PASSWORD))
    }

    pub(super) fn log_in(&mut self, account: Option<Arc<Account>>) {
        self.client.authenticated = true;
        self.env.log_in(account);
    }

    fn log_out(&mut self) {
        self.client.authenticated = self.settings().is_open();
        self.env.log_out();
    }

    fn note_failed_login(&mut self, user: &[u8]) {
        let shared = self.env.shared();
        self.client.failed_logins += 1;
        shared.users.failed_logins.fetch_add(1, Ordering::Relaxed);
        if shared.users.warnings.is_due() {
            // The name is left out, because a client may have sent its password in that place.
            let client = self.env.connection().addr;
            tracing::warn!(client, "failed login (logged at most once a minute)");
        }
        if self.client.has_users {
            let (command, user) = (self.arg_text(0), String::from_utf8_lossy(user));
            let (now, line) = (shared.moment(), self.line());
            shared.users.log().add(now, "auth", &command, &user, line);
        }
    }

    /// `HELLO [2|3 [AUTH user password] [SETNAME name]]`.
    pub(super) fn hello(&mut self) -> Bytes {
        let mut protocol = self.client.protocol;
        if let Some(version) = self.arg(1) {
            match std::str::from_utf8(version).map(str::parse::<i64>) {
                Ok(Ok(number)) => match Protocol::from_number(number) {
                    Some(Protocol::Resp3) if !self.env.shared().accepts_resp3() => {
                        return reply::NO_PROTO;
                    }
                    Some(asked) => protocol = asked,
                    None => return reply::NO_PROTO,
                },
                Ok(Err(_)) | Err(_) => {
                    return reply::error("ERR Protocol version is not an integer or out of range");
                }
            }
        }
        let (mut login, mut name) = (None, None);
        let mut next = 2;
        while let Some(option) = self.arg(next) {
            if option.eq_ignore_ascii_case(b"AUTH") && self.arg(next + 2).is_some() {
                login = self.arg(next + 1).zip(self.arg(next + 2));
                next += 3;
            } else if option.eq_ignore_ascii_case(b"SETNAME")
                && let Some(given) = self.arg(next + 1)
            {
                if !client::is_plain(given) {
                    return client::bad_name();
                }
                name = Some(next + 1);
                next += 2;
            } else {
                let option = self.arg_text(next);
                return reply::error(&format!("ERR Syntax error in HELLO option '{option}'"));
            }
        }
        if let Some((user, password)) = login
            && let Err(refusal) = self.authenticate(user, password)
        {
            return refusal;
        }
        if !self.client.authenticated {
            return reply::error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
                 HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client \
                 and select the RESP protocol version at the same time",
            );
        }
        if let Some(name) = name {
            let name = self.arg(name).unwrap_or_default();
            self.client.set_name(name);
        }
        self.client.protocol = protocol;
        self.hello_reply()
    }

    fn hello_reply(&self) -> Bytes {
        let protocol = self.client.protocol;
        let text = |text: &'static str| Value::bulk(text);
        let mode = if self.settings().proxy_cluster_commands {
            "cluster"
        } else {
            "standalone"
        };
        let pairs = [
            ("server", text("redis")),
            ("version", Value::bulk(self.env.shared().hello_version())),
            ("proto", Value::Integer(protocol.number())),
            ("id", Value::Integer(self.env.client_id() as i64)),
            ("mode", text(mode)),
            ("role", text("master")),
            ("modules", Value::array([])),
        ];
        let pairs = pairs.map(|(name, value)| (text(name), value));
        Value::Map(pairs.into()).to_bytes_as(protocol)
    }

    /// Restores the state of a new connection.
    pub(super) fn reset(&mut self) -> Bytes {
        self.client.db = self.client.first_db;
        self.client.end_transaction();
        self.log_out();
        self.client.set_name(b"");
        self.client.monitor = None;
        self.client.is_no_touch = false;
        self.client.protocol = Protocol::default();
        self.env.change_replies(ReplyChange::Reset);
        Bytes::from_static(b"+RESET\r\n")
    }
}
