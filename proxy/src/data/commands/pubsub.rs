//! Pub/sub.

use codis_core::command::{Command, PubSub};

use super::call::{Action, Call};

impl Call<'_> {
    pub(super) fn pubsub(&mut self, _: PubSub, _: Command) -> Action {
        self.not_allowed()
    }
}
