//! The commands that a promotion needs and a server lacks. Hardening guides recommend renaming
//! them, which has no visible effect until the master dies.

use std::collections::BTreeMap;

use super::{Polls, held};

/// What one process lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lacking {
    run_id: String,
    commands: Vec<String>,
}

impl Polls {
    /// The servers that lack some, with these.
    pub fn lacks(&self) -> BTreeMap<String, Vec<String>> {
        let lacking = held(&self.lacking);
        let some = lacking.iter().filter(|(_, one)| !one.commands.is_empty());
        some.map(|(addr, one)| (addr.clone(), one.commands.clone()))
            .collect()
    }

    /// Whether the process at `addr` has been asked.
    pub fn knows_commands(&self, addr: &str, run_id: &str) -> bool {
        let lacking = held(&self.lacking);
        lacking.get(addr).is_some_and(|one| one.run_id == run_id)
    }

    /// The process at `addr` lacks these.
    pub fn handle_lacking(&self, addr: &str, run_id: String, commands: Vec<String>) {
        let lacking = Lacking { run_id, commands };
        held(&self.lacking).insert(addr.to_owned(), lacking);
    }
}
