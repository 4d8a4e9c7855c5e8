//! The failovers of a product, joined from the records of all its sentinels.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::addr::Addr;
use crate::epoch::Epoch;
use crate::history::{Candidate, Loss, Record, Role, Stage};

/// One failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// The monitored name: product and group.
    pub name: String,
    /// The epoch of the new master.
    pub epoch: Epoch,
    /// The last reply of the old master, in milliseconds since 1970; the beginning of the failover
    /// if the old master was not down.
    pub start_unix_ms: u64,
    /// The time from the start until a replica was the master. Absent if none was promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub took_ms: Option<u64>,
    /// The time from the start until a client first wrote to the new master. Absent if no proxy has
    /// reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_write_ms: Option<u64>,
    /// The old master.
    pub from: Addr,
    /// The new master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Addr>,
    /// Why: `o_down`, `operator`, ...
    pub cause: String,
    /// How it ended: `end`, `promoted`, `not-elected`, ...
    pub outcome: String,
    /// The sentinel that led the failover. Sentinels are identified by address, or by id if the
    /// address is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The sentinels that elected it.
    pub voters: Vec<String>,
    /// What happened, in order.
    pub stages: Vec<Stage>,
    /// The replicas at the time of the selection, best first.
    pub candidates: Vec<Candidate>,
    /// What the new master lacked. Absent if no loss is known or suspected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// The in-sync set of the old master; absent if it had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_sync: Option<Vec<Addr>>,
}

/// Joins the records of several sentinels, each list with the address of its sentinel. The newest
/// failover is the first.
pub fn join(sentinels: &[(String, Vec<Record>)]) -> Vec<Failover> {
    let mut addrs = BTreeMap::new();
    let mut records: BTreeMap<(&str, Epoch), Vec<&Record>> = BTreeMap::new();
    for (addr, record) in sentinels
        .iter()
        .flat_map(|(addr, records)| records.iter().map(move |record| (addr, record)))
    {
        addrs.insert(record.sentinel.as_str(), addr.as_str());
        let key = (record.name.as_str(), record.epoch);
        records.entry(key).or_default().push(record);
    }
    let failovers: Vec<Failover> = records
        .values()
        .filter_map(|records| one(records, &addrs))
        .collect();
    // Attempts to replace one master all begin at about its last reply, and clocks differ. So
    // within a group the epochs decide: no failover sorts before an earlier one.
    let mut keyed = Vec::new();
    for of_group in failovers.chunk_by(|one, next| one.name == next.name) {
        let mut latest = 0;
        for failover in of_group {
            latest = failover.start_unix_ms.max(latest);
            keyed.push((latest, failover.clone()));
        }
    }
    keyed.sort_by_key(|(latest, failover)| std::cmp::Reverse((*latest, failover.epoch)));
    keyed.into_iter().map(|(_, failover)| failover).collect()
}

/// The sentinel that led has the most exact record, one that received the result the least.
fn rank(role: Role) -> u8 {
    match role {
        Role::Leader => 0,
        Role::Candidate => 1,
        Role::Voter => 2,
        Role::Observer => 3,
    }
}

fn one(records: &[&Record], addrs: &BTreeMap<&str, &str>) -> Option<Failover> {
    let record = records.iter().min_by_key(|record| rank(record.role))?;
    let shown = |id: &str| addrs.get(id).copied().unwrap_or(id).to_owned();
    let leader = records.iter().find_map(|record| record.leader.as_deref());
    let mut voters: Vec<String> = records
        .iter()
        .flat_map(|record| &record.votes)
        .filter(|vote| Some(vote.leader.as_str()) == leader)
        .map(|vote| shown(&vote.voter))
        .collect();
    voters.sort();
    voters.dedup();
    let took_ms = ["promoted", "told", "heard"]
        .iter()
        .find_map(|stage| record.stage_ms(stage));
    Some(Failover {
        name: record.name.clone(),
        epoch: record.epoch,
        start_unix_ms: record.start_unix_ms,
        took_ms,
        first_write_ms: record.stage_ms("first-write"),
        from: record.from.clone(),
        to: record.to.clone(),
        cause: record.cause.clone(),
        outcome: record.outcome.clone(),
        leader: leader.map(shown),
        voters,
        stages: record.stages.clone(),
        candidates: record.candidates.clone(),
        in_sync: record.in_sync.clone(),
        loss: records
            .iter()
            .filter_map(|record| record.loss)
            .max_by_key(|loss| loss.bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Vote;

    fn record(sentinel: &str, role: Role, epoch: u64) -> Record {
        let vote = |voter: &str| Vote {
            voter: voter.to_owned(),
            leader: "a".to_owned(),
        };
        let stage = |name: &str, ms| Stage {
            name: name.to_owned(),
            ms,
            addr: None,
        };
        Record {
            name: "demo-1".to_owned(),
            epoch: Epoch(epoch),
            first_epoch: Epoch(epoch),
            attempts: 1,
            sentinel: sentinel.to_owned(),
            role,
            leader: Some("a".to_owned()),
            cause: "o_down".to_owned(),
            start_unix_ms: epoch * 1000,
            stages: vec![
                stage("s_down", 1000),
                stage("promoted", 1030),
                stage("first-write", 1040),
            ],
            votes: vec![vote(sentinel)],
            candidates: Vec::new(),
            from: "10.0.10.20:6379".parse().unwrap(),
            to: Some("10.0.10.21:6380".parse().unwrap()),
            outcome: "end".to_owned(),
            loss: None,
            in_sync: None,
        }
    }

    #[test]
    fn a_promotion_follows_the_attempts_of_earlier_epochs_whatever_their_times() {
        let mut failed = record("a", Role::Candidate, 7);
        failed.start_unix_ms = 9500;
        let mut other = record("a", Role::Leader, 3);
        (other.name, other.start_unix_ms) = ("demo-2".to_owned(), 9900);
        let records = vec![failed, other, record("a", Role::Leader, 8)];
        let failovers = join(&[("s:1".to_owned(), records)]);
        let epochs = Vec::from_iter(failovers.iter().map(|failover| failover.epoch.0));
        assert_eq!(epochs, [3, 8, 7]);
    }

    #[test]
    fn records_of_one_failover_are_joined() {
        let mut heard = record("b", Role::Observer, 7);
        heard.stages.clear();
        let sentinels = [
            ("10.0.10.24:26379".to_owned(), vec![heard]),
            (
                "10.0.10.23:26379".to_owned(),
                vec![record("a", Role::Leader, 7), record("a", Role::Leader, 6)],
            ),
        ];
        let failovers = join(&sentinels);
        let epochs: Vec<_> = failovers.iter().map(|failover| failover.epoch).collect();
        assert_eq!(epochs, [Epoch(7), Epoch(6)], "the newest first");
        assert_eq!(failovers[0].took_ms, Some(1030));
        assert_eq!(failovers[0].first_write_ms, Some(1040));
        assert_eq!(failovers[0].leader.as_deref(), Some("10.0.10.23:26379"));
        assert_eq!(
            failovers[0].voters,
            ["10.0.10.23:26379", "10.0.10.24:26379"]
        );
    }
}
