//! Every command and subcommand, with too few and too many arguments.

use super::script::Step;

/// The sentinel commands, and data server commands that a sentinel lacks.
const COMMANDS: &str = "
    acl auth client command hello info ping psubscribe publish punsubscribe role sentinel
    subscribe unsubscribe
    config quit reset echo select multi exec monitor pubsub time debug slowlog get set del
    ssubscribe spublish script eval object memory latency module replicaof failover watch wait";

const CONTAINERS: &[(&str, &str)] = &[
    (
        "acl",
        "cat deluser dryrun genpass getuser help list load log save users whoami foo",
    ),
    (
        "client",
        "caching getname getredir help id info kill list no-evict pause reply setname tracking
         trackinginfo unblock unpause foo no-touch",
    ),
    (
        "command",
        "count docs getkeys getkeysandflags help info list foo",
    ),
    (
        "sentinel",
        "ckquorum debug failover flushconfig get-master-addr-by-name help info-cache
         is-master-down-by-addr master masters monitor myid pending-scripts remove replicas reset
         sentinels set simulate-failure slaves foo",
    ),
];

/// Returns a request of `name` with `count` arguments.
fn step(name: &str, count: usize) -> Step {
    let line = [name, &" x".repeat(count)].concat();
    Step::Say(Box::leak(line.into_boxed_str()), 1)
}

/// Returns the steps of the arity comparison.
pub(super) fn all() -> Vec<Step> {
    let mut steps = Vec::new();
    for name in COMMANDS.split_ascii_whitespace() {
        // Each argument gets its own reply, and an active subscription restricts later commands.
        if matches!(
            name,
            "psubscribe" | "subscribe" | "punsubscribe" | "unsubscribe"
        ) {
            steps.push(step(name, 0));
            continue;
        }
        // Without arguments, these return large replies that are compared elsewhere.
        let least = usize::from(matches!(name, "info" | "command" | "hello"));
        steps.extend((least..8).map(|count| step(name, count)));
    }
    for (container, names) in CONTAINERS {
        for name in names.split_ascii_whitespace() {
            let full = format!("{container} {name}");
            // Without arguments these succeed, with replies that are random or compared elsewhere.
            let replies = matches!(
                full.as_str(),
                "acl genpass"
                    | "acl cat"
                    | "acl log"
                    | "command docs"
                    | "command info"
                    | "command list"
            );
            let pauses = full == "client pause";
            // Ours treats further arguments as the options of Valkey 9.
            let most = if full == "sentinel failover" { 2 } else { 8 };
            let least = usize::from(replies || pauses);
            steps.extend((least..most).map(|count| step(&full, count)));
        }
    }
    steps
}
