//! Processes at the wrong address, and servers that are not protected from them.

use super::observed::{Info, Observed};
use super::{Code, Symptom};
use codis_core::api::Severity::{Info as Notice, Warning};
use codis_core::escape::shell_word;
use codis_core::identity::{MISMATCH, REPLICATION_RIGHTS};
use codis_core::model::Group;

/// A group whose replicas cannot use its user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unbound {
    /// The group.
    pub group: u32,
    /// A server that lacks the user.
    pub server: String,
    /// The name of the user.
    pub user: String,
}

pub(super) fn check(seen: &Observed<'_>, group: &Group, out: &mut Vec<Symptom>) {
    let gid = group.id;
    for addr in group.servers.iter().map(|it| it.addr.as_str()) {
        let poll = seen.stats.server_poll(addr);
        if let Some(down) = poll.down().filter(|it| it.error.contains(MISMATCH)) {
            out.push(
                Symptom::new(Warning, Code::WrongServer, addr)
                    .group(gid)
                    .summary(format!(
                        "Another process has the address {addr} of group {gid}."
                    ))
                    .effect("It gets no requests, and the server on record counts as down.")
                    .advice(
                        "Return the address to its server. Or accept this process in its place, \
                         which can replace the data of either.",
                    )
                    .detail(down.error)
                    .began(down.since)
                    .last_resort(format!(
                        "group add-server {gid} {} --force",
                        shell_word(addr)
                    )),
            );
        }
        out.extend(poll.up().and_then(|info| hidden(seen, gid, addr, info)));
    }
    for it in seen.facts.unbound.iter().filter(|it| it.group == gid) {
        let (server, rights) = (&it.server, REPLICATION_RIGHTS.join(" "));
        out.push(
            Symptom::of_group(Notice, Code::GroupUnbound, gid)
                .summary(format!("Server {server} lacks the user of group {gid}."))
                .effect("A replica would copy any server that inherits its master's address.")
                .advice("Add the detail to the users of all its servers, then run the command.")
                .redis_cli(server, &format!("CONFIG SET masteruser {}", it.user))
                .detail(format!("user {} on >MASTERAUTH {rights}", it.user)),
        );
    }
}

/// Reports a linked replica for which all sentinels have only an address that never answered.
fn hidden(seen: &Observed<'_>, gid: u32, addr: &str, info: Info<'_>) -> Option<Symptom> {
    let name = codis_core::paths::monitor_name(seen.facts.product, gid);
    let sentinels = seen.stats.sentinels.model.servers.iter();
    let monitors =
        sentinels.filter_map(|it| seen.stats.sentinel_poll(it).up()?.sentinel.get(&name));
    let listed: Vec<Info<'_>> = monitors.flat_map(|it| &it.slaves).map(Info).collect();
    let master = seen
        .stats
        .group
        .models
        .iter()
        .find(|it| it.id == gid)?
        .servers
        .first()?;
    let master = seen.stats.server_poll(&master.addr).up()?;
    let is_listed = |it: &Info<'_>| {
        let entry = format!("ip={},port={},", it.text("ip"), it.text("port"));
        let mut fields = master
            .0
            .iter()
            .filter(|(name, _)| name.starts_with("slave"));
        fields.any(|(_, value)| value.starts_with(&entry))
    };
    let is_known = listed
        .iter()
        .any(|it| it.text("runid") == info.text("run_id"));
    if is_known || info.text("master_link_status") != "up" {
        return None;
    }
    let is_silent =
        |it: &Info<'_>| it.text("runid").is_empty() && it.text("flags").contains("s_down");
    let translated = listed
        .iter()
        .find(|it| is_silent(it) && is_listed(it))?
        .text("name");
    let symptom = Symptom::new(Warning, Code::ReplicaHidden, addr)
        .group(gid)
        .summary(format!(
            "The master lists replica {addr} as {translated}, which no sentinel reaches."
        ))
        .effect("It could not replace the master now.")
        .advice("Behind NAT, set replica-announce-ip and replica-announce-port to its address.");
    Some(symptom.needs_new_poll())
}
