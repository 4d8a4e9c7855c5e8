//! Coming back without the memory of one's votes.
//!
//! A sentinel whose state was lost or damaged may have voted in an epoch that it no longer knows.
//! If it voted in that epoch again, two leaders could have a majority each. So it gives no vote
//! before it must know of every epoch in which its former vote can count.
//!
//! Let `voters` be all sentinels of a master and `needed` the votes that elect. Whoever was elected
//! with the forgotten vote had at least `needed - 1` votes of others, so `voters - needed + 1`
//! others cannot all have stayed out of it. An attempt takes no longer than `election_timeout`,
//! so once that has passed since our start each of those votes was given, and the hello of each
//! voter from then on carries that epoch or a higher one. We vote again after such late hellos of
//! so many others, and only above the epoch that they told.
//!
//! The price: for some 10 s after such a start a sentinel does not vote, and when too many others
//! are gone it does not until an operator makes it forget them (`SENTINEL RESET`). A sentinel that
//! knows nobody and needs nobody (quorum 1) can only clash with itself: the time is enough for it.

use codis_core::time::Time;

use crate::core::Core;
use crate::machine::Machine;
use crate::master::Master;
use crate::master::peers::Peers;

/// Returns the time by which every election from before our start has ended.
pub(crate) fn elections_end_at(core: &Core) -> Time {
    core.started + core.timing.election_timeout
}

/// Returns true if enough peers have sent a hello since [`elections_end_at`].
pub(crate) fn has_enough_hellos(core: &Core, peers: &Peers, quorum: u32) -> bool {
    let late = peers.count_hellos(|hello| hello.at >= elections_end_at(core));
    let is_alone = peers.voters() == 1 && quorum == 1;
    // Only known voters count: the larger majority of a longer record must not lower the number.
    let needed = (peers.voters() / 2 + 1).max(quorum as usize);
    is_alone || late > peers.voters().saturating_sub(needed)
}

impl Machine {
    /// Whether votes are withheld because earlier ones may have been forgotten.
    pub fn is_rejoining(&self) -> bool {
        let forgot = |master: &Master| master.votes.is_abstaining();
        self.core.rejoining && (self.masters.is_empty() || self.masters.values().any(forgot))
    }

    /// Once all masters are clear, those to come are, too.
    pub(crate) fn rejoin(&mut self) {
        if self.core.rejoining && !self.is_rejoining() {
            self.core.rejoining = false;
            self.core.disk.want();
        }
    }
}
