//! Rejoining after the record of past votes was lost.
//!
//! A sentinel whose state was lost or damaged may have voted in an epoch that it no longer knows.
//! If it voted in that epoch again, two leaders could each have a majority. It therefore abstains
//! until it is certain to know every epoch in which its lost vote can count.
//!
//! Let `voters` be the number of sentinels of a master, and `needed` the votes that elect a leader.
//! A leader elected with the lost vote had at least `needed - 1` other votes, so any
//! `voters - needed + 1` other sentinels include one that took part. An election lasts at most
//! `election_timeout`. Once that time has passed since our start, all those votes have been cast,
//! and every later hello of those voters carries that epoch or a higher one. We resume voting after
//! such hellos from that many peers, and only above the epoch that they reported.
//!
//! The cost is that such a sentinel does not vote for about 10 s after it starts. If too many peers
//! are gone, it abstains until an operator removes them (`SENTINEL RESET`). A sentinel with no
//! peers and a quorum of 1 can conflict only with itself, so it just waits for the timeout.

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::master::Master;
use crate::rules::epochs::may_rejoin;

/// Returns the time by which every election from before our start has ended.
pub(crate) fn elections_end_at(core: &Core) -> Time {
    core.started + core.timing.election_timeout
}

/// Returns true if enough peers have sent a hello since [`elections_end_at`].
pub(crate) fn has_enough_hellos(core: &Core, master: &Master) -> bool {
    let late = master
        .peers
        .count_hellos(|hello| hello.at >= elections_end_at(core));
    // A voter that is cut off is never discovered, and may be the only one that knows the last
    // election. A group without any election can start while one sentinel is down.
    let voters = match master.config.epoch() {
        Epoch::ZERO => master.peers.voters(),
        _ => master.voters(),
    };
    may_rejoin(late, voters, master.quorum as usize).is_empty()
}
