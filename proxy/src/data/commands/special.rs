//! Commands whose server no key names: it is named by address or slot, or is any one, or all.
//!
//! The proxy answers a plain `PING` itself: the client asks whether the proxy is alive, and one
//! backend says nothing about the others.

use bytes::Bytes;
use codis_core::addr::Addr;
use codis_core::command::{Access, Args, Command, Script, Special};
use codis_core::resp::encode_command;
use codis_core::slot::SlotId;

use super::call::{Action, Call, Destination};
use crate::data::reply::{self, Outcome};
use crate::data::shared::scripts::SCRIPTS_BYTES_MAX;

impl Call<'_> {
    pub(super) fn special(&self, special: Special, command: Command) -> Action {
        let words = self.count() - 1;
        match special {
            Special::Ping if words == 0 => Action::answer(reply::PONG),
            Special::Ping if words == 1 && !self.names_server(1) => {
                Action::answer(reply::bulk(self.get(1)))
            }
            Special::Info if words == 1 && self.get(1).eq_ignore_ascii_case(b"proxy") => {
                Action::answer(self.verbatim(&self.env.shared().info.text()))
            }
            Special::Info if words == 0 || !self.names_server(1) => {
                Action::Send(Access::ReadMaster, Destination::AnyMaster)
            }
            Special::SlotsInfo if words != 1 => Action::answer(reply::wrong_arguments("SLOTSINFO")),
            Special::Ping | Special::Info | Special::SlotsInfo => self.send_to_address(command),
            Special::SlotsScan if words < 2 => Action::answer(reply::wrong_arguments("SLOTSSCAN")),
            Special::SlotsScan => match self.slot_arg(1) {
                Ok(slot) => Action::Forward(command.access(), slot),
                Err(error) => Action::answer(error),
            },
            Special::Script(script) => self.script(script, command),
            Special::Cluster(kind) => self.cluster(kind, command),
            Special::Function(_) | Special::ConfigGet => self.not_allowed(),
        }
    }

    /// Returns true if an argument is the address of a server, or looks like one.
    fn names_server(&self, index: usize) -> bool {
        let text = std::str::from_utf8(self.get(index));
        text.is_ok_and(|text| is_address(text) || self.env.table().find(text).is_some())
    }

    /// Sends the request to the backend that argument 1 names, without that argument.
    fn send_to_address(&self, command: Command) -> Action {
        let address = self.arg_text(1);
        let Some(backend) = self.env.table().find(&address) else {
            return Action::answer(reply::no_backend(&address));
        };
        let kept = (0..self.count()).filter(|index| *index != 1);
        let args: Vec<&[u8]> = kept.map(|index| self.get(index)).collect();
        let mut raw = Vec::new();
        encode_command(&mut raw, &args);
        Action::Send(command.access(), Destination::Server(backend, raw.into()))
    }

    fn script(&self, script: Script, command: Command) -> Action {
        if !command.takes(self.count()) {
            let part = self.arg_text(1).to_ascii_lowercase();
            return Action::answer(reply::wrong_arguments(&format!("script|{part}")));
        }
        let text = match script {
            Script::Load if self.get(2).len() > SCRIPTS_BYTES_MAX => {
                return Action::Reply(reply::SCRIPT_TOO_LARGE, Outcome::Refused);
            }
            Script::Load => Bytes::copy_from_slice(self.get(2)),
            Script::Exists | Script::Flush => Bytes::new(),
        };
        Action::Send(command.access(), Destination::AllMasters(script, text))
    }

    /// Parses argument `index` as a slot. The error is the reply for the client.
    pub(super) fn slot_arg(&self, index: usize) -> Result<SlotId, Bytes> {
        let text = self.arg_text(index);
        let failed = |why: &str| reply::error(&format!("ERR parse slotnum '{text}' failed, {why}"));
        let number: i64 = text.parse().map_err(|_| failed("invalid syntax"))?;
        u16::try_from(number)
            .ok()
            .and_then(SlotId::new)
            .ok_or_else(|| failed("out of range"))
    }
}

/// Returns true if a word is meant as `host:port`; a time of day is not.
fn is_address(text: &str) -> bool {
    let addr = text.parse::<Addr>();
    addr.is_ok_and(|addr| !addr.host().bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_differ_from_messages_and_sections() {
        for text in ["127.0.0.1:1", "codis02:6380", "[::1]:6379"] {
            assert!(is_address(text), "{text}");
        }
        for text in ["hello", "12:30", "replication", "a b:1", "x:y", "", ":1"] {
            assert!(!is_address(text), "{text}");
        }
    }
}
