//! Commands for all keys of a database.

use codis_core::command::{Command, Keyspace};

use super::call::{Action, Call};

impl Call<'_> {
    pub(super) fn keyspace(&mut self, _: Keyspace, _: Command) -> Action {
        self.not_allowed()
    }
}
