//! Client-side caching.

use codis_core::command::Client;

use super::call::{Action, Call};

impl Call<'_> {
    pub(super) fn tracking(&mut self, _: Client) -> Action {
        self.not_allowed()
    }
}
