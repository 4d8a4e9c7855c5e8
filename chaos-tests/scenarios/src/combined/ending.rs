//! Judges the status after all faults have ended. Pure: facts and findings in.

use std::collections::BTreeSet;

use codis_core::api::Code;
use codis_core::api::Finding;
use serde::{Deserialize, Serialize};

use super::verdict::Facts;

/// An allowed final status, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    /// No finding, without any command.
    Clean,
    /// The status lists the servers that spares have replaced.
    ServerReplaced,
    /// A master has restarted from its own files, which needs no command either.
    WritesInDoubt,
    /// No finding, after the drill undid its forced removal of a sentinel.
    SentinelAdded,
    /// A loss is reported in a group that may have lost its last copy.
    LossReported,
    /// The target of a migration may have lost its last copy, so the source keeps its keys.
    CopyInDoubt,
    /// Writes resumed only after the forced promotion that the status advised.
    AdviceFollowed,
}

impl Ending {
    /// Its name in tables.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::ServerReplaced => "server-replaced",
            Self::WritesInDoubt => "writes-in-doubt",
            Self::SentinelAdded => "clean after sentinel add",
            Self::LossReported => "data-lost",
            Self::CopyInDoubt => "copy-in-doubt",
            Self::AdviceFollowed => "needed group promote --force",
        }
    }

    /// Returns `None` if the faults do not justify one of the findings.
    pub(super) fn of(facts: &Facts, findings: &[Finding]) -> Option<Self> {
        let mut ending = match (facts.has_followed_advice, facts.has_added_sentinel) {
            (true, _) => Self::AdviceFollowed,
            (false, true) => Self::SentinelAdded,
            (false, false) => Self::Clean,
        };
        let is_hit = |group: &u32| may_have_lost_data(facts, *group);
        let has_restarted =
            |group: &u32| facts.may_lose_tail(*group) && facts.disturbed.contains(group);
        let is_target_hit = facts.owners.values().flat_map(|it| &it[1..]).any(is_hit);
        for finding in findings.iter().flat_map(Finding::with_consequences) {
            let is = |code: Code| finding.code == code.as_str();
            if is(Code::DataLost) && finding.groups.iter().any(is_hit) {
                ending = ending.max(Self::LossReported);
            } else if is(Code::CopyInDoubt) && is_target_hit {
                ending = ending.max(Self::CopyInDoubt);
            } else if is(Code::WritesInDoubt) && finding.groups.iter().all(has_restarted) {
                ending = ending.max(Self::WritesInDoubt);
            } else if is(Code::ServerReplaced) && facts.replaced.contains(&finding.object) {
                ending = ending.max(Self::ServerReplaced);
            } else {
                return None;
            }
        }
        Some(ending)
    }
}

/// Whether a promotion was forced in `group`, or the faults damaged the disk of each copy.
fn may_have_lost_data(facts: &Facts, group: u32) -> bool {
    let damages = facts.damages.iter();
    let damages = damages.filter(|it| it.from.is_none() || facts.may_lose_tail(group));
    let damaged: BTreeSet<_> = damages.map(|it| it.host).collect();
    let hosts = facts.hosts.get(&group).into_iter().flatten();
    let copies = if facts.single_copy.contains(&group) {
        1
    } else {
        2
    };
    facts.forced.contains(&group) || hosts.filter(|it| damaged.contains(it)).count() >= copies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::combined::fault::host;
    use crate::combined::pairs;
    use crate::combined::verdict::Damage;

    #[test]
    fn a_finding_may_remain_only_if_its_group_may_have_lost_its_last_copy() {
        let mut facts = Facts::new(&pairs(1));
        facts.hosts.insert(1, vec![host(1), host(2)]);
        facts.owners.insert(11, vec![1, 2]);
        let of = |facts: &Facts, code: Code| {
            let (code, groups) = (code.as_str().to_owned(), vec![1]);
            Ending::of(
                facts,
                &[Finding {
                    code,
                    groups,
                    ..Finding::default()
                }],
            )
        };
        assert_eq!(Ending::of(&facts, &[]), Some(Ending::Clean));
        for host in [host(3), host(1), host(2)] {
            assert_eq!(of(&facts, Code::DataLost), None);
            let (from, until) = (None, facts.began);
            facts.damages.push(Damage { host, from, until });
        }
        assert_eq!(of(&facts, Code::DataLost), Some(Ending::LossReported));
        assert_eq!(of(&facts, Code::CopyInDoubt), None);
        facts.forced.insert(2);
        assert_eq!(of(&facts, Code::CopyInDoubt), Some(Ending::CopyInDoubt));
        assert_eq!(of(&facts, Code::ProxyBehind), None);
        assert_eq!(of(&facts, Code::ServerReplaced), None);
        facts.replaced.insert(String::new());
        assert_eq!(
            of(&facts, Code::ServerReplaced),
            Some(Ending::ServerReplaced)
        );
        facts.fsync = Some(codis_cluster::plans::Fsync::Always);
        facts.damages[1].from = Some(facts.began);
        assert_eq!(of(&facts, Code::DataLost), None);
    }
}
