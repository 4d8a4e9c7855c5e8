//! Decides which sentinel reports about a product's masters to trust.
//!
//! A record from codis-sentinel is the result of a majority election and carries its epoch, so one
//! report is enough: a dashboard or proxy applies it if the epoch is higher than its own. A stock
//! sentinel has no such record, and while it leads a failover it lists the new epoch with the old
//! address. Its list therefore counts only outside a failover, and only when a majority of the
//! product's sentinels answered for the group; then the highest epoch wins.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::Addr;
use crate::epoch::Epoch;
use crate::mastership::{Mastership, is_usable};
use crate::paths::monitored_group;

/// The `source` of a mastership that was derived from a majority of replies.
const MAJORITY: &str = "majority";

/// A group as listed by one sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The group's master.
    pub mastership: Mastership,
    /// A stock sentinel is leading a failover of the group, so epoch and master may not match.
    pub failing_over: bool,
}

impl From<Mastership> for Listed {
    fn from(mastership: Mastership) -> Self {
        let failing_over = false;
        Self {
            mastership,
            failing_over,
        }
    }
}

impl Listed {
    /// Parses an entry of `SENTINEL MASTERS`. Returns `None` unless it belongs to `product` and has
    /// a master address.
    pub fn of_fields(product: &str, fields: &BTreeMap<String, String>) -> Option<Self> {
        let field = |name: &str| fields.get(name).map(String::as_str);
        let group = monitored_group(product, field("name")?)?;
        let master = Addr::new(field("ip")?, field("port")?.parse().ok()?);
        let mut flags = field("flags").unwrap_or_default().split(',');
        let epoch = Epoch(field("config-epoch")?.parse().ok()?);
        is_usable(&master).then(|| Self {
            mastership: Mastership {
                group,
                epoch,
                master: master.to_string(),
                run_id: field("runid").unwrap_or_default().to_owned(),
                source: MAJORITY.to_owned(),
            },
            failing_over: flags.any(|flag| flag == "failover_in_progress"),
        })
    }
}

/// The last complete reply of each reachable sentinel.
#[derive(Clone, Debug, Default)]
pub struct Answers(BTreeMap<String, Vec<Listed>>);

impl Answers {
    /// Records a complete reply.
    pub fn set(&mut self, sentinel: &str, groups: Vec<Listed>) {
        self.0.insert(sentinel.to_owned(), groups);
    }

    /// Removes an unreachable sentinel.
    pub fn remove(&mut self, sentinel: &str) {
        self.0.remove(sentinel);
    }

    /// Removes all sentinels except these.
    pub fn retain(&mut self, sentinels: &[String]) {
        self.0.retain(|sentinel, _| sentinels.contains(sentinel));
    }

    /// Returns true if more than half of `sentinels` answered.
    pub fn is_majority(&self, sentinels: usize) -> bool {
        self.0.len() > sentinels / 2
    }

    /// Returns the groups that any sentinel monitors.
    pub fn monitored(&self) -> BTreeSet<u32> {
        let listed = self.0.values().flatten();
        listed.map(|listed| listed.mastership.group).collect()
    }

    /// Returns the master with the highest epoch (the first on a tie) of each group for which more
    /// than half of `sentinels` answered.
    pub fn by_majority(&self, sentinels: usize) -> BTreeMap<u32, Mastership> {
        let mut answered: BTreeMap<u32, usize> = BTreeMap::new();
        let mut best: BTreeMap<u32, &Mastership> = BTreeMap::new();
        for listed in self.0.values().flatten() {
            let mastership = &listed.mastership;
            *answered.entry(mastership.group).or_default() += 1;
            let held = best.get(&mastership.group);
            let is_higher = held.is_none_or(|held| mastership.outranks(held.epoch));
            if is_higher && !listed.failing_over {
                best.insert(mastership.group, mastership);
            }
        }
        let is_majority = |group: &u32| {
            let count = answered.get(group);
            count.is_some_and(|count| *count > sentinels / 2)
        };
        best.retain(|group, _| is_majority(group));
        let of_all = |mastership: &Mastership| Mastership {
            source: MAJORITY.to_owned(),
            ..mastership.clone()
        };
        best.into_iter()
            .map(|(group, mastership)| (group, of_all(mastership)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stock(name: &str, port: u16, epoch: u64, flags: &str) -> Option<Listed> {
        let fields = [
            ("name", name.to_owned()),
            ("ip", "127.0.0.1".to_owned()),
            ("port", port.to_string()),
            ("flags", flags.to_owned()),
            ("config-epoch", epoch.to_string()),
        ];
        Listed::of_fields(
            "demo",
            &fields.map(|(key, value)| (key.to_owned(), value)).into(),
        )
    }

    #[test]
    fn a_minority_is_not_believed_and_the_highest_epoch_wins() {
        let mut answers = Answers::default();
        answers.set("a", vec![stock("demo-1", 2, 4, "master").unwrap()]);
        assert!(answers.by_majority(3).is_empty());
        answers.set("b", vec![stock("demo-1", 1, 3, "master").unwrap()]);
        let held = &answers.by_majority(3)[&1];
        assert_eq!(
            (held.epoch, held.master.as_str()),
            (Epoch(4), "127.0.0.1:2")
        );
        answers.remove("a");
        assert!(answers.by_majority(3).is_empty());
    }

    #[test]
    fn a_group_that_few_monitor_is_not_believed() {
        let mut answers = Answers::default();
        answers.set("a", vec![stock("demo-1", 1, 4, "master").unwrap()]);
        answers.set("b", Vec::new());
        answers.set("c", Vec::new());
        assert!(answers.is_majority(3));
        assert!(answers.by_majority(3).is_empty());
        assert_eq!(answers.monitored(), BTreeSet::from([1]));
    }

    #[test]
    fn a_stock_leader_counts_as_an_answer_but_is_not_believed_during_its_failover() {
        let leading = stock("demo-1", 1, 4, "master,o_down,failover_in_progress").unwrap();
        assert!(leading.failing_over);
        let mut answers = Answers::default();
        answers.set("a", vec![leading]);
        answers.set("b", vec![stock("demo-1", 1, 3, "master").unwrap()]);
        assert_eq!(answers.by_majority(3)[&1].epoch, Epoch(3));
    }

    #[test]
    fn other_products_and_displaced_masters_are_left_out() {
        assert_eq!(stock("other-1", 1, 4, "master"), None);
        assert_eq!(stock("demo-1", 0, 4, "master"), None);
    }
}
