//! What the scripts of a master learn of it.

use codis_core::epoch::Epoch;

/// The data that a script receives on standard input (`script-stdin-json`).
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct ScriptFacts {
    pub master: String,
    /// The master's config epoch.
    pub config_epoch: Epoch,
    /// The highest epoch seen.
    pub current_epoch: Epoch,
}
