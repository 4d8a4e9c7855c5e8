//! Commands that wait for an element.

use bytes::Bytes;
use codis_core::api::Risk;
use codis_core::command::Command;

use super::call::{Action, Call};
use crate::data::jobs::Job;
use crate::data::jobs::blocking::{self, Blocked, Form};

impl Call<'_> {
    #[inline(never)]
    pub(super) fn block(&mut self, form: Form, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        let is_move = matches!(command.name(), "BLMOVE" | "BRPOPLPUSH");
        if is_move && self.slots_in(self.client.db, command).len() > 1 {
            self.note_risk(Risk::Fails, self.client.db, command);
        }
        self.barrier(|call| {
            let args = call.args().map(Bytes::copy_from_slice).collect();
            match Blocked::parse(form, command, args) {
                Ok(request) => Action::Run(Job::new(|task| blocking::run(task, request))),
                Err(error) => Action::answer(error),
            }
        })
    }
}
