//! Relates the replication ids and the key counts of a replica to those of its restarted master.

use codis_core::copies::Order;

use crate::info::Data;
use crate::rules::copies::{self, Other, Past, Restarted, Stream};

/// Returns the evidence that two reports have. `histories` are the replication ids of the master's
/// earlier runs; without any, each id counts as one of this group.
pub(super) fn evidence_in(master: &Data, replica: &Data, histories: &[String]) -> Other {
    let is_known = |history: &String| histories.is_empty() || histories.contains(history);
    let stream = if follows_present_run(master, replica) {
        Stream::Synced
    } else if continues(master, replica) && is_known(&master.history_before) {
        // If the master continues an id that it did not have when we last saw it, it was a replica
        // in between. The later offsets of that other master were never its own writes.
        Stream::Shared(replica.offset, master.offset_before)
    } else if is_known(&replica.history) {
        Stream::Earlier
    } else {
        Stream::Foreign
    };
    // Only keys with an expiry may be missing from a master that has loaded all its data.
    let is_contained = replica.keys_are_in(master);
    Other {
        stream,
        has_keys: replica.keys > Some(0),
        extra_keys: (replica.keys.zip(master.keys)).filter(|_| is_contained == Some(false)),
        has_same_keys: [is_contained, master.keys_are_in(replica)] == [Some(true); 2],
        ..Other::default()
    }
}

/// Compares the reports alone, for a replica that was in sync.
pub(super) fn compare_reports(master: &Data, replica: &Data, histories: &[String]) -> Order {
    let copy = Other {
        past: Past::InSync,
        ..evidence_in(master, replica, histories)
    };
    copies::compare(&Restarted::default(), &copy)
}

/// Returns true if a replica has synced with the master's current run, and so has no other data.
pub(super) fn follows_present_run(master: &Data, replica: &Data) -> bool {
    !replica.history.is_empty() && replica.history == master.history
}

/// Returns true if the replica's data continues the history from which the master restarted.
fn continues(master: &Data, replica: &Data) -> bool {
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

    fn missing(master: &Data, replica: &Data, histories: &[String]) -> Option<Order> {
        Some(compare_reports(master, replica, histories)).filter(|order| order.is_newer())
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
