//! Records the original values of server settings that are changed temporarily, so that even a
//! dashboard that takes over midway can restore them.

use std::collections::BTreeMap;

use codis_core::records::GroupTopology;

use super::Edit;
use crate::{Change, Cluster};

/// Which setting was changed, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lent {
    /// The replica priority, changed so that stock sentinels prefer the candidate of a promotion.
    Promotion,
    /// The replica priority of an *unlisted replica*: a server that replicates the group's master
    /// but is not in the group. It is set to 0, so that no sentinel promotes it.
    Unlisted,
    /// `min-replicas-to-write`, for `proxy_write_ack`.
    MinReplicas,
}

impl Lent {
    fn of(self, held: &mut GroupTopology) -> &mut BTreeMap<String, u32> {
        match self {
            Self::Promotion => &mut held.priorities,
            Self::Unlisted => &mut held.strays,
            Self::MinReplicas => &mut held.min_replicas,
        }
    }
}

/// Returns the values to restore in a group, by server.
pub fn lent(cluster: &Cluster, group: u32, what: Lent) -> BTreeMap<String, u32> {
    let mut held = all_lent(cluster, group);
    std::mem::take(what.of(&mut held))
}

/// Returns all values to restore in a group, for its next topology.
pub(crate) fn all_lent(cluster: &Cluster, group: u32) -> GroupTopology {
    let held = cluster.topology(group);
    held.map_or_else(GroupTopology::default, |held| GroupTopology {
        priorities: held.priorities.clone(),
        strays: held.strays.clone(),
        min_replicas: held.min_replicas.clone(),
        ..GroupTopology::default()
    })
}

/// Stores the servers' original values. A value that is already stored is older, and is kept.
pub(crate) fn lend(
    cluster: &Cluster,
    group: u32,
    what: Lent,
    had: &BTreeMap<String, u32>,
    at: &str,
) -> Edit {
    store(cluster, group, at, |held| {
        let known = std::mem::take(what.of(held));
        let all = what.of(held);
        all.clone_from(had);
        all.extend(known);
    })
}

/// Removes the stored values of servers whose setting has been restored.
pub(crate) fn give_back(
    cluster: &Cluster,
    group: u32,
    what: Lent,
    servers: &[String],
    at: &str,
) -> Edit {
    store(cluster, group, at, |held| {
        what.of(held).retain(|addr, _| !servers.contains(addr));
    })
}

fn store(cluster: &Cluster, group: u32, at: &str, change: impl FnOnce(&mut GroupTopology)) -> Edit {
    let record = cluster.group(group)?;
    let held = cluster.topology(group).cloned();
    let before = held.unwrap_or_else(|| GroupTopology {
        group_id: record.id,
        master: cluster.master(group).to_owned(),
        source: "dashboard".to_owned(),
        adopted_at: at.to_owned(),
        ..GroupTopology::default()
    });
    let mut after = before.clone();
    change(&mut after);
    if after == before {
        return Ok(Vec::new());
    }
    Ok(vec![Change::PutTopology(after)])
}

#[cfg(test)]
mod tests {
    use codis_core::model::Group;

    use super::*;
    use crate::Records;

    #[test]
    fn what_is_remembered_first_stands_until_it_is_given_back() {
        let groups = vec![Group {
            id: 1,
            ..Group::default()
        }];
        let mut cluster = Cluster::load(Records {
            groups,
            ..Records::default()
        });
        let all = [Lent::Promotion, Lent::Unlisted, Lent::MinReplicas];
        for (priority, what) in (1..).zip(all) {
            let mut apply = |edit: &dyn Fn(&Cluster) -> Edit| {
                let changes = edit(&cluster).unwrap();
                changes.iter().for_each(|change| cluster.apply(change));
                (changes.len(), lent(&cluster, 1, what))
            };
            let had = BTreeMap::from([("s:1".to_owned(), priority)]);
            let lends = |had| move |c: &Cluster| lend(c, 1, what, &had, "now");
            assert_eq!(apply(&lends(had.clone())), (1, had.clone()));
            let later = BTreeMap::from([("s:1".to_owned(), 0)]);
            assert_eq!(apply(&lends(later)), (0, had), "nothing is written");
            let more = BTreeMap::from([("r:1".to_owned(), 7)]);
            assert_eq!(apply(&lends(more.clone())).1.len(), 2);
            let gives = |c: &Cluster| give_back(c, 1, what, &["s:1".to_owned()], "now");
            assert_eq!(apply(&gives), (1, more));
            assert_eq!(apply(&gives).0, 0);
        }
        let kept = all_lent(&cluster, 1);
        assert_eq!([&kept.strays, &kept.min_replicas], [&kept.priorities; 2]);
        assert!(lend(&cluster, 2, Lent::Unlisted, &BTreeMap::new(), "now").is_err());
    }
}
