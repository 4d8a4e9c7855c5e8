//! The commands for standby zones.

use clap::Subcommand;

pub(super) const HELP: &str = "Examples:
  codis-admin zone standby east
  codis-admin zone switch east
  codis-admin zone takeover east
  codis-admin zone takeover east --confirm
  codis-admin zone continue west --confirm";

/// The sub-commands of `zone`.
#[derive(Debug, Subcommand)]
pub(crate) enum ZoneCommand {
    /// List the zones, their roles, and how far behind each standby is
    List,
    /// Make a zone a standby: writes do not wait for it, and no failover chooses it
    Standby {
        /// As in `host zone`
        zone: String,
        /// Make it an active zone again
        #[arg(long)]
        unset: bool,
        /// Do it although groups would then refuse writes
        #[arg(long, conflicts_with = "unset")]
        force: bool,
    },
    /// Keep the masters in a zone while it has replicas in sync
    Prefer {
        /// As in `host zone`
        zone: String,
        /// Let the masters stay in any active zone
        #[arg(long)]
        unset: bool,
    },
    /// Move all masters to a standby zone without a loss; the other zones become standbys
    Switch {
        /// The standby zone
        zone: String,
        /// Begin although a replica there is not linked, or groups would then refuse writes
        #[arg(long)]
        force: bool,
    },
    /// Show what a standby zone would lose if it replaced the lost masters
    Takeover {
        /// The standby zone
        zone: String,
        /// Promote its servers, and accept that loss
        #[arg(long)]
        confirm: bool,
        /// Also accept the obstacles that it names
        #[arg(long, requires = "confirm")]
        force: bool,
    },
    /// Show the groups that wait after a restart, because a standby replica may be newer
    Continue {
        /// Whose data they keep: a standby zone, or any zone of the active site
        zone: String,
        /// Continue them with that data, and give up the other site's
        #[arg(long)]
        confirm: bool,
    },
    /// Let the queued migrations continue without the standby zones
    Skip {
        /// Accept that a takeover would lose their keys until the standby has caught up
        #[arg(long)]
        force: bool,
    },
}
