//! `SENTINEL`: dispatches the subcommands.

use codis_core::command::sentinel_subcommand;
use codis_core::resp::Value;

use super::super::render::bulk;
use super::{
    Context, Outcome, candidates, config, debug, history, lease, masters, monitor, queries, set,
    text,
};
use crate::port::Request;
use crate::simulate::{Reply, Simulated, Unknown};

pub(super) fn run(context: &mut Context<'_>, request: &Request) -> Outcome {
    let args = &request.args;
    let subcommand = args
        .get(1)
        .map(|w| text(w).to_ascii_lowercase())
        .unwrap_or_default();
    let words: Vec<String> = args[2..].iter().map(text).collect();
    let first = words.first().map_or("", String::as_str);
    match sentinel_subcommand(&subcommand) {
        "masters" => masters::masters(context),
        "master" => masters::master(context, first),
        "replicas" | "slaves" => masters::replicas(context, first),
        "sentinels" => masters::sentinels(context, first),
        "get-master-addr-by-name" => masters::address(context, first),
        "lease" => lease::lease(context, request.session, &words),
        "fence" => lease::fence(context, &words),
        "history" => history::history(context, &words),
        "topology" => masters::topology(context, &words),
        "is-master-down-by-addr" => queries::is_master_down(context, &words),
        "promise" => queries::promise(context, first),
        "resign" => queries::resign(context, &words),
        "candidates" => candidates::candidates(context, first),
        "ckquorum" => queries::ckquorum(context, first),
        "info-cache" => queries::info_cache(context, &words),
        "pending-scripts" => queries::pending_scripts(context),
        "myid" => bulk(context.process.myid.clone()).into(),
        "monitor" => monitor::monitor(context, &words),
        "remove" => monitor::remove(context, first),
        "reset" => monitor::reset(context, first),
        "failover" => monitor::failover(context, &words),
        "flushconfig" => monitor::flush(context),
        "set" => set::run(context, &words),
        "config" => config::run(context, &words),
        "debug" => debug::run(context, &words),
        "simulate-failure" => simulate_failure(context, &words),
        _ => Value::array(HELP.lines().map(Value::simple)).into(),
    }
}

fn simulate_failure(context: &mut Context<'_>, words: &[String]) -> Outcome {
    match context.simulated.set(words) {
        Ok(Reply::Done) => Value::ok().into(),
        Ok(Reply::Names) => Value::array(Simulated::NAMES.map(bulk)).into(),
        Err(Unknown) => Outcome::error("ERR Unknown failure simulation specified"),
    }
}

const HELP: &str = "\
SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
CANDIDATES <name>
    List the replicas in promotion order, with the reasons why some cannot be promoted.
CKQUORUM <name>
    Check whether the quorum and the majority for a failover can be reached.
CONFIG GET <pattern>
    Get global settings.
CONFIG SET <option> <value>
    Set a global setting.
DEBUG [<name> <ms> ...]
    Show the timing parameters, or override some until the next restart.
FAILOVER <name> [COORDINATED] [TO <ip> <port> [FORCE]]
    Start a failover even if the master is up, optionally to the given replica.
    With COORDINATED the master hands over by itself, so that no write is lost.
    With FORCE a replica replaces a master that is down even if it is missing data.
FENCE <name> <epoch> <revision>
    For dashboards: end the leases of older slot tables, if the master is still at this epoch.
FLUSHCONFIG
    Write the state to disk.
GET-MASTER-ADDR-BY-NAME <name>
    Return the address of the current master. Also GET-PRIMARY-ADDR-BY-NAME.
HELP
    Print this help.
HISTORY [<name>]
    List the most recent failovers with their timelines.
INFO-CACHE <name> [<name> ...]
    Return the cached INFO of masters and their replicas.
IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <id>
    Check whether this sentinel sees the master as down; with an id, also request its vote.
LEASE <holder> <number> [APPLIED|FENCED <name> <epoch>] ...
    For proxies: request write leases at these epochs (APPLIED), or release lower ones (FENCED).
    TABLE <name> <epoch>/<revision>/<sentinels> is APPLIED with the proxy's slot table revision.
    LATE <name> <epoch>/<index> reports that writes wait for a member of the in-sync set.
MASTER <name>
    Show the state of a master. Also PRIMARY.
MASTERS
    Show the state of all masters. Also PRIMARIES.
MONITOR <name> <ip> <port> <quorum>
    Start monitoring a master.
MYID
    Return the id of this sentinel.
PENDING-SCRIPTS
    List the running and queued scripts.
PROMISE <name>
    For senders of role changes: return the higher of the config epoch and the last binding vote.
REMOVE <name>
    Stop monitoring a master.
REPLICAS <name>
    Show the state of a master's replicas.
RESET <pattern>
    Forget replicas and sentinels of the masters with matching names.
RESIGN <name> <epoch>
    For sentinels: report that the leader of this epoch has stopped without a result.
SENTINELS <name>
    Show the state of a master's other sentinels.
SET <name> <option> <value> [<option> <value> ...]
    Change settings of a master. Option epoch-floor raises its minimum epoch.
SIMULATE-FAILURE <CRASH-AFTER-ELECTION|CRASH-AFTER-PROMOTION|HELP> [...]
    Exit the process at that point of a failover.
TOPOLOGY [<pattern>]
    Return one JSON topology record for each master with a matching name.";
