//! The sub-commands for keys, clients, server settings, hosts and spares.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};

use super::values::seconds;

pub(crate) const KEYS_EXAMPLES: &str = "Examples:
  codis-admin keys hot --watch
  codis-admin keys hot --last 5m --group 2
  codis-admin keys big
  codis-admin keys find user:1000";
pub(crate) const CLIENT_EXAMPLES: &str = "Examples:
  codis-admin client list --group-by host
  codis-admin client list --host 10.0.20.7 --by bytes
  codis-admin client kill --name report-job";
pub(crate) const MONITOR_EXAMPLES: &str = "Examples:
  codis-admin monitor --key 'user:*' --command set,del
  codis-admin monitor --client 10.0.20.7 --count 100";
pub(crate) const SERVER_EXAMPLES: &str = "Examples:
  codis-admin server set maxmemory 8gb
  codis-admin server set maxmemory-policy allkeys-lru --group 2
  codis-admin server settings --allowed";
pub(crate) const HOST_EXAMPLES: &str = "Examples:
  codis-admin host drain 10.0.10.21 --note 'new kernel'
  codis-admin host resume 10.0.10.21
  codis-admin host zone 10.0.10.21 rack-2
  codis-admin group balance";
pub(crate) const SPARE_EXAMPLES: &str = "Examples:
  codis-admin spare add 10.0.10.26:6379
  codis-admin spare list";

/// A command for keys.
#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// List the keys with the most requests and the most bytes
    Hot {
        /// The period, at most 15m
        #[arg(long, value_name = "DURATION", value_parser = seconds, default_value = "10s")]
        last: u64,
        /// Only the keys of this group
        #[arg(long, value_name = "GROUP")]
        group: Option<u32>,
        /// Maximum number of keys in each list
        #[arg(long, value_name = "N", default_value_t = 10)]
        limit: usize,
    },
    /// Scan the replicas for the keys with the most memory and the most elements
    Big(Big),
    /// Show the slot, group, type, size and TTL of a key; exit 0 only if it exists
    Find {
        /// Its name; \xHH stands for a byte
        key: std::ffi::OsString,
        /// Its database [default: all]
        #[arg(long, value_name = "DB")]
        db: Option<u16>,
    },
}

/// The arguments of `keys big`.
#[derive(Args, Debug)]
pub(crate) struct Big {
    /// Scan only this group
    #[arg(long, value_name = "GROUP", value_parser = clap::value_parser!(u32).range(1..))]
    pub group: Option<u32>,
    /// Scan the master of a group that has no replica
    #[arg(long)]
    pub masters: bool,
    /// Maximum number of keys in each list, up to 100
    #[arg(long, value_name = "N", default_value_t = 10)]
    pub limit: usize,
    /// Stop the scan that is running; Ctrl-C does not
    #[arg(long, conflicts_with_all = ["group", "masters"])]
    pub cancel: bool,
}

/// A command for clients.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Rank the clients of all proxies by their load during one second
    List {
        /// Which clients to list.
        #[command(flatten)]
        clients: Clients,
        /// Add up the clients that have this in common
        #[arg(long, value_name = "WHAT", value_parser = ["host", "name", "user"])]
        group_by: Option<String>,
        /// What to rank by
        #[arg(long, value_name = "WHAT", value_parser = ["requests", "bytes"])]
        #[arg(default_value = "requests")]
        by: String,
        /// Maximum number of rows
        #[arg(long, value_name = "N", default_value_t = 25)]
        limit: usize,
    },
    /// Close connections at all proxies
    #[command(group = ArgGroup::new("which").required(true)
        .args(["id", "addr", "host", "name", "user"]))]
    Kill(Clients),
}

/// A selection of clients.
#[derive(Args, Debug)]
pub(crate) struct Clients {
    /// The connection with this id
    #[arg(long)]
    pub id: Option<u64>,
    /// The connection from this address
    #[arg(long, value_name = "HOST:PORT")]
    pub addr: Option<String>,
    /// The connections from this IP address
    #[arg(long)]
    pub host: Option<String>,
    /// The connections with this name
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// The connections of this user
    #[arg(long)]
    pub user: Option<String>,
}

/// The arguments of `monitor`.
#[derive(Args, Debug)]
pub(crate) struct Monitor {
    /// Only requests with a key that matches this pattern
    #[arg(long, value_name = "PATTERN")]
    pub key: Option<std::ffi::OsString>,
    /// Only these commands, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub command: Vec<String>,
    /// Only the clients with this id, address, host or name
    #[arg(long)]
    pub client: Option<String>,
    /// Exit after this many requests
    #[arg(long, value_name = "N")]
    pub count: Option<usize>,
    /// Exit after this time, such as 30s
    #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
    pub seconds: Option<u64>,
}

/// A command for the settings of servers.
#[derive(Debug, Subcommand)]
pub(crate) enum ServerCommand {
    /// List the settings that are stored with the cluster
    Settings {
        /// List those that can be stored instead, with their values
        #[arg(long)]
        allowed: bool,
    },
    /// Change a setting at masters and replicas without a restart, and store it with the cluster
    Set {
        /// The name in redis.conf
        name: String,
        /// The value
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Only for this group [default: all groups without a value of their own]
        #[arg(long, value_name = "GROUP", value_parser = clap::value_parser!(u32).range(1..))]
        group: Option<u32>,
        /// Set it even if keys may be evicted or writes refused
        #[arg(long)]
        force: bool,
    },
    /// Remove a setting from the cluster; the servers' files apply at their next start
    Unset {
        /// The name in redis.conf
        name: String,
        /// Only the value of this group
        #[arg(long, value_name = "GROUP", value_parser = clap::value_parser!(u32).range(1..))]
        group: Option<u32>,
        /// Remove it even if the next value may evict keys or refuse writes
        #[arg(long)]
        force: bool,
    },
}

/// A command for hosts.
#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// List the hosts with their processes, and what the loss of each would break
    List,
    /// Prepare a host to be stopped: move its masters away, and make its proxy unready
    Drain {
        /// The host, as `host list` shows it, or its name from `init`
        host: String,
        /// A note for the other operators
        #[arg(long)]
        note: Option<String>,
        /// Drain it even if too few copies, sentinels, proxies or dashboards remain
        #[arg(long)]
        force: bool,
    },
    /// End the drain of a host
    Resume {
        /// The host, as `host list` shows it, or its name from `init`
        host: String,
    },
    /// Name the zone of a host; the hosts of a zone may fail together
    Zone {
        /// The host, as `host list` shows it, or its name from `init`
        host: String,
        /// Letters, digits, `.`, `_` and `-`
        #[arg(required_unless_present = "unset", value_parser = NonEmptyStringValueParser::new())]
        zone: Option<String>,
        /// Use the data centre of its servers again
        #[arg(long, conflicts_with = "zone")]
        unset: bool,
    },
}

/// A command for spare servers.
#[derive(Debug, Subcommand)]
pub(crate) enum SpareCommand {
    /// List the spares, and the servers that they have replaced
    List,
    /// Add an empty, running server that belongs to no group
    Add {
        /// Its address
        #[arg(value_name = "HOST:PORT", value_parser = NonEmptyStringValueParser::new())]
        addr: String,
        /// Delete the keys of a server that was replaced
        #[arg(long)]
        force: bool,
    },
    /// Forget a spare, or a server that was replaced; its process keeps running
    Remove {
        /// Its address
        #[arg(value_name = "HOST:PORT", value_parser = NonEmptyStringValueParser::new())]
        addr: String,
    },
}

/// Commands for records that the running cluster contradicts.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(crate) enum RecordsCommand {
    /// Compare the records with the running cluster, and adopt its newer state
    #[command(after_help = "Example:\n  codis-admin records recover --from 10.0.10.23:11080")]
    Recover {
        /// A proxy's admin address or a sentinel, if the records name none
        #[arg(long, value_name = "ADDR")]
        from: Option<String>,
        /// The owner of slots that the command asks about, as in 0-99=2
        #[arg(long, value_name = "SLOTS=GROUP", value_parser = parse_owner)]
        owner: Vec<(super::Slots, u32)>,
        /// All groups that last had servers, as in 1,2,3; refuse a result with other groups
        #[arg(long, value_name = "IDS", value_delimiter = ',')]
        groups: Vec<u32>,
        /// Store the result
        #[arg(long)]
        confirm: bool,
    },
    /// Declare the records right, although proxies or sentinels have seen others
    Keep {
        /// A proxy's admin address or a sentinel whose cluster this one replaces
        #[arg(long, value_name = "ADDR")]
        from: Option<String>,
        /// Accept that keys which have migrated since are hidden or deleted
        #[arg(long)]
        force: bool,
    },
}

fn parse_owner(text: &str) -> Result<(super::Slots, u32), &'static str> {
    const EXPECTED: &str = "expected slots from 0 to 1023 and a group, as in 0-99=2";
    let (slots, group) = text.split_once('=').ok_or(EXPECTED)?;
    let slots: super::Slots = slots.parse()?;
    let (first, last) = slots.bounds();
    let is_valid = first <= last && (last as usize) < codis_core::slot::SLOTS;
    let group = group.parse().ok().filter(|_| is_valid);
    Ok((slots, group.ok_or(EXPECTED)?))
}
