//! All commands of codis-admin. Sub-commands parse into these types, and the flags of Codis 3.2 are
//! translated into them. The doc comments are the `--help` texts.

mod backup;
mod objects;
mod operations;
mod setup;
mod values;
mod zones;

use clap::{Arg, Args, Subcommand, ValueEnum};
use codis_coordinator::Named;
use codis_runtime::tls;

pub(crate) use backup::BackupRestore;
pub(crate) use backup::{BackupCommand, Keep, Writing};
pub(crate) use objects::DbCheck;
pub(crate) use objects::{
    DbCommand, GroupCommand, ImportCommand, ProxyCommand, SentinelCommand, SlotsCommand, Source,
};
pub(crate) use operations::{
    Big, ClientCommand, Clients, HostCommand, KeysCommand, Monitor, RecordsCommand, ServerCommand,
    SpareCommand,
};
pub(crate) use setup::{Deploy, Init, Join, Restart, SetupCommand};
pub(crate) use values::{Databases, ProxyName, Slots};
pub(crate) use zones::ZoneCommand;

const APPLY_HELP: &str = r#"The file is TOML. Only the groups are required:
  write_ack = "sync"      # or a number of replicas
  sentinels = ["s1:26379", "s2:26379", "s3:26379"]
  spares = ["c:6379"]
  standby = ["rack-2"]    # zones that writes do not wait for; `preferred` ones get the masters
  rebalance = true        # the default: migrate slots to groups that have none

  [[groups]]
  id = 1
  servers = ["a:6379", "b:6379"]    # the first is the master of a new group

  [pins]
  "1-15" = "any"          # or { group = 1 }, or { slot = 17 }

  [zones]
  rack-1 = ["a", "s1"]
  rack-2 = ["b", "s2"]

It counts the keys of new servers itself, with the password in CODIS_PRODUCT_AUTH or
CODIS_PRODUCT_AUTH_FILE. For an ACL user, set CODIS_PRODUCT_AUTH_USER and CODIS_PRODUCT_AUTH_PASS.
With the file of `init`, it finds the dashboards and the passwords by itself.

Examples:
  codis-admin apply shop/cluster.toml --wait 2m
  codis-admin apply product.toml --dry-run
  codis-admin apply product.toml --wait 10m --prune"#;

/// A validated command line.
#[derive(Debug, clap::Parser)]
#[command(
    name = "codis-admin",
    about = "The command line of a Codis cluster",
    long_about = None,
    disable_version_flag = true,
    max_term_width = 100,
    mut_args(tls_flag)
)]
pub(crate) struct Request {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
    /// The options of all commands.
    #[command(flatten)]
    pub common: Common,
}

/// The options of all commands.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Common options")]
pub(crate) struct Common {
    /// The command line has the flags of Codis 3.2, which warn of harm instead of refusing it.
    #[arg(skip)]
    pub has_old_flags: bool,
    /// Admin addresses of the dashboards, separated by commas [default: CODIS_DASHBOARD]
    #[arg(long, global = true, value_name = "ADDR")]
    pub dashboard: Option<String>,
    /// Dashboard password; visible in `ps`: prefer CODIS_ADMIN_AUTH or CODIS_ADMIN_AUTH_FILE
    #[arg(long, global = true, value_name = "AUTH")]
    pub admin_auth: Option<String>,
    /// With json, print one JSON value, and errors as JSON on stderr
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub output: Format,
    /// Repeat a read-only command every 2 seconds, or every SECONDS, until Ctrl-C
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "2",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub watch: Option<u32>,
    /// Log every HTTP call to stderr
    #[arg(short, global = true)]
    pub verbose: bool,
    /// TLS.
    #[command(flatten, next_help_heading = "TLS options")]
    pub tls: tls::Flags,
}

/// Allows the TLS flags after a sub-command, except the one for a program with a port.
pub(crate) fn tls_flag(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "tls_http_auth_clients" => tls::unused_flag(arg),
        id if id.starts_with("tls_") => arg.global(true),
        _ => arg,
    }
}

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[allow(
    missing_docs,
    reason = "a comment would turn `--help` into its long form"
)]
pub(crate) enum Format {
    #[default]
    Text,
    Json,
}

/// A command of codis-admin.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// A command for the dashboard.
    #[command(flatten)]
    Dashboard(DashboardCommand),
    /// A command that installs a cluster.
    #[command(flatten)]
    Setup(SetupCommand),
    /// Print the completion script for a shell
    #[command(after_help = "Example:\n  source <(codis-admin completions bash)")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// List the flags of Codis 3.2; dumps of records and calls to one proxy need them
    Flags,
    /// A call to the admin port of one proxy.
    #[command(skip)]
    Proxy(ProxyCall),
    /// An action on the records in a coordinator.
    #[command(skip)]
    Store(Named, StoreAction),
    /// Converts the dump of Codis 1 or 2 in this file.
    #[command(skip)]
    Convert(String),
}

/// A command for the dashboard.
#[derive(Debug, Subcommand)]
pub(crate) enum DashboardCommand {
    /// Show what is wrong, all processes and the last failovers; exit 0 only if all is well
    #[command(after_help = "Examples:
  codis-admin status
  codis-admin status --watch
  codis-admin status --output json | jq '.findings[].code'")]
    Status,
    /// Acknowledge a finding, so that other operators see that it is being handled
    #[command(after_help = "Example:
  codis-admin ack replica-down:10.0.0.21:6380 --note 'new disk on Monday'")]
    Ack {
        /// The id that `status` shows
        finding: String,
        /// A note for the other operators
        #[arg(long)]
        note: Option<String>,
        /// Withdraw the acknowledgement
        #[arg(long, conflicts_with = "note")]
        undo: bool,
    },
    /// List the last failovers, or show the timeline of the last one of a group
    #[command(after_help = "Examples:\n  codis-admin failovers\n  codis-admin failovers 3")]
    Failovers {
        /// The id of a group
        group: Option<u32>,
        /// False for `--failovers`.
        #[arg(skip = true)]
        has_header: bool,
    },
    /// List who changed what, oldest first
    #[command(after_help = "Examples:
  codis-admin audit --who alice
  codis-admin audit --grep promote --limit 5")]
    Audit(AuditFilter),
    /// List the slow requests of all proxies, newest first
    #[command(after_help = "Example:\n  codis-admin slowlog --limit 10")]
    Slowlog {
        /// Maximum number of requests to list
        #[arg(long, value_name = "N", default_value_t = 25)]
        limit: usize,
    },
    /// Find hot keys, big keys, or one key
    #[command(subcommand, alias = "key", after_help = operations::KEYS_EXAMPLES)]
    Keys(KeysCommand),
    /// List and close the clients of all proxies
    #[command(subcommand, alias = "clients", after_help = operations::CLIENT_EXAMPLES)]
    Client(ClientCommand),
    /// Print the requests of all proxies as they arrive, until Ctrl-C
    #[command(after_help = operations::MONITOR_EXAMPLES)]
    Monitor(Monitor),
    /// List and change the settings of the servers
    #[command(subcommand, alias = "servers", after_help = operations::SERVER_EXAMPLES)]
    Server(ServerCommand),
    /// List, drain and resume hosts, and name their zones
    #[command(subcommand, alias = "hosts", after_help = operations::HOST_EXAMPLES)]
    Host(HostCommand),
    /// Keep a standby at another site, and switch to it
    #[command(subcommand, after_help = zones::HELP)]
    Zone(ZoneCommand),
    /// List, add and remove the servers that replace lost ones
    #[command(subcommand, alias = "spares", after_help = operations::SPARE_EXAMPLES)]
    Spare(SpareCommand),
    /// Make the cluster match a file that lists its groups, sentinels, pins and write mode
    #[command(after_help = APPLY_HELP)]
    Apply(Apply),
    /// Make a release of the Helm chart match its revision; the chart's jobs run this
    #[command(hide = true)]
    RollOut(RollOut),
    /// List and change groups and their servers
    #[command(subcommand, alias = "groups", after_help = objects::GROUP_EXAMPLES)]
    Group(GroupCommand),
    /// List, assign and migrate slots
    #[command(subcommand, after_help = objects::SLOTS_EXAMPLES)]
    Slots(SlotsCommand),
    /// List, check, pin and migrate databases
    #[command(subcommand, after_help = objects::DB_EXAMPLES)]
    Db(DbCommand),
    /// List, add and remove proxies
    #[command(subcommand, alias = "proxies", after_help = objects::PROXY_EXAMPLES)]
    Proxy(ProxyCommand),
    /// List, add and remove sentinels
    #[command(subcommand, alias = "sentinels", after_help = objects::SENTINEL_EXAMPLES)]
    Sentinel(SentinelCommand),
    /// Import the data of other servers into the cluster, or compare it
    #[command(subcommand, after_help = objects::IMPORT_EXAMPLES)]
    Import(ImportCommand),
    /// Save, list and restore backups
    #[command(subcommand, alias = "backups", after_help = backup::BACKUP_HELP)]
    Backup(BackupCommand),
    /// Repair records that are outdated or lost
    #[command(subcommand)]
    Records(RecordsCommand),
    /// Set when the proxies acknowledge a write
    #[command(after_help = "Example:\n  codis-admin write-ack sync")]
    WriteAck {
        /// sync, a number of replicas, or `file` for proxy_write_ack in dashboard.toml
        mode: String,
    },
    /// Prints the overview, or this member of it, as JSON.
    #[command(skip)]
    Overview(Option<String>),
    /// Prints a list in the format of Codis 3.2.
    #[command(skip)]
    Listing(Listing),
    /// Stops the dashboard.
    #[command(skip)]
    Shutdown,
    /// Makes the dashboard reload its records.
    #[command(skip)]
    Reload,
    /// Sets the dashboard's log level.
    #[command(skip)]
    LogLevel(String),
}

/// The arguments of `apply`.
#[derive(Args, Debug)]
pub(crate) struct Apply {
    /// The description of the cluster; - is standard input
    pub file: String,
    /// Check and print the differences, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Wait this long, such as 10m, for processes that are starting, replicas and migrations
    #[arg(long, value_name = "DURATION", value_parser = values::seconds)]
    pub wait: Option<u64>,
    /// Remove what the file does not list; the slots of a group migrate to the others first
    #[arg(long)]
    pub prune: bool,
    /// Add servers that have keys, which replicas lose. With --prune, also remove sentinels and
    /// groups without slots that do not answer; safe only if they have stopped
    #[arg(long)]
    pub force: bool,
}

/// The arguments of `roll-out`.
#[derive(Args, Debug)]
pub(crate) struct RollOut {
    /// The description of the cluster
    pub file: String,
    /// The name of the release
    #[arg(long, value_name = "NAME")]
    pub release: String,
    /// The job that the stateful sets of this revision name
    #[arg(long, value_name = "NAME")]
    pub job: String,
    /// The DNS domain of the pods
    #[arg(long)]
    pub domain: String,
    /// The number of proxies in this revision
    #[arg(long, value_name = "N")]
    pub proxies: usize,
    /// Fail after this time, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = values::seconds)]
    pub wait: u64,
    /// Remove the groups that the description lacks; their slots migrate first
    #[arg(long)]
    pub allow_shrink: bool,
    /// Record the zone of each pod's node
    #[arg(long)]
    pub read_nodes: bool,
    /// Only prepare for this revision: remove the servers and sentinels whose pods it lacks
    #[arg(long, conflicts_with_all = ["allow_shrink", "read_nodes"])]
    pub prepare: bool,
    /// Only mark the groups that the description lacks, so that this revision keeps them
    #[arg(long, conflicts_with_all = ["allow_shrink", "read_nodes", "prepare"])]
    pub keep_groups: bool,
    /// Change nothing, and wait until the job has rolled out this revision
    #[arg(long, conflicts_with_all = ["allow_shrink", "read_nodes", "prepare", "keep_groups"])]
    pub observe: bool,
}

/// Which entries of the audit log to list.
#[derive(Args, Debug)]
pub(crate) struct AuditFilter {
    /// Maximum number of entries to list
    #[arg(long, value_name = "N", default_value_t = 50)]
    pub limit: usize,
    /// Only entries of this user or host
    #[arg(long, value_name = "NAME")]
    pub who: Option<String>,
    /// Only entries that contain this text
    #[arg(long, value_name = "TEXT")]
    pub grep: Option<String>,
    /// List the dashboard's own steps and refused calls instead
    #[arg(long)]
    pub steps: bool,
}

/// A list in the format of Codis 3.2.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Listing {
    /// `--list-group`.
    GroupRecords,
    /// `--list-proxy`.
    ProxyRecords,
    /// `--group-status`.
    Servers,
    /// `--proxy-status`.
    Proxies,
    /// `--slots-status`.
    Slots,
}

/// A call to the admin port of one proxy.
#[derive(Debug)]
pub(crate) struct ProxyCall {
    /// The address of that port.
    pub addr: String,
    /// `product_auth`.
    pub auth: Option<String>,
    /// The action to run.
    pub action: ProxyAction,
}

/// An action on one proxy.
#[derive(Debug)]
pub(crate) enum ProxyAction {
    /// Print its overview, or this member of it.
    Overview(Option<String>),
    /// Go online.
    Start,
    /// Stop.
    Shutdown,
    /// Set the log level.
    LogLevel(String),
    /// Set its counters to zero.
    ResetStats,
    /// Has no effect; in Codis 3.2 it runs the garbage collector.
    ForceGc,
    /// Load the slots from a file.
    FillSlots {
        /// The file.
        file: String,
        /// Lock all of them.
        locked: bool,
    },
}

/// An action on the records in a coordinator. The strings are cluster names.
#[derive(Debug)]
pub(crate) enum StoreAction {
    /// List the clusters.
    List,
    /// Delete the lock of a dead dashboard.
    RemoveLock(String),
    /// Print all records.
    Dump(String),
    /// Print the records of Codis 1 or 2.
    DumpLegacy(String),
    /// Write a dump.
    Restore(Restore),
}

/// The arguments of a restore.
#[derive(Debug)]
pub(crate) struct Restore {
    /// The cluster to write to.
    pub product: String,
    /// The dump; `-` is standard input.
    pub file: String,
    /// If false, nothing is written.
    pub confirm: bool,
    /// Skip the safety checks.
    pub force: bool,
}

impl Command {
    /// Returns true if `--watch` may repeat the command.
    pub(crate) const fn can_be_watched(&self) -> bool {
        use DashboardCommand as Cmd;
        matches!(
            self,
            Self::Dashboard(
                Cmd::Status
                    | Cmd::Failovers { .. }
                    | Cmd::Audit(_)
                    | Cmd::Slowlog { .. }
                    | Cmd::Keys(KeysCommand::Hot { .. } | KeysCommand::Find { .. })
                    | Cmd::Client(ClientCommand::List { .. })
                    | Cmd::Host(HostCommand::List)
                    | Cmd::Zone(ZoneCommand::List)
                    | Cmd::Spare(SpareCommand::List)
                    | Cmd::Group(GroupCommand::List)
                    | Cmd::Slots(SlotsCommand::List)
                    | Cmd::Db(DbCommand::List)
                    | Cmd::Proxy(ProxyCommand::List)
                    | Cmd::Sentinel(SentinelCommand::List)
            )
        )
    }
}
