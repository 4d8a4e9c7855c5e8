//! The sub-commands for groups, slots, databases, proxies, sentinels and imports.

use clap::{Args, Subcommand};

use super::values::{Databases, ProxyName, Slots, seconds};

pub(crate) const GROUP_EXAMPLES: &str = "Examples:
  codis-admin group list
  codis-admin group create 4
  codis-admin group add-server 4 10.0.0.20:6381
  codis-admin group promote 1 10.0.0.21:6380
  codis-admin group pause 1 --for 30m --note 'replacing a switch'";
pub(crate) const SLOTS_EXAMPLES: &str = "Examples:
  codis-admin slots list --watch
  codis-admin slots move 0-127 --to 4 --wait
  codis-admin slots move --from 1 --count 64 --to 4
  codis-admin slots rebalance --by memory --confirm --wait";
pub(crate) const DB_EXAMPLES: &str = "Examples:
  codis-admin db list
  codis-admin db check
  codis-admin db pin 1-15
  codis-admin db pin 3 4 --slot 17
  codis-admin db move 3 --to 2 --wait";
pub(crate) const PROXY_EXAMPLES: &str = "Examples:
  codis-admin proxy list
  codis-admin proxy add 10.0.0.23:11080
  codis-admin proxy remove 2";
pub(crate) const SENTINEL_EXAMPLES: &str = "Examples:
  codis-admin sentinel list
  codis-admin sentinel add 10.0.0.20:26379";
pub(crate) const IMPORT_EXAMPLES: &str = "Examples:
  codis-admin import run 10.0.1.5:6379 --dry-run
  codis-admin import run 10.0.1.5:6379,10.0.1.6:6379 --cut-over
  codis-admin import verify dump.rdb";

/// A command for groups.
#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// List all servers with their role, state, lag, memory and requests
    List,
    /// Create an empty group
    Create {
        /// Its id, 1 to 9999
        group: u32,
    },
    /// Remove an empty group
    Remove {
        /// The id of the group
        group: u32,
    },
    /// Add a server to a group; the first one is the master
    AddServer {
        /// The id of the group
        group: u32,
        /// HOST:PORT
        server: String,
        /// Its data center
        #[arg(long, value_name = "NAME")]
        datacenter: Option<String>,
        /// Add it even if it has data or seems to belong to another cluster
        #[arg(long)]
        force: bool,
    },
    /// Remove a server from its group; the process keeps running
    RemoveServer {
        /// The id of the group
        group: u32,
        /// HOST:PORT
        server: String,
        /// Even if writes would fail, or it may have the last copy
        #[arg(long)]
        force: bool,
    },
    /// Make a server a replica of its group's master, which replaces its data
    Replicate {
        /// HOST:PORT
        server: String,
        /// Withdraw the command while it is still queued
        #[arg(long)]
        cancel: bool,
        /// Even if the sentinels do not confirm the master, so that newer data may be lost
        #[arg(long, conflicts_with = "cancel")]
        force: bool,
    },
    /// Make a replica the master of its group
    Promote {
        /// The id of the group
        group: u32,
        /// HOST:PORT
        server: String,
        /// Promote it even if writes may be lost
        #[arg(long)]
        force: bool,
        /// True for `--promote-server`, which prints `--group-status` afterwards.
        #[arg(skip)]
        prints_listing: bool,
    },
    /// Spread the masters evenly over the hosts, by switchovers
    Balance {
        /// Print the switchovers, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Migrate the slots of a group to the others, then remove it with its servers
    Drain {
        /// The id of the group
        group: u32,
        /// Check and print the steps, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Migrate the slots even to a group that cannot serve them
        #[arg(long)]
        force: bool,
    },
    /// Pause the automatic failover of a group
    Pause {
        /// The id of the group
        group: u32,
        /// Length of the pause, such as 30m; at most 24h
        #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
        seconds: u64,
        /// A note for the other operators
        #[arg(long)]
        note: Option<String>,
    },
    /// Resume the automatic failover of a group
    Resume {
        /// The id of the group
        group: u32,
    },
    /// Allow or forbid proxies to read from one server, or from all
    Reads {
        /// on or off
        #[arg(
            action = clap::ArgAction::Set,
            value_name = "on|off",
            value_parser = clap::builder::BoolishValueParser::new(),
            hide_possible_values = true
        )]
        allow: bool,
        /// The id of the group
        #[arg(requires = "server", required_unless_present = "all")]
        group: Option<u32>,
        /// HOST:PORT
        server: Option<String>,
        /// All servers of all groups
        #[arg(long, conflicts_with = "group")]
        all: bool,
    },
    /// Send the slots of a group to all proxies again
    Resync {
        /// The id of the group [default: all groups]
        group: Option<u32>,
    },
}

/// A command for slots.
#[derive(Debug, Subcommand)]
pub(crate) enum SlotsCommand {
    /// List the slots of each group, and the migrations
    List,
    /// Migrate slots with their keys to another group
    Move {
        /// A slot or a range, such as 0-127
        #[arg(required_unless_present = "from")]
        slots: Option<Slots>,
        /// Take the slots from this group instead; 0 for slots without a group
        #[arg(
            long,
            value_name = "GROUP",
            conflicts_with = "slots",
            requires = "count"
        )]
        from: Option<u32>,
        /// Number of slots to take from that group
        #[arg(long, value_name = "N", conflicts_with = "slots")]
        count: Option<u32>,
        /// The target group
        #[arg(long, value_name = "GROUP")]
        to: u32,
        /// Wait until the slots have migrated
        #[arg(long)]
        wait: bool,
        /// Even if that group could not serve writes
        #[arg(long)]
        force: bool,
    },
    /// Print a plan that balances the groups; --confirm starts it
    Rebalance {
        /// What to balance [default: slots]
        #[arg(long, value_name = "WHAT", value_parser = ["slots", "memory", "keys"])]
        by: Option<String>,
        /// Also migrate slots that have pinned databases
        #[arg(long)]
        move_pinned: bool,
        /// Migrate the slots
        #[arg(long)]
        confirm: bool,
        /// Wait until the slots have migrated
        #[arg(long, requires = "confirm")]
        wait: bool,
        /// Even if a target could not serve writes, or would be nearly full
        #[arg(long)]
        force: bool,
    },
    /// Stop migrations and roll them back
    Cancel {
        /// A slot or a range; 0-1023 for all
        slots: Slots,
    },
    /// Pause all migrations
    Pause,
    /// Resume all migrations
    Resume,
    /// Set the time between two steps of a migration
    Interval {
        /// Microseconds, 0 to 1000000
        micros: i64,
    },
    /// Assign slots to a group without migrating their keys
    Assign {
        /// A slot or a range, such as 0-127
        slots: Slots,
        /// The target group
        #[arg(long, value_name = "GROUP", required_unless_present = "offline")]
        to: Option<u32>,
        /// Take the slots offline instead
        #[arg(long, conflicts_with = "to")]
        offline: bool,
        /// Apply the change [default: only print it]
        #[arg(long)]
        confirm: bool,
        /// Even if clients would no longer see keys of these slots
        #[arg(long)]
        force: bool,
    },
    /// Let migrations continue although their copies may lack something
    Accept {
        /// The word that the stopped migration names, such as compaction-rules
        word: String,
        /// Withdraw this consent
        #[arg(long)]
        unset: bool,
    },
    /// Delete the keys that a group still has of slots that other groups serve
    Discard {
        /// A slot or a range, such as 0-127
        slots: Slots,
        /// The group with the outdated keys
        #[arg(long, value_name = "GROUP")]
        from: u32,
        /// Accept that these keys are deleted
        #[arg(long, required = true)]
        confirm: bool,
    },
    /// Removes this slot from the queue, unless its migration has started.
    #[command(skip)]
    Dequeue(u32),
    /// Pauses migrations with any value but 0, and resumes them with 0.
    #[command(skip)]
    SetDisabled(i64),
}

/// A command for databases.
#[derive(Debug, Subcommand)]
pub(crate) enum DbCommand {
    /// List the databases with their slot, group and number of keys
    List,
    /// Keep all keys of an empty database in one slot, so that every command works there
    Pin {
        /// Databases or ranges, such as 1-15
        #[arg(required = true, value_name = "DB")]
        dbs: Vec<Databases>,
        /// Pin them all to this slot
        #[arg(long, value_name = "N")]
        slot: Option<u16>,
        /// Pin each to a slot of this group [default: spread them over all groups]
        #[arg(long, value_name = "GROUP", conflicts_with = "slot")]
        group: Option<u32>,
    },
    /// Shard an empty database over all slots again
    Unpin {
        /// Databases or ranges, such as 1-15
        #[arg(required = true, value_name = "DB")]
        dbs: Vec<Databases>,
    },
    /// Migrate the slot of a pinned database, with all its keys, to another group
    Move {
        /// The database
        db: u16,
        /// The target group
        #[arg(long, value_name = "GROUP")]
        to: u32,
        /// Wait until the slot has migrated
        #[arg(long)]
        wait: bool,
        /// Even if that group could not serve writes
        #[arg(long)]
        force: bool,
    },
    /// Show the commands and clients that would fail if a database were sharded over more groups
    ///
    /// Each proxy counts them from its start. The exit code is 0 only if there are none, no script
    /// has run in a sharded database, and every proxy has answered.
    Check(DbCheck),
}

/// The arguments of `db check`.
#[derive(Args, Debug)]
pub(crate) struct DbCheck {
    /// Forget the counts first, after you have corrected an application
    #[arg(long)]
    pub reset: bool,
}

/// A command for proxies.
#[derive(Debug, Subcommand)]
pub(crate) enum ProxyCommand {
    /// List all proxies with their state, requests and clients
    List,
    /// Register a proxy and bring it online
    Add {
        /// Its admin address
        addr: String,
    },
    /// Like add, but also for a proxy that is registered already
    Online {
        /// Its admin address
        addr: String,
    },
    /// Stop a proxy and remove it from the cluster
    Remove {
        /// Its id, admin address or token
        proxy: ProxyName,
        /// Remove its record even if it does not answer, or is the last proxy
        #[arg(long)]
        force: bool,
    },
    /// Send all slots to a proxy again
    Resync {
        /// Its id, admin address or token [default: all proxies]
        proxy: Option<ProxyName>,
        /// Continue after a proxy that fails
        #[arg(long)]
        force: bool,
    },
}

/// A command for sentinels.
#[derive(Debug, Subcommand)]
pub(crate) enum SentinelCommand {
    /// List all sentinels with their state
    List,
    /// Add a sentinel
    Add {
        /// HOST:PORT
        addr: String,
    },
    /// Remove a sentinel
    Remove {
        /// HOST:PORT
        addr: String,
        /// Even if no quorum remains, or it does not answer (safe only if it has stopped)
        #[arg(long)]
        force: bool,
    },
    /// Send the groups to all sentinels again
    Resync,
}

/// A command for imports.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Import the data while the source keeps serving clients
    Run {
        /// What to import.
        #[command(flatten)]
        source: Source,
        /// Stop writes at the source as soon as everything is copied, without asking
        #[arg(long)]
        cut_over: bool,
        /// Check the source and the cluster, report, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Import although the copy may lack what this word of a refusal names
        #[arg(long, value_name = "WORD")]
        accept: Vec<String>,
    },
    /// Compare the data of the source with that of the cluster
    Verify(Source),
}

/// The source of an import.
#[derive(Args, Debug)]
pub(crate) struct Source {
    /// Servers (HOST:PORT, redis://... or rediss://...?ca=FILE&cert=FILE&key=FILE), a node of a
    /// Redis Cluster, or RDB and append-only files, separated by commas
    #[arg(value_name = "SOURCE")]
    pub from: String,
    /// PASSWORD or USER:PASSWORD of the source; prefer CODIS_FROM_AUTH or CODIS_FROM_AUTH_FILE
    #[arg(long, value_name = "AUTH")]
    pub from_auth: Option<String>,
    /// Password of the cluster's servers; prefer CODIS_PRODUCT_AUTH or CODIS_PRODUCT_AUTH_FILE.
    /// For an ACL user, set CODIS_PRODUCT_AUTH_USER and CODIS_PRODUCT_AUTH_PASS
    #[arg(long, value_name = "AUTH")]
    pub auth: Option<String>,
}
