//! Facts about this process that do not change.

use std::path::PathBuf;

/// The Redis version whose commands and messages are implemented. Clients enable features by it.
pub(crate) const VERSION_COMPATIBLE: &str = "7.2.4";

/// The process facts that INFO reports.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Process {
    /// Random for each run; not the id of the sentinel.
    pub run_id: String,
    /// The id of the sentinel.
    pub myid: String,
    /// The plain port, or the TLS port if there is no plain one.
    pub port: u16,
    /// The port at which other sentinels reach this one.
    pub port_of_links: u16,
    pub config_file: Option<PathBuf>,
    /// The path of this program.
    pub executable: PathBuf,
}
