//! `SENTINEL LEASE` and `SENTINEL FENCE`: which proxies may write to a master.

use codis_core::epoch::Epoch;
use codis_core::in_sync::{HOLDER_SUFFIX, InSyncSet};
use codis_core::lease::{Answer, Claim};
use codis_core::resp::Value;

use super::super::render::bulk;
use super::{Context, Outcome};
use crate::pubsub::SessionId;

const SYNTAX: &str = "ERR syntax error: SENTINEL LEASE <holder> <number> [CHANGES] \
                      [APPLIED|FENCED|WROTE|LOST <name> <epoch>] \
                      [TABLE <name> <epoch>/<revision>/<sentinels>] \
                      [LATE <name> <epoch>/<member>] \
                      [VOUCH <name> <epoch>/<member>/<ticket>] ...";
const FENCE_SYNTAX: &str = "ERR syntax error: SENTINEL FENCE <name> <epoch> <term>.<count>";
/// The maximum length of a name that is kept: that of a holder, or of a repeated claim.
const NAME_BYTES_MAX: usize = 256;

/// The claims that `CHANGES` repeats for a connection.
#[derive(Debug, Default)]
pub(crate) struct Standing(codis_sentinel_proto::Standing);

pub(super) fn lease(context: &mut Context<'_>, session: SessionId, words: &[String]) -> Outcome {
    let [holder, number, rest @ ..] = words else {
        return Outcome::error(SYNTAX);
    };
    let only_changes = rest
        .first()
        .is_some_and(|it| it.eq_ignore_ascii_case("changes"));
    let claims: Option<Vec<_>> = rest[usize::from(only_changes)..]
        .chunks(3)
        .map(claim)
        .collect();
    let is_short = |name: &str| name.len() <= NAME_BYTES_MAX;
    let may_keep = |all: &Vec<(String, _)>| !only_changes || all.iter().all(|it| is_short(&it.0));
    let claims = claims.filter(|all| is_short(holder) && may_keep(all));
    let Some((number, claims)) = number.parse().ok().zip(claims) else {
        return Outcome::error(SYNTAX);
    };
    let request = (holder.as_str(), number);
    let mut once = Standing::default();
    let Standing(standing) = match only_changes {
        true => context.standing.entry(session).or_default(),
        false => &mut once,
    };
    if !standing.merge(claims) {
        return Outcome::error("ERR too many claims");
    }
    let (mut rows, takes_sets) = (Vec::new(), holder.ends_with(HOLDER_SUFFIX));
    context
        .machine
        .renew(context.now, request, standing, |name, answer, set| {
            rows.push(row(name, answer, set.filter(|_| takes_sets)));
        });
    Value::array(rows).into()
}

pub(super) fn fence(context: &mut Context<'_>, words: &[String]) -> Outcome {
    let [name, epoch, floor] = words else {
        return Outcome::error(FENCE_SYNTAX);
    };
    let (Ok(epoch), Ok(floor)) = (epoch.parse(), floor.parse()) else {
        return Outcome::error(FENCE_SYNTAX);
    };
    let verdict = context
        .machine
        .fence(context.now, name, Epoch(epoch), floor);
    bulk(verdict.as_str()).into()
}

fn claim(words: &[String]) -> Option<(String, Claim)> {
    let [kind, name, epoch] = words else {
        return None;
    };
    if kind.eq_ignore_ascii_case("table") {
        let (epoch, rest) = epoch.split_once('/')?;
        let (revision, sentinels) = rest.split_once('/')?;
        let epoch = Epoch(epoch.parse().ok()?);
        let claim = Claim::Table(epoch, revision.parse().ok()?, sentinels.parse().ok()?);
        return Some((name.clone(), claim));
    }
    if kind.eq_ignore_ascii_case("late") {
        let (epoch, member) = epoch.split_once('/')?;
        let claim = Claim::Late(Epoch(epoch.parse().ok()?), member.parse().ok()?);
        return Some((name.clone(), claim));
    }
    if kind.eq_ignore_ascii_case("vouch") {
        let (epoch, rest) = epoch.split_once('/')?;
        let (member, ticket) = rest.split_once('/')?;
        let epoch = Epoch(epoch.parse().ok()?);
        let claim = Claim::Vouch(epoch, member.parse().ok()?, ticket.parse().ok()?);
        return Some((name.clone(), claim));
    }
    let epoch = Epoch(epoch.parse().ok()?);
    let claim = match kind.to_ascii_lowercase().as_str() {
        "applied" => Claim::Applied(epoch),
        "fenced" => Claim::Fenced(epoch),
        "wrote" => Claim::Wrote(epoch),
        "lost" => Claim::Lost(epoch),
        _ => return None,
    };
    Some((name.clone(), claim))
}

fn row(name: &str, answer: &Answer, set: Option<&InSyncSet>) -> Value {
    let fields = [
        bulk(name),
        bulk(answer.verdict.as_str()),
        bulk(answer.lasts.as_millis().to_string()),
        bulk(answer.config_epoch.to_string()),
        bulk(answer.fence_epoch.to_string()),
    ];
    let set = set.map(|set| bulk(set.to_string()));
    Value::array(fields.into_iter().chain(set))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_three_words_each() {
        let words = |line: &str| -> Vec<String> { line.split(' ').map(str::to_owned).collect() };
        assert_eq!(
            claim(&words("Applied demo-1 7")),
            Some(("demo-1".to_owned(), Claim::Applied(Epoch(7))))
        );
        assert_eq!(
            claim(&words("FENCED demo-1 8")),
            Some(("demo-1".to_owned(), Claim::Fenced(Epoch(8))))
        );
        let table = Claim::Table(Epoch(7), "2.15".parse().unwrap(), 3);
        assert_eq!(claim(&words("TABLE demo-1 7/2.15/3")).unwrap().1, table);
        let vouch = Claim::Vouch(Epoch(7), 1, 90);
        assert_eq!(claim(&words("VOUCH demo-1 7/1/90")).unwrap().1, vouch);
        for wrong in [
            "VOUCH demo-1 7/1",
            "TABLE demo-1 7",
            "APPLIED demo-1",
            "APPLIED demo-1 -1",
            "HELD demo-1 7",
        ] {
            assert_eq!(claim(&words(wrong)), None, "{wrong}");
        }
    }
}
