//! Spare servers, and the replacement of lost replicas.

use super::observed::{Observed, host};
use super::{Code, Symptom};
use codis_core::api::Severity::{Info, Warning};
use codis_core::api::{ReplacementStatus, SpareState, SpareStatus};
use codis_core::escape::shell_word;

const UNREPLACED: &str = "The group has one copy fewer until then.";
const ADD_SPARE: &str = "spare add HOST:PORT";

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let (stats, placement) = (seen.stats, &seen.stats.placement);
    out.extend(stats.replacements.iter().map(replacement));
    let troubled = troubled_groups(seen, out);
    let of_spare = |it: &SpareStatus| spare(seen, it, troubled.contains(&it.group));
    out.extend(stats.spares.iter().filter_map(of_spare));
    out.extend(one_dashboard(seen.facts.dashboards).filter(|_| !placement.spares.is_empty()));
    let is_returning = stats
        .spares
        .iter()
        .any(|it| it.state == SpareState::Withdrawn);
    if placement.uses_spares() && placement.spares.is_empty() && !is_returning {
        out.push(
            Symptom::new(Warning, Code::NoSpare, "")
                .summary("The last spare server is in use.")
                .effect("The next server that is lost is not replaced.")
                .advice("Start an empty server, and add it as a spare.")
                .admin(ADD_SPARE),
        );
    }
}

fn one_dashboard(dashboards: &[String]) -> Option<Symptom> {
    let place = host(dashboards.first()?);
    dashboards.iter().all(|it| host(it) == place).then(|| {
        Symptom::new(Info, Code::OneDashboard, "")
            .summary(format!("Only {place} runs a dashboard."))
            .effect("If that host is lost, failovers work, but no spare replaces a server.")
            .advice(
                "Run a second dashboard on another host, with etcd or ZooKeeper as the \
                 coordinator.",
            )
    })
}

/// Returns the groups that are down, or have a loss that no operator has acknowledged.
fn troubled_groups(seen: &Observed<'_>, symptoms: &[Symptom]) -> Vec<u32> {
    let is_seen = |id: &String| {
        seen.facts
            .acknowledged
            .is_some_and(|it| it.contains_key(id))
    };
    let is_trouble = |it: &&Symptom| {
        [Code::GroupLost, Code::MasterDown].contains(&it.code)
            || (it.code == Code::DataLost && !is_seen(&it.finding.id))
    };
    let troubles = symptoms.iter().filter(is_trouble);
    troubles.flat_map(|it| it.finding.groups.clone()).collect()
}

fn replacement(status: &ReplacementStatus) -> Symptom {
    let (gid, lost, spare) = (status.group, &status.lost, &status.spare);
    if !status.obstacle.is_empty() {
        return Symptom::new(Warning, Code::ReplacementBlocked, lost)
            .group(gid)
            .summary(format!("Replica {lost} of group {gid} cannot be replaced."))
            .effect("The group has one copy fewer.")
            .advice("Remove the cause that the detail names, or start that replica.")
            .admin("spare list")
            .detail(&status.obstacle)
            .needs_new_poll();
    }
    let symptom = Symptom::new(Info, Code::Replacing, lost).group(gid);
    let symptom = match status.starts_in {
        _ if !spare.is_empty() => symptom
            .summary(format!("Spare {spare} is replacing {lost} in group {gid}."))
            .advice("Wait until it is in sync."),
        0 => symptom
            .summary(format!(
                "A spare replaces {lost} in group {gid} when earlier replacements have ended."
            ))
            .advice("Start that replica to keep it."),
        seconds => symptom
            .summary(format!(
                "A spare replaces {lost} in group {gid} in {seconds} s."
            ))
            .advice("Start that replica to keep it."),
    };
    symptom.effect(UNREPLACED)
}

fn spare(seen: &Observed<'_>, status: &SpareStatus, is_troubled: bool) -> Option<Symptom> {
    let (addr, gid) = (&status.addr, status.group);
    let forget = format!("spare remove {}", shell_word(addr));
    let retired = seen.stats.placement.retired.get(addr);
    let replaced = |summary: String| {
        let symptom = Symptom::new(Info, Code::ServerReplaced, addr)
            .summary(summary)
            .effect("It serves nothing, and keeps its files.");
        symptom.began(retired.map_or(seen.facts.now, |it| it.at))
    };
    Some(match status.state {
        SpareState::Unfit => Symptom::new(Warning, Code::SpareUnfit, addr)
            .summary(format!("Spare {addr} could not replace a server."))
            .effect("The product has one spare fewer.")
            .advice("Remove the cause that the detail names, or remove the spare.")
            .last_resort(forget)
            .detail(&status.detail)
            .caused_by(Code::HostDown, host(addr))
            .needs_new_poll(),
        SpareState::Replaced | SpareState::Returned if is_troubled => replaced(format!(
            "Server {addr} was replaced, and has an older copy of group {gid}."
        ))
        .advice("Keep it while that group is down or lacks data. Its copy may be the last."),
        SpareState::Replaced => replaced(format!("Server {addr} of group {gid} was replaced."))
            .advice("If it will not return, forget it.")
            .admin(forget),
        SpareState::Returned => replaced(format!(
            "Server {addr} was replaced in group {gid}, and has returned."
        ))
        .advice("If you do not need its data, make it a spare. That deletes its keys.")
        .last_resort(format!("spare add {} --force", shell_word(addr))),
        SpareState::Ready | SpareState::Joining | SpareState::Withdrawn | SpareState::Unknown => {
            return None;
        }
    })
}
