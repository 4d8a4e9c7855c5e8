//! The databases of a product, as the web page and `codis-admin db list` show them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Stats;
use crate::model::ActionState;

/// One database.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DatabaseStatus {
    pub db: u16,
    /// The slot that it is pinned to; `None` if it is sharded.
    pub slot: Option<u16>,
    /// The owner of that slot.
    pub group: Option<u32>,
    /// The group that the slot is migrating to.
    pub migrating_to: Option<u32>,
    /// The number of keys; `None` if a master has not answered the last poll.
    pub keys: Option<u64>,
}

impl DatabaseStatus {
    /// Returns database 0, the pinned databases, and all others that have keys.
    pub fn all(stats: &Stats) -> Vec<Self> {
        let masters = stats.group.models.iter().filter_map(|group| {
            let polled = stats.group.stats.get(&group.servers.first()?.addr);
            let fields = polled.map(|it| &it.stats).filter(|it| !it.is_empty());
            Some((group.id, fields))
        });
        let masters: Vec<_> = masters.collect();
        let names = masters.iter().flat_map(|it| it.1).flat_map(|it| it.keys());
        let used = names.filter_map(|name| name.strip_prefix("db")?.parse().ok());
        let pinned = stats.pins.iter().map(|(db, _)| db);
        let all: BTreeSet<u16> = used.chain(pinned).chain([0]).collect();
        let row = |db: u16| {
            let slot = stats.pins.slot(db);
            let record = slot.and_then(|slot| stats.slots.get(slot.index()));
            let group = record.map(|it| it.group_id);
            let moving = record.filter(|it| it.action.state != ActionState::Nothing);
            let is_owner = |id: u32| group.is_none_or(|owner| owner == id);
            let (owners, name) = (
                masters.iter().filter(|it| is_owner(it.0)),
                format!("db{db}"),
            );
            let keys = owners.map(|it| Some(it.1?.get(&name).and_then(|it| keys(it)).unwrap_or(0)));
            Self {
                db,
                slot: slot.map(u16::from),
                group,
                migrating_to: moving.map(|it| it.action.target_id),
                keys: keys.sum(),
            }
        };
        all.into_iter().map(row).collect()
    }
}

/// Reads the number of keys from a line of `INFO keyspace`: `keys=12,expires=0,avg_ttl=0`.
pub(crate) fn keys(line: &str) -> Option<u64> {
    line.strip_prefix("keys=")?.split(',').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_database_is_counted_at_its_owner_and_a_sharded_one_everywhere() {
        let text = br#"{
            "slots": [
                {"id": 0, "group_id": 1},
                {"id": 1, "group_id": 1, "action": {"state": "preparing", "target_id": 2}}
            ],
            "pins": {"3": 1, "4": 0},
            "group": {
                "models": [
                    {"id": 1, "servers": [{"server": "a:1"}]},
                    {"id": 2, "servers": [{"server": "b:1"}]}
                ],
                "stats": {
                    "a:1": {"stats": {"db0": "keys=5,expires=0", "db3": "keys=7,expires=0"}},
                    "b:1": {"stats": {"db0": "keys=6,expires=0", "db3": "keys=2,expires=0"}}
                }
            }
        }"#;
        let mut stats = Stats::decode(text).unwrap();
        let rows = |stats: &Stats| -> Vec<_> {
            let row = |it: DatabaseStatus| (it.db, it.slot, it.group, it.migrating_to, it.keys);
            DatabaseStatus::all(stats).into_iter().map(row).collect()
        };
        let moving = (3, Some(1), Some(1), Some(2), Some(7));
        let empty = (4, Some(0), Some(1), None, Some(0));
        assert_eq!(
            rows(&stats),
            [(0, None, None, None, Some(11)), moving, empty]
        );
        stats.group.stats.remove("b:1");
        assert_eq!(rows(&stats), [(0, None, None, None, None), moving, empty]);
    }
}
