//! The queue of effects.

use std::collections::VecDeque;

use crate::effect::Effect;
use crate::fence::{Output, Request};
use crate::ids::{CommandId, LinkId};

/// The queue of effects that the shell drains.
#[derive(Default, Debug)]
pub(crate) struct Outbox {
    outputs: VecDeque<Output>,
    pub(super) commands: u64,
}

impl Outbox {
    /// Returns the id of the last command that was sent. Later ones have higher ids.
    pub(crate) const fn last_command(&self) -> CommandId {
        CommandId(self.commands)
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        self.outputs.push_back(Output::Effect(effect));
    }

    pub(super) fn push_request(&mut self, link: LinkId, request: Request) -> CommandId {
        self.commands += 1;
        let id = self.last_command();
        self.outputs
            .push_back(Output::Request { link, id, request });
        id
    }

    pub(crate) fn pop_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}
