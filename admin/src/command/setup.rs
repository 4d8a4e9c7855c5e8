//! The commands that create a cluster. They need no dashboard.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use codis_core::units::ByteSize;

use super::values;
use crate::setup::{Password, Secret};
use crate::spare::Kind;

const INIT_HELP: &str =
    "A HOST is an IPv4 address, a name, or NAME=ADDRESS. Append @ZONE to each if \
some can fail together.
Repeat the command after you edit the folder, or to renew the certificates. It keeps the passwords \
and the placement.

Examples:
  codis-admin init shop 10.0.0.1 10.0.0.2 10.0.0.3 --data 12gb --unsharded
  codis-admin init shop a@rack-1 b@rack-2 c@rack-3 --tls --sentinel-masters mymaster
  codis-admin init shop 10.0.0.4
  codis-admin init shop --shard
  codis-admin init shop --replace 10.0.0.2=10.0.0.12
  codis-admin init shop --remove 10.0.0.4
  codis-admin init shop --rotate all";

const JOIN_HELP: &str = "Run it as root. It overwrites no edited file, and restarts nothing.

Examples:
  codis-admin join 10.0.0.1.tar --new
  codis-admin join 10.0.0.4.tar --dry-run";

const DEPLOY_HELP: &str =
    "It needs ssh and sudo without a prompt on each host, and the ports of the \
cluster. After an interruption, repeat it.

Examples:
  codis-admin deploy shop --packages target/packages
  codis-admin deploy shop --dry-run
  codis-admin deploy shop --ssh-user admin --skip 10.0.0.3";

const RESTART_HELP: &str = "Run it as root, after `join`. A host without the admin password \
needs it in CODIS_ADMIN_AUTH or CODIS_ADMIN_AUTH_FILE.

Examples:
  codis-admin restart
  codis-admin restart --up-to replica";

/// The arguments of `init` that change the description.
const CHANGES: [&str; 16] = [
    "hosts",
    "data",
    "groups",
    "replicas",
    "cache",
    "pin_db0",
    "sentinel_masters",
    "tls",
    "etcd",
    "zookeeper",
    "replace",
    "unsharded",
    "shard",
    "remove",
    "proxy_names",
    "confirm_ca",
];

/// A command that installs a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum SetupCommand {
    /// Describe a new cluster or change its hosts, and write a bundle for each host
    #[command(after_help = INIT_HELP)]
    Init(Box<Init>),
    /// Bring all hosts to the folder over ssh: install, join, apply, and restart what must
    #[command(after_help = DEPLOY_HELP)]
    Deploy(Deploy),
    /// Check this host, write the files of its bundle, and start its services
    #[command(after_help = JOIN_HELP)]
    Join(Join),
    /// Restart this host's outdated processes, while the cluster can spare them
    #[command(after_help = RESTART_HELP)]
    Restart(Restart),
}

/// The arguments of `init`.
#[derive(Args, Debug, Default)]
#[command(
    group = ArgGroup::new("forced").args(["shard", "recover"]),
    group = ArgGroup::new("rotation")
        .args(["rotate", "finish", "advance"])
        .conflicts_with_all(CHANGES)
        .conflicts_with_all(["recover", "fetch"])
)]
pub(crate) struct Init {
    /// The folder for the description, the secrets and the bundles; it names a new cluster
    pub folder: PathBuf,
    /// Three hosts or more; for an existing cluster, those to add
    #[arg(value_name = "HOST")]
    pub hosts: Vec<String>,
    /// The memory that all your data takes in one Redis [default: 1gb]
    #[arg(long, value_name = "SIZE")]
    pub data: Option<ByteSize>,
    /// Keep all keys in one group with two replicas, so that database 0 is like one Redis
    #[arg(long, conflicts_with = "pin_db0")]
    pub unsharded: bool,
    /// Add groups to a cluster that has one, if `db check` is clean
    #[arg(long, conflicts_with_all = ["unsharded", "pin_db0", "replace"])]
    pub shard: bool,
    /// Shard it even if the check is not clean, or recover it although no dashboard leads
    #[arg(long, requires = "forced")]
    pub force: bool,
    /// The number of groups, or shards [default: one for each host with servers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub groups: Option<u16>,
    /// The replicas of each group [default: 1, or 2 with --unsharded]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    pub replicas: Option<u8>,
    /// A full server evicts the least recently used keys, instead of refusing writes. Writes do
    /// not wait for the disk, and reads do not wait for the replicas
    #[arg(long)]
    pub cache: bool,
    /// Pin database 0 too. Unlike with --unsharded, it cannot be sharded while it has keys
    #[arg(long)]
    pub pin_db0: bool,
    /// Answer clients in Sentinel mode for these master names, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub sentinel_masters: Vec<String>,
    /// Use TLS on every port, and not only for etcd
    #[arg(long)]
    pub tls: bool,
    /// Further names in the proxies' certificates, such as that of a load balancer
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub proxy_names: Vec<String>,
    /// Use this etcd, with the login in CODIS_ETCD_AUTH, instead of running one
    #[arg(long, value_name = "ADDR", conflicts_with = "zookeeper")]
    pub etcd: Option<String>,
    /// Use this ZooKeeper, with the login in CODIS_ZOOKEEPER_AUTH
    #[arg(long, value_name = "ADDR")]
    pub zookeeper: Option<String>,
    /// Put an empty host in the place of a lost one; without =NEW, it has the same address
    #[arg(long, value_name = "LOST[=NEW]", conflicts_with = "hosts")]
    pub replace: Option<String>,
    /// Replace it although a group has no running master, and give up its copy of that group
    #[arg(long, requires = "replace")]
    pub accept_loss: bool,
    /// Take a host out. Its copies get other hosts, and the slots of its groups migrate
    #[arg(long, value_name = "HOST", conflicts_with_all = ["hosts", "replace", "shard"])]
    pub remove: Option<String>,
    /// Rebuild a lost folder; run it as root on a host with a dashboard
    #[arg(long, conflicts_with_all = CHANGES)]
    pub recover: bool,
    /// Replace the description in an outdated folder by the one that the cluster has stored
    #[arg(long, conflicts_with_all = CHANGES, conflicts_with = "recover")]
    pub fetch: bool,
    /// Continue without the cluster's version of a file that is missing or differs
    #[arg(long, value_name = "FILE", value_parser = Secret::EXTRAS.map(Secret::file_name))]
    pub drop: Vec<String>,
    /// All applications have the CA of --recover, so it may sign the proxies' certificates
    #[arg(long)]
    pub confirm_ca: bool,
    /// Change these passwords, separated by commas: client, server, sentinel, admin, or all
    #[arg(long, value_name = "WHICH", value_parser = passwords)]
    pub rotate: Option<BTreeSet<Password>>,
    /// End the old password of the clients, of the HTTP ports, or of both: client, admin
    #[arg(long, value_name = "WHICH", value_parser = shared_passwords, num_args = 0..=1)]
    #[arg(default_missing_value = "client,admin")]
    pub finish: Option<BTreeSet<Password>>,
    /// Without `deploy`: begin the next round, with the receipt that each host has printed
    #[arg(long, value_name = "RECEIPT", num_args = 1.., value_delimiter = ',')]
    pub advance: Vec<String>,
    /// Continue without the receipt of this host, because it is off
    #[arg(long, value_name = "HOST", requires = "advance")]
    pub skip: Vec<String>,
}

fn passwords(text: &str) -> Result<BTreeSet<Password>, &'static str> {
    let mut named = BTreeSet::new();
    for name in text.split(',').map(str::trim) {
        let is_named = |it: &Password| [it.as_str(), "all"].contains(&name);
        if !Password::ALL.iter().any(is_named) {
            return Err("expected client, server, sentinel, admin or all, separated by commas");
        }
        named.extend(Password::ALL.into_iter().filter(is_named));
    }
    Ok(named)
}

fn shared_passwords(text: &str) -> Result<BTreeSet<Password>, &'static str> {
    let mut named = passwords(text).unwrap_or_default();
    named.retain(|it| it.is_shared());
    match named.is_empty() {
        true => Err("expected client or admin: the other old passwords end without --finish"),
        false => Ok(named),
    }
}

/// The arguments of `join`.
#[derive(Args, Debug)]
pub(crate) struct Join {
    /// The bundle that `init` has written for this host; - is standard input
    pub bundle: PathBuf,
    /// The cluster does not exist yet. Never use it for a host of one that has run
    #[arg(long)]
    pub new: bool,
    /// Take the bundle although this host has a change that its folder lacks, and undo that
    #[arg(long)]
    pub revert: bool,
    /// Check and print what would change, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Like --dry-run, but only for the files, on a host that lacks the packages of this version
    #[arg(long, hide = true)]
    pub inspect: bool,
}

/// The arguments of `restart`.
#[derive(Args, Debug)]
pub(crate) struct Restart {
    /// Consider only these units
    #[arg(value_name = "UNIT")]
    pub units: Vec<String>,
    /// Leave the kinds that follow this one in the order
    #[arg(long, value_name = "KIND", hide_possible_values = false)]
    pub up_to: Option<Kind>,
    /// Wait this long for each process: until it can be spared, and until it is back
    #[arg(long, value_name = "DURATION", value_parser = values::seconds, default_value = "30m")]
    pub wait: u64,
    /// Ask neither the cluster nor the lock, as for a repair without a quorum. Writes can fail
    #[arg(long)]
    pub force: bool,
    /// Print the outdated processes, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Treat the end of standard input like Ctrl-C
    #[arg(long, hide = true)]
    pub attached: bool,
}

/// The arguments of `deploy`.
#[derive(Args, Debug)]
pub(crate) struct Deploy {
    /// The folder of `init`
    pub folder: PathBuf,
    /// Install the .deb or .rpm files of this folder on each host that lacks them
    #[arg(long, value_name = "DIR")]
    pub packages: Option<PathBuf>,
    /// Check and print the plan, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before the first change. Without a terminal, it never asks
    #[arg(long, short)]
    pub yes: bool,
    /// Leave this host as it is, because it is down
    #[arg(long, value_name = "HOST")]
    pub skip: Vec<String>,
    /// Wait this long for each step, such as a migration, a sync, or a host that is down
    #[arg(long, value_name = "DURATION", value_parser = values::seconds, default_value = "30m")]
    pub wait: u64,
    /// As for `apply`: remove the servers and the groups that the description lacks
    #[arg(long)]
    pub prune: bool,
    /// As for `apply`. It forces no restart
    #[arg(long)]
    pub force: bool,
    /// Log in as this user, instead of the one that ssh chooses
    #[arg(long, value_name = "USER")]
    pub ssh_user: Option<String>,
    /// Use this file instead of ~/.ssh/config
    #[arg(long, value_name = "FILE")]
    pub ssh_config: Option<PathBuf>,
}
