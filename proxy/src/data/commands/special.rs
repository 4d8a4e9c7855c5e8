//! Commands whose server no key names: it is named by address or slot, or is any one, or all.
//!
//! The proxy answers a plain `PING` itself: the client asks whether the proxy is alive, and one
//! backend says nothing about the others.

use bytes::Bytes;
use codis_core::addr::Addr;
use codis_core::command::{Args, Command, Masters, Special};
use codis_core::resp::encode_command;
use codis_core::slot::SlotId;

use super::call::{Action, Call, Destination};
use crate::data::jobs::keyspace::info::{self, Query};
use crate::data::jobs::keyspace::visible::Listing;
use crate::data::jobs::keyspace::{config, survey};
use crate::data::reply;

impl Call<'_> {
    pub(super) fn special(&mut self, special: Special, command: Command) -> Action {
        let words = self.count() - 1;
        match special {
            Special::Ping if words == 0 => Action::answer(reply::PONG),
            Special::Ping if words == 1 && !self.names_server(1) => {
                Action::answer(reply::bulk(self.get(1)))
            }
            Special::Info if words == 1 && self.get(1).eq_ignore_ascii_case(b"proxy") => {
                Action::answer(self.verbatim(&self.env.shared().info.text()))
            }
            Special::Info if words == 0 || !self.names_server(1) => self.info(),
            Special::SlotsInfo if words != 1 => Action::answer(reply::wrong_arguments("SLOTSINFO")),
            Special::Ping | Special::Info | Special::SlotsInfo => self.send_to_address(command),
            Special::SlotsScan if words < 2 => Action::answer(reply::wrong_arguments("SLOTSSCAN")),
            Special::SlotsScan => match self.slot_arg(1) {
                Ok(slot) if self.hides_keys(self.client.db) => {
                    self.run_job(move |task, raw| Listing::Page.forward(task, slot, raw))
                }
                Ok(slot) => Action::Forward(command.access(), slot),
                Err(error) => Action::answer(error),
            },
            Special::Script(script) => self.script(script, command),
            Special::Cluster(kind) => self.cluster(kind, command),
            Special::Function(kind) => self.function(kind, command),
            Special::ConfigGet => match self.check_arity(command).and(self.check_patterns(command))
            {
                Ok(()) => self.run_job(config::get),
                Err(error) => Action::answer(error),
            },
            Special::ConfigSet => {
                let flags = self.arg_text(3);
                self.run_job(|task, _| config::require_events(task, flags))
            }
            Special::Role => match self.check_arity(command) {
                Ok(()) => self.run_job(|task, raw| Listing::Role.forward_to_any(task, raw)),
                Err(error) => Action::answer(error),
            },
            Special::Masters(kind) => self.ask_masters(kind, command),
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

    /// Sums the figures of all groups, unless the sections describe a single server.
    fn info(&mut self) -> Action {
        let sections = || self.args().skip(1);
        // As a cluster, the proxy replaces fields of these sections.
        let is_unchanged = !self.settings().proxy_cluster_commands
            || sections().all(|it| it.eq_ignore_ascii_case(b"replication"));
        if self.count() > 1 && is_unchanged && sections().all(info::is_of_one_server) {
            return self.run_job(|task, raw| Listing::Info.forward_to_any(task, raw));
        }
        let is = |section: &[u8], name: &str| section.eq_ignore_ascii_case(name.as_bytes());
        let wide = ["all", "codis", "default", "everything"];
        let lists_groups =
            self.count() == 1 || sections().any(|it| wide.iter().any(|name| is(it, name)));
        let first_db = self.client.first_db;
        self.run_job(move |task, raw| {
            let query = Query {
                raw,
                lists_groups,
                first_db,
            };
            info::info(task, query)
        })
    }

    fn ask_masters(&mut self, kind: Masters, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        match (kind, self.pin()) {
            (Masters::LastSave, Some(slot)) => Action::Forward(command.access(), slot),
            (Masters::LastSave, None) => self.run_job(survey::last_save),
            (Masters::LatestLatency, _) => self.run_job(survey::latest_latency),
            (Masters::Kill, _) => self.run_job(survey::kill),
        }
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
