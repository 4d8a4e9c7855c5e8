//! Drained hosts, and servers with a missing or harmful setting.

use super::observed::{Observed, host};
use super::{Code, Symptom};
use codis_core::api::Finding;
use codis_core::api::Severity::{Info, Warning};
use codis_core::escape::shell_word;
use codis_core::server_settings::{CLIENTS_LIMIT, NORMAL_LIMIT};

/// What a stop and a start of a host cause.
const EXPECTED: [Code; 8] = [
    Code::HostDown,
    Code::ReplicaDown,
    Code::ReplicaSyncing,
    Code::ReplicaBehind,
    Code::ProxyDown,
    Code::SentinelDown,
    Code::CoordinatorMemberDown,
    Code::SpareUnfit,
];

/// A server that does not have a value of the product.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingDiffers {
    /// The server's group.
    pub group: u32,
    /// The server.
    pub server: String,
    /// The setting.
    pub name: String,
    /// The value of the product.
    pub wanted: String,
    /// The value of the server; `None` if its version lacks the setting.
    pub actual: Option<String>,
    /// Why the dashboard could not set it; empty if it has not tried.
    pub obstacle: String,
}

impl SettingDiffers {
    /// The obstacle if the product has no value, and `wanted` is that of another server.
    pub const LEFT_OVER: &str =
        "the server keeps this value from an earlier group or record until it restarts";
}

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    for (name, drain) in &seen.stats.drained {
        let by = &drain.by;
        let mut masters = seen
            .stats
            .group
            .models
            .iter()
            .flat_map(|it| it.servers.first());
        let effect = if masters.any(|it| host(&it.addr) == name) {
            "Do not stop it yet: it has a master."
        } else if !seen.stats.unsaved_beside(name).is_empty() {
            "Do not stop it yet: another server has not saved its copy."
        } else {
            "It may be stopped. Its groups then have one copy fewer."
        };
        out.push(
            Symptom::new(Info, Code::HostDrained, name)
                .summary(format!("Host {name} is drained by {by}."))
                .effect(effect)
                .advice("Resume it when the maintenance is over.")
                .admin(format!("host resume {}", shell_word(name)))
                .detail(&drain.note)
                .began(drain.at),
        );
    }
    let differences = seen.facts.settings.iter();
    out.extend(differences.map(|it| differs(seen, it)));
    for group in &seen.stats.group.models {
        for server in &group.servers {
            reply_limits(seen, group.id, &server.addr, out);
        }
    }
}

/// The symptoms of all servers share one id for each setting, because one command usually corrects
/// them all.
fn reply_limits(seen: &Observed<'_>, gid: u32, addr: &str, out: &mut Vec<Symptom>) {
    let symptom = |object: &str, name: &str, unlimited: &str| {
        let own = seen.stats.server_settings.groups.get(&gid);
        let scope = match own.is_some_and(|values| values.contains_key(name)) {
            true => format!(" --group {gid}"),
            false => String::new(),
        };
        Symptom::new(Warning, Code::ReplyLimit, object)
            .group(gid)
            .effect("A large reply closes a shared connection, so writes of other clients fail.")
            .advice("Remove the limit. The proxies limit the unread replies of their clients.")
            .admin(format!("server set{scope} {unlimited}"))
    };
    if let Some(limit) = seen.facts.reply_limits.get(addr) {
        let unlimited = "client-output-buffer-limit 'normal 0 0 0'";
        out.push(symptom("", NORMAL_LIMIT, unlimited).summary(format!(
            "Server {addr} has client-output-buffer-limit normal {limit}."
        )));
    }
    if let Some(limit) = seen.facts.clients_limits.get(addr) {
        let symptom = symptom(CLIENTS_LIMIT, CLIENTS_LIMIT, "maxmemory-clients 0");
        out.push(symptom.summary(format!("Server {addr} has maxmemory-clients {limit}.")));
    }
}

fn differs(seen: &Observed<'_>, difference: &SettingDiffers) -> Symptom {
    let (server, name, wanted) = (&difference.server, &difference.name, &difference.wanted);
    let gid = difference.group;
    let Some(actual) = &difference.actual else {
        return Symptom::new(Info, Code::SettingSkipped, server)
            .group(gid)
            .summary(format!("The version of {server} lacks the setting {name}."))
            .effect("It runs without that setting.")
            .advice("Upgrade the server.");
    };
    let own = seen.stats.server_settings.groups.get(&gid);
    let scope = match own.is_some_and(|it| it.contains_key(name))
        || difference.obstacle == SettingDiffers::LEFT_OVER
    {
        true => format!(" --group {gid}"),
        false => String::new(),
    };
    Symptom::new(Warning, Code::SettingDiffers, server)
        .group(gid)
        .summary(format!(
            "Server {server} has {name} {actual}, and the product {wanted}."
        ))
        .effect("A failover or a restart may change the value in force.")
        .advice("Set the value that you want for the product.")
        .admin(format!(
            "server set{scope} {} {}",
            shell_word(name),
            shell_word(wanted)
        ))
        .detail(&difference.obstacle)
}

/// Moves the warnings about the absence of a drained host into its notice.
pub(super) fn excuse_drained(findings: &mut Vec<Finding>) {
    let is_drain = |it: &Finding| it.code == Code::HostDrained.as_str();
    let drains: Vec<Finding> = findings.extract_if(.., |it| is_drain(it)).collect();
    for mut drain in drains {
        let is_expected = |it: &mut Finding| {
            it.severity <= Warning
                && EXPECTED.iter().any(|code| it.code == code.as_str())
                && [it.object.as_str(), host(&it.object)].contains(&drain.object.as_str())
        };
        let expected: Vec<Finding> = findings.extract_if(.., is_expected).collect();
        for mut finding in expected {
            let consequences = std::mem::take(&mut finding.includes);
            drain.groups.extend(&finding.groups);
            drain
                .includes
                .extend([finding].into_iter().chain(consequences));
        }
        drain.groups.sort_unstable();
        drain.groups.dedup();
        findings.push(drain);
    }
}
