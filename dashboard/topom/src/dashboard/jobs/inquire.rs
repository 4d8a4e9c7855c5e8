//! Runs an [`Inquiry`] that checks whether a candidate can be promoted.

use super::{Answer, Call, Job, Results, Scope, Step};
use crate::groups::inquiry::{Effect, Inquiry, ServerState, Silent};

pub(crate) struct Inquire {
    inquiry: Inquiry,
    master: String,
}

impl Inquire {
    pub(super) fn new(candidate: &str, master: &str, silent: Silent) -> Self {
        Self {
            inquiry: Inquiry::fits(candidate, master, silent),
            master: master.to_owned(),
        }
    }
}

impl Job for Inquire {
    fn resume(&mut self, cx: &Scope<'_>, mut results: Results) -> Step {
        match results.0.pop() {
            Some(Answer::Server(state)) => self.inquiry.handle_answer(cx.now, state),
            Some(_) => {
                let state = ServerState::Unknown("no answer in time".to_owned());
                self.inquiry.handle_answer(cx.now, state);
            }
            None if self.inquiry.poll_timeout().is_some() => self.inquiry.handle_timeout(cx.now),
            None => {}
        }
        let master = self.master.clone();
        match (self.inquiry.poll_effect(), self.inquiry.poll_timeout()) {
            (Some(Effect::Knock(server)), _) => Step::call(Call::Knock { server }),
            (Some(Effect::Ask(server)), _) => Step::call(Call::Inspect { server, master }),
            (Some(Effect::Done(outcome)), _) => Step::End(outcome),
            (None, Some(at)) => Step::Sleep(at),
            (None, None) => Step::End(Err(
                "the check of the servers ended without a result".to_owned()
            )),
        }
    }
}
