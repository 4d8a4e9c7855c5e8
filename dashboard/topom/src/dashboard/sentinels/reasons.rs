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
pub struct Reasons(BTreeMap<u32, BTreeMap<String, (Time, Vec<Blocked>)>>);

impl Reasons {
    /// A sentinel says this of a group.
    pub fn handle(&mut self, now: Time, group: u32, record: &Topology) {
        let of_group = self.0.entry(group).or_default();
        let said = (now, record.blocked.clone());
        of_group.insert(record.sentinel.clone(), said);
        of_group.retain(|_, (at, _)| now.since(*at) < VALID_FOR);
    }

    /// What more than half of those say that say anything of a group.
    pub fn common(&self, now: Time) -> BTreeMap<u32, Vec<Blocked>> {
        let of_group = |(group, said): (&u32, &BTreeMap<String, (Time, Vec<Blocked>)>)| {
            let fresh = said.values().filter(|(at, _)| now.since(*at) < VALID_FOR);
            let fresh: Vec<&Vec<Blocked>> = fresh.map(|(_, reasons)| reasons).collect();
            let is_common = |one: &&Blocked| {
                let same = |it: &Blocked| (&it.reason, &it.server) == (&one.reason, &one.server);
                let says = fresh.iter().filter(|reasons| reasons.iter().any(same));
                says.count() > fresh.len() / 2
            };
            let longest = fresh.iter().max_by_key(|reasons| reasons.len())?;
            let common: Vec<Blocked> = longest.iter().filter(is_common).cloned().collect();
            (!common.is_empty()).then_some((*group, common))
        };
        self.0.iter().filter_map(of_group).collect()
    }
}
