//! Commands of Redis Cluster.

use codis_core::command::{Cluster, Command};

use super::call::{Action, Call};

impl Call<'_> {
    pub(super) fn cluster(&self, _: Cluster, _: Command) -> Action {
        self.not_allowed()
    }
}
