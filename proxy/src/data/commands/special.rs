//! Commands that are sent to a server which no key names: by its address, by a slot, or any one.

use bytes::Bytes;
use codis_core::addr::Addr;
use codis_core::command::{Access, Args, Command, Special};
use codis_core::resp::encode_command;
use codis_core::slot::SlotId;

use crate::data::client::io::Io;
use crate::data::commands::Head;
use crate::data::reply;
use crate::data::request::Outcome;
use crate::data::request::raw::Raw;
use crate::route::Hold;

impl Io {
    /// Gives `false`, and takes nothing, when there is no room for the request.
    pub(crate) fn special(&mut self, head: Head, special: Special, command: Command) -> bool {
        let words = self.count() - 1;
        match special {
            Special::Ping if words == 0 => self.answer(head, reply::PONG, Outcome::Answered),
            Special::Ping if words == 1 && !self.names_server(1) => {
                let echo = reply::bulk(self.get(1));
                self.answer(head, echo, Outcome::Answered);
            }
            Special::Info if words == 1 && self.get(1).eq_ignore_ascii_case(b"proxy") => {
                let text = self.worker.shared.info.text();
                self.answer(head, self.verbatim(&text), Outcome::Answered);
            }
            Special::Info if words == 0 || !self.names_server(1) => {
                return self.ask_a_master(head);
            }
            Special::SlotsInfo if words != 1 => {
                let reply = reply::wrong_arguments("SLOTSINFO");
                self.answer(head, reply, Outcome::Answered);
            }
            Special::Ping | Special::Info | Special::SlotsInfo => {
                return self.send_to_address(head);
            }
            Special::SlotsScan => return self.slots_scan(head),
            Special::Script(script) => return self.run_everywhere(head, script, command),
        }
        true
    }

    /// Whether an argument is the address of a server, or looks like one.
    fn names_server(&self, index: usize) -> bool {
        let Ok(text) = std::str::from_utf8(self.get(index)) else {
            return false;
        };
        is_address(text) || self.worker.table.borrow().find(text).is_some()
    }

    /// Forwards a request about servers in general to the first master that can be reached: clients
    /// take the proxy for one server, so they should not see another one each time.
    fn ask_a_master(&mut self, mut head: Head) -> bool {
        head.access = Access::ReadMaster;
        let slot = self.slot_to_ask().unwrap_or_default();
        self.forward_to(head, slot)
    }

    fn slot_to_ask(&self) -> Option<SlotId> {
        let table = self.worker.table.borrow().clone();
        let mut down = None;
        SlotId::all().find(|slot| {
            let route = table.route(*slot);
            let master = route.master.filter(|_| route.hold == Hold::Open);
            let Some(master) = master.filter(|master| down != Some(*master)) else {
                return false;
            };
            let is_down = self.worker.conn(master, self.db, self.lane()).is_down();
            down = is_down.then_some(master);
            !is_down
        })
    }

    /// Forwards a request to the backend that argument 1 names, without that argument.
    fn send_to_address(&mut self, head: Head) -> bool {
        let address = self.arg_text(1);
        let found = self.worker.table.borrow().find(&address);
        let Some(backend) = found else {
            self.answer(head, reply::no_backend(&address), Outcome::Answered);
            return true;
        };
        let conn = self.worker.conn(backend, self.db, self.lane());
        if conn.is_full(&self.session) {
            return false;
        }
        let kept = (0..self.count()).filter(|index| *index != 1);
        let args: Vec<&[u8]> = kept.map(|index| self.get(index)).collect();
        let mut raw = Vec::new();
        encode_command(&mut raw, &args);
        self.buf.advance(head.len);
        let request = self.request(head, Raw::from(Bytes::from(raw)), None);
        conn.push(&self.worker, request);
        true
    }

    fn slots_scan(&mut self, head: Head) -> bool {
        if self.count() < 3 {
            let reply = reply::wrong_arguments("SLOTSSCAN");
            self.answer(head, reply, Outcome::Answered);
            return true;
        }
        match self.slot_arg(1) {
            Ok(slot) => self.forward_to(head, slot),
            Err(reply) => {
                self.answer(head, reply, Outcome::Answered);
                true
            }
        }
    }

    /// Argument `index` as a slot, or the error for the client.
    pub(crate) fn slot_arg(&self, index: usize) -> Result<SlotId, Bytes> {
        let text = self.arg_text(index);
        let failed = |why: &str| reply::error(&format!("ERR parse slotnum '{text}' failed, {why}"));
        let number: i64 = text.parse().map_err(|_| failed("invalid syntax"))?;
        u16::try_from(number)
            .ok()
            .and_then(SlotId::new)
            .ok_or_else(|| failed("out of range"))
    }
}

/// Whether a word is meant as `host:port`; a time of day is not.
fn is_address(text: &str) -> bool {
    let addr = text.parse::<Addr>();
    addr.is_ok_and(|addr| !addr.host().bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_told_from_messages_and_sections() {
        for text in ["127.0.0.1:1", "codis02:6380", "[::1]:6379"] {
            assert!(is_address(text), "{text}");
        }
        for text in ["hello", "12:30", "replication", "a b:1", "x:y", "", ":1"] {
            assert!(!is_address(text), "{text}");
        }
    }
}
