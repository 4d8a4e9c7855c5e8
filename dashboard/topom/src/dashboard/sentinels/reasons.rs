//! What would prevent a failover, as our own sentinels say it.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::Blocked;
use codis_core::time::Time;
use codis_core::topology::Topology;

/// How long a sentinel's report about a group is valid. It is repeated every second.
const VALID_FOR: Duration = Duration::from_secs(5);

/// What each sentinel says of each group, by its id, and when it did.
#[derive(Debug, Default)]
pub(crate) struct Reasons(BTreeMap<u32, BTreeMap<String, (Time, Vec<Blocked>)>>);

impl Reasons {
    /// A sentinel says this of a group.
    pub(super) fn handle(&mut self, now: Time, group: u32, record: &Topology) {
        let of_group = self.0.entry(group).or_default();
        let said = (now, record.blocked.clone());
        of_group.insert(record.sentinel.clone(), said);
        of_group.retain(|_, (at, _)| now.since(*at) < VALID_FOR);
    }

    /// Returns what most of the reporting sentinels say of each group, and each broken invariant.
    pub(super) fn common(&self, now: Time) -> BTreeMap<u32, Vec<Blocked>> {
        let of_group = |(group, said): (&u32, &BTreeMap<String, (Time, Vec<Blocked>)>)| {
            let fresh = said.values().filter(|(at, _)| now.since(*at) < VALID_FOR);
            let fresh: Vec<&Vec<Blocked>> = fresh.map(|(_, reasons)| reasons).collect();
            let is_common = |one: &&Blocked| {
                let same = |it: &Blocked| (&it.reason, &it.server) == (&one.reason, &one.server);
                let says = fresh.iter().filter(|reasons| reasons.iter().any(same));
                says.count() > fresh.len() / 2
            };
            let longest = fresh.iter().max_by_key(|reasons| reasons.len())?;
            let is_defect = |one: &&Blocked| one.reason == Blocked::BROKEN_INVARIANT;
            let common = longest.iter().filter(is_common).filter(|it| !is_defect(it));
            let defects = fresh.iter().copied().flatten().filter(is_defect);
            let common: Vec<Blocked> = common.chain(defects).cloned().collect();
            (!common.is_empty()).then_some((*group, common))
        };
        self.0.iter().filter_map(of_group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broken_invariant_needs_no_majority() {
        let blocked = |reason: &str| Blocked {
            reason: reason.to_owned(),
            ..Blocked::default()
        };
        let defect = blocked(Blocked::BROKEN_INVARIANT);
        let reports = [
            ("a", vec![defect.clone()]),
            (
                "b",
                vec![blocked("replica-down"), blocked("wrong-password")],
            ),
            ("c", vec![]),
        ];
        let reports = reports.map(|(id, reasons)| (id.to_owned(), (Time::ZERO, reasons)));
        let reasons = Reasons(BTreeMap::from([(1, reports.into())]));
        assert_eq!(reasons.common(Time::ZERO)[&1], [defect]);
    }
}
