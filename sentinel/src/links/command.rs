//! Encodes the machine's commands, and decodes their replies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::resp::{Value, encode_command};
use codis_core::topology::PROMOTED_CHANNEL;
use codis_sentinel_proto::effect::WRITE_PROBE_KEY;
use codis_sentinel_proto::hello::CHANNEL;
use codis_sentinel_proto::ids::{CommandId, SentinelId};
use codis_sentinel_proto::info::Info;
use codis_sentinel_proto::{
    CannotTell, Command, Configuration, Opinion, OrderProbe, OrderRefusal, PingReply, Reply,
    WriteProbe, WriteRefusal,
};

use crate::conf::hosts;

/// The words of one command.
pub(crate) type Words = Vec<Vec<u8>>;

/// An encoded command, ready to send.
#[derive(Debug)]
pub(crate) struct Outgoing {
    /// The machine's id for the command.
    pub id: CommandId,
    /// The RESP encoding.
    pub bytes: Vec<u8>,
    /// How to decode its replies.
    pub expect: Expect,
}

/// The replies that a command produces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expect {
    /// The reply to PING.
    Ping,
    /// The reply to INFO.
    Info,
    /// The reply to PUBLISH.
    Published,
    /// The reply to IS-MASTER-DOWN-BY-ADDR.
    MasterDown,
    /// Six replies: to MULTI, four queued commands, and EXEC.
    Reconfigured,
    /// Five replies: to SLAVEOF, REPLICAOF, and three commands that may fail.
    ReconfiguredSingly,
    /// The reply to [`Command::OrderProbe`].
    OrderProbed,
    /// The reply to `FAILOVER`, `CLIENT PAUSE` or their opposites.
    Ordered,
    /// The reply to SCRIPT KILL.
    ScriptKilled,
    /// The reply to the write probe.
    WriteProbed,
}

impl Expect {
    /// Returns true for the replies to `SLAVEOF`.
    pub(super) const fn changes_role(self) -> bool {
        matches!(self, Self::Reconfigured | Self::ReconfiguredSingly)
    }

    /// Returns the number of replies.
    pub(crate) const fn count(self) -> usize {
        match self {
            Self::Reconfigured => 6,
            Self::ReconfiguredSingly => 5,
            Self::Ping
            | Self::Info
            | Self::Published
            | Self::MasterDown
            | Self::Ordered
            | Self::OrderProbed
            | Self::ScriptKilled
            | Self::WriteProbed => 1,
        }
    }

    /// Decodes the replies. Host names in them are accepted only if `names` is true.
    pub(crate) fn reply(self, values: &[Value], names: bool) -> Reply {
        let first = values.first();
        match self {
            Self::Ping => Reply::Ping(first.map_or(PingReply::Other, ping)),
            Self::Info => {
                let text = first.and_then(Value::as_bytes);
                Reply::Info(text.map(|text| Arc::new(info(text, names))))
            }
            Self::Published => Reply::Published(first.is_some_and(|v| v.as_error().is_none())),
            Self::MasterDown => Reply::MasterDown(first.and_then(opinion)),
            Self::Reconfigured => Reply::Reconfigured(reconfigured(values)),
            Self::ReconfiguredSingly => Reply::Reconfigured(reconfigured_singly(values)),
            Self::OrderProbed => Reply::OrderProbed(first.map_or(OrderProbe::NotNow, order_probe)),
            Self::Ordered => {
                let error = first.and_then(Value::as_error);
                Reply::Reconfigured(error.map_or(Ok(()), |error| Err(error.into_owned())))
            }
            Self::ScriptKilled => Reply::ScriptKilled,
            Self::WriteProbed => {
                let unknown = WriteProbe::CannotTell(CannotTell::Other);
                Reply::WriteProbed(first.map_or(unknown, write_probe))
            }
        }
    }
}

/// Encodes a command, applying the server's renamed commands.
pub(crate) fn encode(
    id: CommandId,
    command: &Command,
    renames: &BTreeMap<String, String>,
) -> Outgoing {
    let word = |name: &str| renamed(renames, name);
    let text = |text: &str| text.as_bytes().to_vec();
    let one = |name, arguments: &[&str]| -> Vec<Words> {
        let arguments = arguments.iter().copied().map(text);
        vec![std::iter::once(word(name)).chain(arguments).collect()]
    };
    let (commands, expect): (Vec<Words>, Expect) = match command {
        Command::Ping => (vec![vec![word("PING")]], Expect::Ping),
        Command::Info => return encode_info(id, renames, &[]),
        Command::Publish(hello) => {
            let words = vec![word("PUBLISH"), text(CHANNEL), text(&hello.to_string())];
            (vec![words], Expect::Published)
        }
        Command::IsMasterDown {
            master,
            epoch,
            candidate,
        } => {
            let words = vec![
                word("SENTINEL"),
                text("is-master-down-by-addr"),
                text(master.host()),
                text(&master.port().to_string()),
                text(&epoch.to_string()),
                text(candidate.as_ref().map_or("*", SentinelId::as_str)),
            ];
            (vec![words], Expect::MasterDown)
        }
        Command::Reconfigure { follow } => {
            (transaction(follow.as_ref(), renames), Expect::Reconfigured)
        }
        Command::HandOver { to, timeout } => {
            let words = std::iter::once(word("FAILOVER")).chain(hand_over(to, *timeout));
            (vec![words.collect()], Expect::Ordered)
        }
        Command::AbortHandOver => (one("FAILOVER", &["ABORT"]), Expect::Ordered),
        Command::PauseWrites { timeout } => {
            let millis = timeout.as_millis().to_string();
            (one("CLIENT", &["PAUSE", &millis, "WRITE"]), Expect::Ordered)
        }
        Command::ResumeWrites => (one("CLIENT", &["UNPAUSE"]), Expect::Ordered),
        Command::ResetStats => (one("CONFIG", &["RESETSTAT"]), Expect::Ordered),
        Command::ReconfigureSingly { follow } => {
            (singly(follow.as_ref(), renames), Expect::ReconfiguredSingly)
        }
        Command::OrderProbe {
            new_name,
            with_port,
        } => {
            let name = word(if *new_name { "REPLICAOF" } else { "SLAVEOF" });
            // A deliberately invalid host and port.
            let arguments = if *with_port { 2 } else { 0 };
            let words = std::iter::once(name).chain(vec![text("?"); arguments]);
            (vec![words.collect()], Expect::OrderProbed)
        }
        Command::ScriptKill => (one("SCRIPT", &["KILL"]), Expect::ScriptKilled),
        Command::WriteProbe => (
            one("SETRANGE", &[WRITE_PROBE_KEY, "0", ""]),
            Expect::WriteProbed,
        ),
    };
    outgoing(id, &commands, expect)
}

/// Encodes an `INFO` for these sections.
pub(super) fn encode_info(
    id: CommandId,
    renames: &BTreeMap<String, String>,
    sections: &[&str],
) -> Outgoing {
    let sections = sections.iter().map(|it| it.as_bytes().to_vec());
    let words = std::iter::once(renamed(renames, "INFO")).chain(sections);
    outgoing(id, &[words.collect()], Expect::Info)
}

/// Encodes a promotion that keeps the server's subscribers, and publishes a marker for them.
/// Proxies subscribe before the promotion, and use the messages that follow the marker.
pub(crate) fn promotion(
    id: CommandId,
    renames: &BTreeMap<String, String>,
    marker: &str,
) -> Outgoing {
    let word = |name: &str| renamed(renames, name);
    let [role, rewrite, kill_normal, _] = reconfiguration(None, renames);
    let marker = vec![word("PUBLISH"), PROMOTED_CHANNEL.into(), marker.into()];
    let (begin, end) = (vec![word("MULTI")], vec![word("EXEC")]);
    outgoing(
        id,
        &[begin, role, marker, rewrite, kill_normal, end],
        Expect::Reconfigured,
    )
}

fn outgoing(id: CommandId, commands: &[Words], expect: Expect) -> Outgoing {
    let mut bytes = Vec::new();
    for words in commands {
        encode_command(&mut bytes, words);
    }
    Outgoing { id, bytes, expect }
}

/// Returns the arguments of `FAILOVER`.
fn hand_over(to: &Addr, timeout: Duration) -> [Vec<u8>; 5] {
    let (port, millis) = (to.port(), timeout.as_millis().max(1));
    let (port, millis) = (port.to_string(), millis.to_string());
    ["TO", to.host(), &port, "TIMEOUT", &millis].map(|text| text.as_bytes().to_vec())
}

/// Returns the commands of a role change, in one transaction.
fn transaction(follow: Option<&Addr>, renames: &BTreeMap<String, String>) -> Vec<Words> {
    let word = |name: &str| vec![renamed(renames, name)];
    let inside = reconfiguration(follow, renames);
    let begin = std::iter::once(word("MULTI")).chain(inside);
    begin.chain([word("EXEC")]).collect()
}

/// Returns the same commands without a transaction, with both `SLAVEOF` and `REPLICAOF`.
fn singly(follow: Option<&Addr>, renames: &BTreeMap<String, String>) -> Vec<Words> {
    let [role, rest @ ..] = reconfiguration(follow, renames);
    let name = renamed(renames, "REPLICAOF");
    let same = std::iter::once(name).chain(role[1..].iter().cloned());
    let same = same.collect();
    [role, same].into_iter().chain(rest).collect()
}

/// Returns `SLAVEOF`, and the commands that persist the new role and disconnect clients.
fn reconfiguration(follow: Option<&Addr>, renames: &BTreeMap<String, String>) -> [Words; 4] {
    let word = |name: &str| renamed(renames, name);
    let text = |text: &str| text.as_bytes().to_vec();
    let (host, port) = follow.map_or_else(
        || (text("NO"), text("ONE")),
        |addr| (text(addr.host()), text(&addr.port().to_string())),
    );
    let kill = |kind| vec![word("CLIENT"), text("KILL"), text("TYPE"), text(kind)];
    [
        vec![word("SLAVEOF"), host, port],
        vec![word("CONFIG"), text("REWRITE")],
        kill("normal"),
        kill("pubsub"),
    ]
}

/// Returns the name under which a server knows a command.
pub(crate) fn renamed(renames: &BTreeMap<String, String>, command: &str) -> Vec<u8> {
    let name = renames.get(command).map_or(command, String::as_str);
    name.as_bytes().to_vec()
}

/// Parses INFO. Replicas that announce a host name are dropped unless names are resolved.
fn info(text: &[u8], names: bool) -> Info {
    // The lossy conversion is slow even for valid text.
    let lossy = |_| Info::parse(&String::from_utf8_lossy(text));
    let mut info = str::from_utf8(text).map_or_else(lossy, Info::parse);
    info.replicas
        .retain(|addr| hosts::is_usable(addr.host(), names));
    info
}

fn ping(value: &Value) -> PingReply {
    if value.as_bytes() == Some(b"PONG") {
        return PingReply::Pong;
    }
    let text = value.as_error().unwrap_or_default();
    if text.starts_with("LOADING") {
        PingReply::Loading
    } else if text.starts_with("MASTERDOWN") {
        PingReply::MasterDown
    } else if text.starts_with("BUSY") {
        PingReply::Busy
    } else if text.starts_with("MISCONF") {
        PingReply::Misconf
    } else if text.starts_with("NOAUTH") {
        PingReply::NoAuth
    } else {
        PingReply::Other
    }
}

fn write_probe(value: &Value) -> WriteProbe {
    let Some(error) = value.as_error() else {
        return WriteProbe::Accepted;
    };
    match error.split(' ').next().unwrap_or_default() {
        "WRONGTYPE" => WriteProbe::Accepted,
        "MISCONF" => WriteProbe::Refused(WriteRefusal::Disk),
        "OOM" => WriteProbe::Refused(WriteRefusal::Memory),
        "NOREPLICAS" => WriteProbe::Refused(WriteRefusal::Replicas),
        "READONLY" => WriteProbe::Refused(WriteRefusal::ReadOnly),
        "LOADING" | "BUSY" | "MASTERDOWN" => WriteProbe::NotNow,
        "NOPERM" => WriteProbe::CannotTell(CannotTell::NoPermission),
        "NOAUTH" | "WRONGPASS" => WriteProbe::CannotTell(CannotTell::NoAuth),
        "MOVED" | "ASK" | "CLUSTERDOWN" | "CROSSSLOT" => {
            WriteProbe::CannotTell(CannotTell::Cluster)
        }
        _ => WriteProbe::CannotTell(CannotTell::Other),
    }
}

/// Infers from the error to an invalid `SLAVEOF` whether a valid one would be accepted.
fn order_probe(value: &Value) -> OrderProbe {
    let error = value.as_error().unwrap_or_default();
    match error.split(' ').next().unwrap_or_default() {
        "NOPERM" => OrderProbe::Refused(OrderRefusal::NoPermission),
        "LOADING" | "BUSY" | "MASTERDOWN" | "NOAUTH" => OrderProbe::NotNow,
        _ if error.contains("unknown command") => OrderProbe::Refused(OrderRefusal::Unknown),
        _ if error.contains("cluster mode") => OrderProbe::Refused(OrderRefusal::Cluster),
        _ => OrderProbe::Taken,
    }
}

fn opinion(value: &Value) -> Option<Opinion> {
    let [down, leader, epoch, rest @ ..] = value.as_array()? else {
        return None;
    };
    let number = |value: &Value| Some(Epoch(u64::try_from(value.as_int()?).ok()?));
    let configuration = match rest {
        [] => None,
        [epoch] => Some((number(epoch)?, None)),
        [epoch, set] => Some((number(epoch)?, Some(set.as_str()?.parse().ok()?))),
        _ => return None,
    };
    let leader = leader.as_str()?;
    Some(Opinion {
        down: down.as_int()? == 1,
        leader: (leader != "*").then(|| SentinelId::new(leader)),
        leader_epoch: number(epoch)?,
        configuration: configuration.map(|(epoch, set)| Configuration { epoch, set }),
    })
}

/// Decodes the result of a role change. Of the results of EXEC only that of SLAVEOF counts: a
/// server without a config file fails CONFIG REWRITE, but still changes its role.
fn reconfigured(values: &[Value]) -> Result<(), String> {
    if let Some(error) = values.iter().find_map(Value::as_error) {
        return Err(error.into_owned());
    }
    let results = values.last().and_then(Value::as_array);
    let changed = results
        .and_then(|r| r.first())
        .ok_or("EXEC returned no result")?;
    changed
        .as_error()
        .map_or(Ok(()), |error| Err(error.into_owned()))
}

/// Decodes the result of a role change without a transaction. Either `SLAVEOF` or `REPLICAOF` must
/// succeed.
fn reconfigured_singly(values: &[Value]) -> Result<(), String> {
    let errors = values.iter().take(2).map(Value::as_error);
    let errors: Option<Vec<_>> = errors.collect();
    let first = errors.and_then(|errors| errors.into_iter().next());
    first.map_or(Ok(()), |error| Err(error.into_owned()))
}

#[cfg(test)]
mod tests;
