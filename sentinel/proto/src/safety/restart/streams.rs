//! Compares the data of a replica with that of its restarted master.

use crate::info::Data;

/// Describes the data that a replica has and the restarted master lacks; `None` if nothing is known
/// to be missing. `histories` are the master's earlier replication ids.
///
/// A master that restarts from a snapshot reports which history it continues and from which offset,
/// so offsets decide. Any other starts a new history, and key counts decide: only keys with an
/// expiry may be missing. Both counts are current, and clients cannot delete keys on a replica, so
/// a master that recovered all its data is never reported.
///
/// If the master continues a history that it did not have when we last saw it, it was a replica in
/// between. The surplus of that interim master was never its own.
pub(super) fn missing(master: &Data, replica: &Data, histories: &[String]) -> Option<String> {
    if follows_present_run(master, replica) {
        return None;
    }
    let is_known = |history: &String| histories.is_empty() || histories.contains(history);
    if continues(master, replica) && is_known(&master.history_before) {
        let (has, lacks) = (replica.offset, master.offset_before);
        return (has > lacks)
            .then(|| format!("has the replication stream up to {has}, the master up to {lacks}"));
    }
    if !is_known(&replica.history) {
        return None;
    }
    let lacks = !replica.keys_are_in(master)?;
    let (has, left) = (replica.keys?, master.keys?);
    lacks.then(|| format!("has {has} keys, the master {left}"))
}

/// Returns true if a replica has synced with the master's current run, and so has no other data.
pub(super) fn follows_present_run(master: &Data, replica: &Data) -> bool {
    !replica.history.is_empty() && replica.history == master.history
}

/// Returns true if the replica's data continues the history from which the master restarted.
pub(super) fn continues(master: &Data, replica: &Data) -> bool {
    let base = &master.history_before;
    let same = replica.history == *base;
    let later = replica.history_before == *base && replica.offset_before >= master.offset_before;
    !base.is_empty() && (same || later)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(history: &str, offset: u64, keys: u64, expires: u64) -> Data {
        Data {
            history: history.into(),
            offset,
            keys: Some(keys),
            expires,
            ..Data::default()
        }
    }

    /// A master that restarted from a snapshot of `base` at `offset_before`.
    fn snapshot(base: &str, offset_before: u64) -> Data {
        Data {
            history_before: base.into(),
            offset_before,
            ..data("new", offset_before + 7, 1, 0)
        }
    }

    #[test]
    fn keys_are_counted_where_the_history_is_lost() {
        let lacks = |left, has, expires| {
            let histories = ["old".to_owned()];
            let replica = data("old", 500, has, expires);
            missing(&data("new", 0, left, 0), &replica, &histories).is_some()
        };
        assert!(lacks(0, 5, 0) && lacks(4, 5, 0));
        assert!(lacks(0, 5, 5), "nothing is left at all");
        assert!(!lacks(5, 5, 0), "all came back from the append-only file");
        assert!(!lacks(3, 5, 2), "two may have expired");
        assert!(!lacks(0, 0, 0), "both are empty");
        assert!(!lacks(9, 5, 0), "it takes writes again");
    }

    #[test]
    fn offsets_decide_where_the_history_continues() {
        let lacks = |master: &Data, replica: &Data| missing(master, replica, &[]).is_some();
        let replica = data("old", 500, 1, 0);
        assert!(!lacks(&snapshot("old", 500), &replica), "a clean restart");
        assert!(lacks(&snapshot("old", 499), &replica));
        // The replica's history continues that of the snapshot.
        let later = Data {
            history_before: "base".into(),
            offset_before: 300,
            ..data("old", 500, 1, 0)
        };
        assert!(lacks(&snapshot("base", 300), &later));
        assert!(
            !lacks(&snapshot("base", 400), &later),
            "they parted before: keys are equal"
        );
    }

    /// The master handed over to another server and was promoted again, unseen by this sentinel.
    #[test]
    fn a_master_lacks_nothing_of_the_one_that_it_replaced() {
        let histories = ["old".to_owned()];
        let master = snapshot("of the other", 400);
        let other = Data {
            history_before: "old".into(),
            offset_before: 300,
            ..data("of the other", 500, 9, 0)
        };
        assert_eq!(missing(&master, &other, &histories), None);
        let histories = ["old".to_owned(), "of the other".to_owned()];
        assert!(missing(&master, &other, &histories).is_some());
    }

    #[test]
    fn others_say_nothing_of_this_master() {
        let histories = ["old".to_owned()];
        let empty = data("new", 0, 0, 0);
        let copied = data("new", 0, 9, 0);
        assert_eq!(
            missing(&empty, &copied, &histories),
            None,
            "it follows the new run"
        );
        let stranger = data("else", 900, 9, 0);
        assert_eq!(missing(&empty, &stranger, &histories), None);
        let untold = Data {
            keys: None,
            ..data("old", 9, 0, 0)
        };
        assert_eq!(missing(&empty, &untold, &histories), None);
    }
}
