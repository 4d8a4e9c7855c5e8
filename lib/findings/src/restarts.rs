//! A restarted master beside a standby: one that waits for an operator, and one that has opened in
//! doubt. The advice follows the sentinels' [`Verdict`].

use super::observed::Observed;
use super::sentinels::Quorum;
use super::sites::is_standby;
use super::{Code, LOSS_SHOWN_FOR, Symptom, masters};
use codis_core::api::Blocked;
use codis_core::api::Severity::Warning;
use codis_core::copies::{Verdict, Waiting};
use codis_core::escape::shell_word;
use codis_core::model::Group;
use codis_core::sites::MAY_BE_AHEAD;

/// Adds the advice for a parked master that waits because of a standby replica.
pub(super) fn advise(seen: &Observed<'_>, (gid, master): (u32, &str), symptom: Symptom) -> Symptom {
    let mut groups = seen.stats.group.models.iter();
    let group = groups.find(|it| it.id == gid && !Quorum::of(seen).is_lost());
    let Some(group) = group else {
        return symptom;
    };
    let Some(waiting) = Waiting::of(seen.stats, seen.facts.product, group) else {
        return symptom;
    };
    let (standby, successor) = (
        waiting.standby.addr.to_string(),
        waiting.successor.as_deref(),
    );
    let symptom = symptom.detail(waiting.describe());
    if waiting.prefers_standby(seen.stats, master) {
        return prefers_standby(seen, (gid, master), (&standby, successor), symptom);
    }
    let symptom = symptom
        .advice(format!(
            "Nothing proves that the standby replica {standby} is newer. Keep the data of the \
             active site, or compare the copies and promote that replica. codis-admin zone \
             continue does either for all such groups."
        ))
        .admin(match successor {
            Some(replica) => masters::promotion(gid, replica) + " --force",
            None => format!("group replicate {} --force", shell_word(master)),
        });
    match seen.stats.server_poll(&standby).up() {
        Some(_) => symptom.last_resort(masters::promotion(gid, &standby) + " --force"),
        None => symptom,
    }
}

/// Adds the advice that keeps the writes of `standby`.
fn prefers_standby(
    seen: &Observed<'_>,
    (gid, master): (u32, &str),
    (standby, successor): (&str, Option<&str>),
    symptom: Symptom,
) -> Symptom {
    let is_silent = seen.stats.server_poll(standby).up().is_none();
    let symptom = symptom.last_resort(match successor.or_else(|| runner_up(seen, gid)) {
        Some(replica) => masters::promotion(gid, replica) + " --force",
        None if is_silent && !seen.has_keys(master) => {
            format!("group remove-server {gid} {} --force", shell_word(standby))
        }
        None => format!("group replicate {} --force", shell_word(master)),
    });
    if is_silent {
        return symptom
            .advice(format!(
                "If no replica takes over within seconds, the master waits for the replica \
                 {standby}. Start that one, or repair its link. Or give up the later writes that \
                 it may have."
            ))
            .redis_cli(standby, "PING");
    }
    symptom
        .advice(format!(
            "If no replica takes over within seconds, the replica {standby} may have \
             writes that it lacks. Compare their data. Then promote that one, or give those writes \
             up."
        ))
        .admin(masters::promotion(gid, standby) + " --force")
}

fn refusal<'a>(seen: &'a Observed<'_>, gid: u32) -> Option<&'a Blocked> {
    let mut reasons = seen.blocked(gid).iter();
    reasons.find(|it| it.text.contains(MAY_BE_AHEAD))
}

/// Returns an active replica that has more than the parked master of its group.
fn runner_up<'a>(seen: &'a Observed<'_>, gid: u32) -> Option<&'a str> {
    let group = seen.stats.group.models.iter().find(|it| it.id == gid)?;
    let (master, replicas) = group.servers.split_first()?;
    let mut addrs = replicas.iter().map(|it| it.addr.as_str());
    let with_keys = addrs.find(|it| !is_standby(seen, it) && seen.has_keys(it));
    let refused = refusal(seen, gid).map(|it| it.server.as_str());
    refused.or(with_keys.filter(|_| !seen.has_keys(&master.addr)))
}

/// Reports each standby replica that has to copy a master with which it could not be compared.
pub(super) fn opened_in_doubt(seen: &Observed<'_>, group: &Group) -> Vec<Symptom> {
    let gid = group.id;
    let monitors = seen.monitors(gid).into_iter().filter_map(|it| it.1);
    let doubts = monitors.filter_map(|monitor| Verdict::of(monitor)?.opened_in_doubt);
    let recent = doubts.min_by_key(|(millis, _)| *millis);
    let recent = recent.filter(|(millis, _)| millis / 1000 < LOSS_SHOWN_FOR.as_secs());
    let (millis, replicas) = recent.unwrap_or_default();
    let symptom = |standby: String| {
        Symptom::new(Warning, Code::WritesInDoubt, &standby)
            .group(gid)
            .summary(format!(
                "The master of group {gid} has opened without knowing whether the standby replica \
                 {standby} is newer."
            ))
            .effect(
                "That replica copies the master. Any later writes are then only in its old files.",
            )
            .advice(
                "Check the last keys before the crash. The old files are below set-aside in the \
                 data directory of that replica, and its log names their folder. Copy them soon, \
                 because it keeps only two such folders.",
            )
            .redis_cli(&standby, "CONFIG GET dir")
            .began(seen.facts.now.saturating_sub_unsigned(millis / 1000))
    };
    Vec::from_iter(replicas.iter().map(ToString::to_string).map(symptom))
}
