//! Routes the reports of a server whose id is checked.

use crate::machine::Machine;

impl Machine {
    /// Returns true if a roster has this host name.
    pub fn has_on_record(&self, host: &str) -> bool {
        self.core.hosts.is_pinned(host)
    }

    /// Resolves and displays the names of all rosters, whatever the settings for names are.
    pub(crate) fn pin_names(&mut self) {
        let rosters = self.masters.values().map(|it| &it.settings.product_ids);
        if self.core.hosts.pin(rosters.flat_map(|it| it.names())) {
            self.refresh_shown_addresses();
        }
    }
}
