//! The flags of codis-dashboard.

use clap::{ArgGroup, Parser};
use codis_runtime::daemon::Common;

/// Manages the slots, groups and proxies of one Codis cluster.
#[derive(Parser, Clone, Debug, Default)]
#[command(
    name = "codis-dashboard",
    infer_long_args = true,
    disable_version_flag = true,
    group(ArgGroup::new("coordinator").args(codis_coordinator::flag_names()))
)]
pub(crate) struct Options {
    /// Worker threads, at most 1024 (default, or 0: one per CPU)
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub ncpu: Option<i64>,
    /// The flags that all daemons share
    #[command(flatten)]
    pub common: Common,
    /// Address that other components connect to, if it differs from the listen address
    #[arg(long, value_name = "ADDR")]
    pub host_admin: Option<String>,
    /// The flags that select the coordinator
    #[command(flatten)]
    pub store: codis_coordinator::AddrFlags,
    /// Name of the cluster
    #[arg(long = "product_name", value_name = "NAME")]
    pub product_name: Option<String>,
    /// Password of the Redis servers; it is visible in `ps`: CODIS_PRODUCT_AUTH, or a file named by
    /// CODIS_PRODUCT_AUTH_FILE, is safer
    #[arg(long = "product_auth", value_name = "AUTH")]
    pub product_auth: Option<String>,
    /// Delete a stale lock, then start. Not needed after a crash of Codis HA
    #[arg(long)]
    pub remove_lock: bool,
}
