//! The queue of effects.

use std::collections::VecDeque;

use crate::effect::Effect;
use crate::ids::CommandId;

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

    pub(crate) fn pop(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}
