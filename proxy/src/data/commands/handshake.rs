//! The handshake of a client: `AUTH`, `HELLO`, `RESET`.
//!
//! `AUTH password` answers in the words of Codis, everything newer in those of Redis. There is one
//! user, `default`. Whatever form is used, a wrong password ends an earlier authentication.

use bytes::Bytes;
use codis_core::resp::{Protocol, Value};

use super::call::Call;
use super::client;
use crate::data::reply;

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl Call<'_> {
    /// `AUTH password` and `AUTH user password`.
    pub(super) fn auth(&mut self) -> Bytes {
        match (self.arg(1), self.arg(2), self.arg(3)) {
            (Some(password), None, _) => {
                if self.settings().session_auth.is_empty() {
                    return reply::error("ERR Client sent AUTH, but no password is set");
                }
                self.client.authenticated = self.accepts(password);
                if self.client.authenticated {
                    reply::OK
                } else {
                    reply::error("ERR invalid password")
                }
            }
            (Some(_), Some(_), None) => self.authenticate(1).err().unwrap_or(reply::OK),
            _ => reply::wrong_arguments("AUTH"),
        }
    }

    /// Returns true for the password of clients, and for the previous one if that is set.
    fn accepts(&self, password: &[u8]) -> bool {
        let settings = self.settings();
        let previous = settings.session_auth_previous.as_bytes();
        is_same(password, settings.session_auth.as_bytes())
            | (!previous.is_empty() && is_same(password, previous))
    }

    /// Takes the user from argument `index` and the password from the one behind it. Without a
    /// password of the proxy, any is right, as for a user of Redis that needs none.
    fn authenticate(&mut self, index: usize) -> Result<(), Bytes> {
        let user = self.arg(index).unwrap_or_default();
        let password = self.arg(index + 1).unwrap_or_default();
        let is_open = self.settings().session_auth.is_empty();
        let right = is_open || self.accepts(password);
        if user == b"default" && right {
            self.client.authenticated = true;
            return Ok(());
        }
        self.client.authenticated = is_open;
        Err(reply::error(WRONG_PASSWORD))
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
        let (mut user, mut name) = (None, None);
        let mut next = 2;
        while let Some(option) = self.arg(next) {
            if option.eq_ignore_ascii_case(b"AUTH") && self.arg(next + 2).is_some() {
                user = Some(next + 1);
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
        if let Some(user) = user
            && let Err(refusal) = self.authenticate(user)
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
        self.client.authenticated = self.settings().session_auth.is_empty();
        self.client.set_name(b"");
        self.client.protocol = Protocol::default();
        Bytes::from_static(b"+RESET\r\n")
    }
}

/// Compares in a time that does not depend on the content.
fn is_same(given: &[u8], wanted: &[u8]) -> bool {
    let differences = given.iter().zip(wanted).map(|(a, b)| a ^ b);
    given.len() == wanted.len() && differences.fold(0, |all, bits| all | bits) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_the_same_or_not() {
        assert!(is_same(b"secret", b"secret"));
        for other in [&b""[..], b"secre", b"secrets", b"Secret", b"secreT"] {
            assert!(!is_same(other, b"secret"));
        }
    }
}
