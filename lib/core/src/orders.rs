//! What sentinels and dashboards share of the order fence (`docs/design/0044-the-order-fence.md`).
//!
//! A server obeys every `REPLICAOF`, however late it arrives. So an order is sent only on a
//! *marked* connection, and each leader closes the marked connections of the servers that it names.

use crate::epoch::Epoch;

/// The end of the client name of a connection that may carry an order.
pub const MARK: &str = "+codis-order";

/// The field of `SENTINEL MASTER` that lists the servers and sentinels that do not support the
/// fence, separated by commas. It is absent without an in-sync set.
pub const UNFENCED_FIELD: &str = "unfenced";

/// The field of `SENTINEL MASTER` that lists the servers and sentinels that deny a right of the
/// fence. It is absent if none does.
pub const DENYING_FIELD: &str = "fence-denied";

/// The field of `SENTINEL MASTER` that is `yes` once [`DENYING_FIELD`] is complete.
pub const TESTED_FIELD: &str = "fence-tested";

/// The loss that a sentinel reports if an order outside the fence has replaced a master's data.
pub const REPLACED: &str = "possibly any write, because it has copied another server";

/// A sentinel's answer to `SENTINEL PROMISE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// It has no configuration and no binding vote above this epoch.
    Epoch(Epoch),
    /// It abstains, does not monitor the group, refuses the command, or has not answered.
    Unknown,
}

/// Why a process refuses a command of the fence, whatever its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The sender's user lacks the right. Others may have it, so this is never a permission.
    Denied,
    /// No user has the command. Only timers protect a server that is configured like that.
    Missing,
}

impl Refusal {
    /// Interprets an error reply. Returns `None` for one about the state, such as `BUSY`.
    pub fn of(error: &str) -> Option<Self> {
        let error = error.to_ascii_lowercase();
        // Before Redis 6, a replica that refuses stale reads refuses `CLIENT` too.
        let causes = ["masterdown", "err unknown", "err syntax"];
        let is_missing = causes.iter().any(|cause| error.starts_with(cause));
        match error.starts_with("noperm") {
            true => Some(Self::Denied),
            false => is_missing.then_some(Self::Missing),
        }
    }
}

impl Promise {
    /// Returns true if this answer counts for an order that was decided under `epoch`.
    pub fn allows(self, epoch: Epoch) -> bool {
        match self {
            Self::Epoch(promised) => promised <= epoch,
            Self::Unknown => false,
        }
    }
}

/// Returns true if a majority of `voters` allows an order that was decided under `epoch`. Each
/// question must have been sent after the server confirmed the mark.
pub fn is_cleared(epoch: Epoch, answers: impl IntoIterator<Item = Promise>, voters: usize) -> bool {
    answers.into_iter().filter(|it| it.allows(epoch)).count() > voters / 2
}

/// Returns true if an error reply shows a missing command or right.
pub fn is_unsupported(error: &str) -> bool {
    Refusal::of(error).is_some()
}

/// Returns the ids of the marked connections in a reply to `CLIENT LIST`; `None` if one has no id.
pub fn marked_ids(list: &str) -> Option<Vec<u64>> {
    fn field<'a>(line: &'a str, key: &str) -> Option<&'a str> {
        line.split(' ').find_map(|word| word.strip_prefix(key))
    }
    list.lines()
        .filter(|line| field(line, "name=").is_some_and(|name| name.ends_with(MARK)))
        .map(|line| field(line, "id=")?.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::SplitMix64;

    #[test]
    fn an_order_needs_a_majority_without_a_later_promise() {
        let at = |epoch| Promise::Epoch(Epoch(epoch));
        assert!(is_cleared(Epoch(5), [at(5), at(4), at(6)], 3));
        assert!(!is_cleared(Epoch(5), [at(5), at(6), Promise::Unknown], 3));
        assert!(!is_cleared(Epoch(5), [at(5), at(5)], 4));
    }

    #[test]
    fn the_state_of_a_server_is_no_missing_command() {
        let states = [
            "BUSY Redis is busy running a script",
            "LOADING Redis is loading the dataset in memory",
            "NOAUTH Authentication required.",
            "ERR max number of clients reached",
            "ERR No such master with that name",
        ];
        assert!(!states.into_iter().any(is_unsupported));
        let denial = "NOPERM this user has no permissions to run the 'client|list' command";
        assert_eq!(Refusal::of(denial), Some(Refusal::Denied));
        let missing = "ERR unknown command 'CLIENT'";
        assert_eq!(Refusal::of(missing), Some(Refusal::Missing));
    }

    #[test]
    fn exactly_the_marked_connections_of_random_lists_are_found() {
        let names = ["", "id=1", "+codis-orders", "é", "a+codis-order", MARK];
        let mut rng = SplitMix64::new(44);
        for _ in 0..500 {
            let (mut list, mut marked) = (String::new(), Vec::new());
            for _ in 0..rng.next_u64() % 8 {
                let (id, index) = (rng.next_u64(), (rng.next_u64() % 6) as usize);
                let name = names[index];
                list += &format!("id={id} addr=[::1]:9 name={name} db=0 lib-name={MARK}\n");
                marked.extend((index >= 4).then_some(id));
            }
            assert_eq!(marked_ids(&list), Some(marked));
        }
        assert_eq!(marked_ids("addr=[::1]:9 name=+codis-order\n"), None);
    }
}
