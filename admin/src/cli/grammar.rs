//! The flags in the style of Codis 3.2, with their help texts.

use clap::{Arg, ArgAction, Args as _, Command, value_parser};
use codis_runtime::tls;

use crate::command::tls_flag;

/// Options that take a value: name, short form, value name, help.
const VALUES: &[(&str, Option<char>, &str, &str)] = &[
    (
        "dashboard",
        None,
        "ADDR",
        "admin addresses of dashboards, separated by commas; the first one that answers is used \
         (default: CODIS_DASHBOARD in the environment)",
    ),
    ("proxy", None, "ADDR", "admin address of the proxy"),
    (
        "auth",
        Some('a'),
        "AUTH",
        "product_auth of the Redis servers and the proxy; visible in `ps`: prefer \
         CODIS_PRODUCT_AUTH in the environment, or CODIS_PRODUCT_AUTH_FILE with the path of a file",
    ),
    (
        "admin-auth",
        None,
        "AUTH",
        "password of dashboards and proxies (their admin_auth); visible in `ps`: prefer \
         CODIS_ADMIN_AUTH in the environment, or CODIS_ADMIN_AUTH_FILE with the path of a file",
    ),
    (
        "addr",
        Some('x'),
        "ADDR",
        "address of a server, proxy (admin address) or sentinel",
    ),
    ("token", Some('t'), "TOKEN", "a proxy's token"),
    ("product", None, "NAME", "name of the cluster"),
    (
        "from",
        None,
        "SOURCE",
        "with --import and --verify: servers (HOST:PORT, redis://USER:PASSWORD@HOST:PORT, or \
         rediss:// for TLS), a node of a Redis Cluster, or RDB and append-only files, separated by \
         commas",
    ),
    (
        "from-auth",
        None,
        "AUTH",
        "PASSWORD or USER:PASSWORD of the servers in --from; visible in `ps`: prefer \
         CODIS_FROM_AUTH in the environment, or CODIS_FROM_AUTH_FILE with the path of a file",
    ),
    ("datacenter", None, "NAME", "data center of the server"),
    (
        "log-level",
        None,
        "LEVEL",
        "error, warn, info, debug or none",
    ),
    (
        "write-ack",
        None,
        "MODE",
        "acknowledge a write when the in-sync set has it (sync), or when this number of replicas \
         has it (0, 1, ...); stored with the cluster. `file`: use proxy_write_ack from \
         dashboard.toml again",
    ),
    (
        "fillslots",
        None,
        "FILE",
        "set the proxy's slots from a JSON array",
    ),
    (
        "config-convert",
        None,
        "FILE",
        "convert a dump of Codis 1 or 2 to the format of Codis 3 and print it (`-`: standard \
         input)",
    ),
    (
        "config-restore",
        None,
        "FILE",
        "write a dump into a cluster that has no groups and no proxies (`-`: standard input)",
    ),
];

/// Options that take a number.
const NUMBERS: &[(&str, Option<char>, &str, &str)] = &[
    ("gid", Some('g'), "ID", "a group, 1..=9999"),
    ("pid", None, "ID", "a proxy's id in the list of proxies"),
    ("beg", None, "SLOT", "the first slot, 0..=1023"),
    ("end", None, "SLOT", "the last slot, 0..=1023"),
    ("sid", None, "SLOT", "a slot, 0..=1023"),
    (
        "gid-from",
        None,
        "ID",
        "source group of the slots; 0 for offline slots",
    ),
    ("gid-to", None, "ID", "target group of the slots"),
    ("num-slots", None, "N", "number of slots"),
];

/// Options that take a number that may be negative; the dashboard validates it.
const INTEGERS: &[(&str, Option<char>, &str, &str)] = &[
    (
        "interval",
        None,
        "US",
        "with --slot-action: microseconds between two migrate commands, 0..=1000000",
    ),
    (
        "disabled",
        None,
        "0|1",
        "with --slot-action: 1 pauses pending and running migrations, 0 resumes them",
    ),
];

/// Options without a value.
const SWITCHES: &[(&str, &str)] = &[
    ("start", "bring the proxy online"),
    ("shutdown", "stop the proxy or dashboard"),
    ("reset-stats", "reset the proxy's counters"),
    ("forcegc", "no effect; accepted for compatibility"),
    ("locked", "with --fillslots: lock the slots"),
    ("list-group", "all groups, as JSON"),
    ("list-proxy", "all proxies, as JSON"),
    ("reload", "reload the records from the coordinator"),
    (
        "slots-assign",
        "assign slots to a group without migrating their keys",
    ),
    (
        "slots-status",
        "all slots as the proxies should have them, as JSON",
    ),
    ("offline", "with --slots-assign: take the slots offline"),
    ("confirm", "apply the change (default: only print the plan)"),
    ("create-proxy", "register a proxy"),
    (
        "online-proxy",
        "register a proxy, or bring a registered one online again",
    ),
    (
        "remove-proxy",
        "stop a proxy and remove it from the cluster",
    ),
    ("reinit-proxy", "send all slots to a proxy again"),
    ("proxy-status", "one line for each proxy"),
    ("create-group", "create a group"),
    ("remove-group", "remove an empty group"),
    (
        "resync-group",
        "send the group's slots to all proxies again",
    ),
    ("group-add", "add a server to a group"),
    ("group-del", "remove a server from a group"),
    ("group-status", "one line for each server"),
    (
        "failovers",
        "one line for each of the last failovers; with --gid the timeline of the last one",
    ),
    (
        "replica-groups",
        "allow or forbid proxies to read from a server",
    ),
    ("enable", "with --replica-groups: allow reads"),
    ("disable", "with --replica-groups: forbid reads"),
    ("promote-server", "make a replica the master of its group"),
    (
        "sync-action",
        "make a server a replica of its group's master",
    ),
    (
        "slot-action",
        "queue slots for migration, or change how they migrate",
    ),
    (
        "create",
        "with --sync-action or --slot-action: queue the sync or the migration",
    ),
    (
        "remove",
        "with --sync-action or --slot-action: remove a queued sync or migration",
    ),
    (
        "cancel",
        "with --slot-action: stop a migration, started or not, and roll it back",
    ),
    (
        "cancel-range",
        "with --slot-action: cancel the migrations of a range of slots",
    ),
    (
        "create-some",
        "with --slot-action: migrate --num-slots slots from one group to another",
    ),
    (
        "create-range",
        "with --slot-action: migrate a range of slots to a group",
    ),
    (
        "rebalance",
        "print a plan of migrations that balances the groups; --confirm applies it",
    ),
    (
        "wait",
        "with --slot-action and --rebalance: wait until the slots have migrated",
    ),
    (
        "import",
        "import the data of other servers into the cluster while they keep serving clients",
    ),
    (
        "cut-over",
        "with --import: stop writes at the source as soon as everything is copied",
    ),
    (
        "dry-run",
        "with --import: check the source and the cluster, report, and change nothing",
    ),
    (
        "verify",
        "compare the data of other servers with that of the cluster",
    ),
    ("sentinel-add", "add a sentinel"),
    ("sentinel-del", "remove a sentinel"),
    (
        "sentinel-resync",
        "configure all sentinels to monitor the masters of all groups again",
    ),
    (
        "remove-lock",
        "delete the lock record that a dead dashboard left",
    ),
    (
        "config-dump",
        "all records of a cluster, as JSON that --config-restore accepts",
    ),
    (
        "dashboard-list",
        "all clusters and their dashboards, as JSON",
    ),
    ("all", "every group, or every proxy"),
    ("force", "skip the safety checks"),
];

/// Builds the parser.
pub(crate) fn command() -> Command {
    let value =
        |&(name, short, shown, help): &(&'static str, Option<char>, &'static str, &'static str)| {
            let arg = Arg::new(name).long(name).value_name(shown).help(help);
            short.into_iter().fold(arg, Arg::short)
        };
    let switch = |&(name, help): &(&'static str, &'static str)| {
        Arg::new(name)
            .long(name)
            .help(help)
            .action(ArgAction::SetTrue)
    };
    tls::Flags::augment_args(Command::new("codis-admin"))
        .mut_args(|arg| tls_flag(arg).help_heading("TLS options"))
        .about("The flags of codis-admin; `codis-admin --help` lists its sub-commands")
        .after_help(AFTER_HELP)
        .infer_long_args(true)
        .disable_version_flag(true)
        .args(VALUES.iter().map(value))
        .args(codis_coordinator::Flags::args())
        .args(
            NUMBERS
                .iter()
                .map(|row| value(row).value_parser(value_parser!(u32))),
        )
        .args(INTEGERS.iter().map(|row| {
            value(row)
                .value_parser(value_parser!(i64))
                .allow_negative_numbers(true)
        }))
        .args(SWITCHES.iter().map(switch))
        .arg(
            Arg::new("by")
                .long("by")
                .value_name("WHAT")
                .value_parser(["slots", "memory", "keys"])
                .help("with --rebalance: what to balance the groups by"),
        )
        .arg(
            Arg::new("legacy")
                .short('1')
                .help("with --config-dump: dump the records of Codis 1 and 2, below /zk/codis")
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("verbose")
                .short('v')
                .help("log every HTTP call and every record read or written to stderr")
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("version")
                .long("version")
                .help("print the version")
                .action(ArgAction::SetTrue),
        )
        .arg(
            Arg::new("output")
                .long("output")
                .value_parser(["text", "json"])
                .help("json: one JSON value on stdout for every action, errors as JSON on stderr"),
        )
        .arg(
            Arg::new("part")
                .value_name("PART")
                .help(PART_HELP)
                .value_parser(PARTS.to_vec()),
        )
        .mut_args(abbreviated)
}

/// Keeps the abbreviations of Codis 3.2 that newer flags would make ambiguous.
fn abbreviated(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "addr" => arg.alias("ad"),
        "version" => arg.aliases(["v", "ve", "ver"]),
        "interval" => arg.alias("i"),
        "token" => arg.alias("t"),
        "wait" => arg.alias("w"),
        _ => arg,
    }
}

pub(super) const PARTS: [&str; 6] = ["config", "model", "stats", "slots", "group", "proxy"];
const PART_HELP: &str = "print one part of the overview; group and proxy only with --dashboard";
const AFTER_HELP: &str = "Examples:
  codis-admin --dashboard=127.0.10.25:18080 --group-status
  codis-admin --dashboard=127.0.10.25:18080 --slots-assign --beg=0 --end=511 --gid=1 --confirm
  codis-admin --dashboard=127.0.10.25:18080 --promote-server --gid=1 --addr=127.0.10.21:6380
  codis-admin --proxy=127.0.10.23:11080 stats
  codis-admin --dashboard=127.0.10.25:18080,127.0.10.26:18080 --rebalance --confirm --wait
  codis-admin --etcd=127.0.10.27:2379 --config-dump --product=demo

Exit codes: 0 done, 1 refused or failed.";
