//! The queue of effects.

use std::collections::VecDeque;

use crate::effect::Effect;
use crate::fence::Request;
use crate::ids::{CommandId, LinkId};

/// The queue of effects that the shell drains.
#[derive(Default, Debug)]
pub(crate) struct Outbox {
    effects: VecDeque<Effect>,
    pub(super) commands: u64,
}

impl Outbox {
    /// Returns the id of the last command that was sent. Later ones have higher ids.
    pub(crate) const fn last_command(&self) -> CommandId {
        CommandId(self.commands)
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(super) fn push_request(&mut self, link: LinkId, request: Request) -> CommandId {
        self.commands += 1;
        let id = self.last_command();
        self.effects
            .push_back(Effect::Request { link, id, request });
        id
    }

    pub(crate) fn pop(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}
