//! Scripts and functions, which every group must have.

use bytes::Bytes;
use codis_core::api::Risk;
use codis_core::command::{Access, Args, Command, Function, Handling, Script};
use codis_core::copy::RECEIPT_LIBRARY;

use super::call::{Action, Call, Destination};
use crate::data::jobs::keyspace::writes;
use crate::data::reply::{self, Outcome};
use crate::data::shared::scripts::SCRIPTS_BYTES_MAX;

impl Call<'_> {
    pub(super) fn script(&self, script: Script, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        let text = match script {
            Script::Load if self.get(2).len() > SCRIPTS_BYTES_MAX => {
                return Action::Reply(reply::SCRIPT_TOO_LARGE, Outcome::Refused);
            }
            Script::Load => Bytes::copy_from_slice(self.get(2)),
            Script::Exists => {
                for name in self.args().skip(2) {
                    self.env.spread_script(name, self.client);
                }
                Bytes::new()
            }
            Script::Flush => Bytes::new(),
        };
        let access = match script {
            Script::Exists => Access::ReadMaster,
            Script::Flush | Script::Load => Access::Write,
        };
        Action::Send(access, Destination::AllMasters(script, text))
    }

    /// Keeps the script of an `EVAL`, or makes sure that all masters have that of an `EVALSHA`.
    /// In a sharded database, each call of a script or a function counts as a risk.
    #[inline(never)]
    pub(super) fn note_script(&self, command: Command) {
        let is_valid = command.handling() == Handling::Forward && command.takes(self.count());
        match command.name() {
            _ if !is_valid || !self.client.authenticated => return,
            "EVAL" | "EVAL_RO" => self.env.see_script(self.get(1)),
            "EVALSHA" | "EVALSHA_RO" => self.env.spread_script(self.get(1), self.client),
            "FCALL" | "FCALL_RO" => {}
            _ => return,
        }
        let db = self
            .client
            .queue
            .as_ref()
            .map_or(self.client.db, |it| it.db);
        if self.pins.slot(db).is_none() {
            let risk = command
                .only_slot(self)
                .map_or(Risk::Fails, |_| Risk::Script);
            self.note_risk(risk, db, command);
        }
    }

    pub(super) fn function(&mut self, kind: Function, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        match (kind, self.pin()) {
            // At a server that has lost a copy, it would permit the deletion of the last one.
            (Function::Load, _) if is_receipt(self.get(self.count() - 1)) => {
                Action::Reply(reply::RESERVED_LIBRARY, Outcome::Refused)
            }
            (Function::Dump | Function::List | Function::Stats, Some(slot)) => {
                Action::Forward(command.access(), slot)
            }
            (Function::Dump | Function::List | Function::Stats, None) => {
                Action::Send(command.access(), Destination::AnyMaster)
            }
            (Function::Delete | Function::Flush | Function::Load | Function::Restore, _) => {
                self.note_write_everywhere();
                self.run_job(move |task, raw| writes::change_functions(task, kind, raw))
            }
        }
    }
}

/// Returns true if a library or one of its functions may have the name of a migration's receipt.
/// The names of functions ignore case.
fn is_receipt(code: &[u8]) -> bool {
    let mut words = code.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    words.any(|word| word.eq_ignore_ascii_case(RECEIPT_LIBRARY.as_bytes()))
}
