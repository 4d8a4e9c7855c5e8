//! The entry points of the order fence.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::orders::Promise;
use codis_core::time::Time;

use crate::effect::Effect;
use crate::fence::Response;
use crate::ids::{CommandId, LinkId};
use crate::link::{Purpose, Step};
use crate::machine::{Machine, OrderError};
use crate::rules::fence;
use crate::schedule::Key;

impl Machine {
    /// Returns the next effect for the shell to execute.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.core.out.pop()
    }

    /// Handles the result of an [`Effect::Request`].
    pub fn handle_response(&mut self, now: Time, link: LinkId, id: CommandId, response: Response) {
        self.enter(now);
        self.note_response(link, id, &response);
        self.settle();
    }

    fn note_response(&mut self, link_id: LinkId, id: CommandId, response: &Response) {
        let core = &mut self.core;
        let Some(link) = core.links.get_mut(&link_id) else {
            return;
        };
        let Some(Purpose::Fence(step)) = link.pending.remove(&id) else {
            return;
        };
        link.note_response(core.now, &core.out, step, id, response);
        match step {
            Step::Promise(master) => {
                if let Some(master) = self.masters.get_mut(&master) {
                    master.peers.note_promise(link_id, id, response);
                }
                core.touch(Key::Master(master));
            }
            Step::Verdict(master) => {
                if let Some(master) = self.masters.get_mut(&master) {
                    master.peers.note_verdict(core.now, link_id, response);
                }
                core.touch(Key::Master(master));
            }
            Step::Fsync(master) => {
                if let Some(master) = self.masters.get_mut(&master) {
                    master.note_fsync(core.now, id, response);
                }
                core.touch(Key::Master(master));
            }
            Step::Mark | Step::Close => core.touch_users(link_id),
            Step::Unmark | Step::Probe | Step::Resign => {}
        }
    }

    /// Answers `SENTINEL PROMISE` with the higher of the config epoch and the last binding vote.
    ///
    /// # Errors
    /// The name is not monitored, or this sentinel may have forgotten a vote.
    pub fn promise(&mut self, now: Time, name: &str) -> Result<Epoch, OrderError> {
        self.enter(now);
        let master = self.names.get(name).and_then(|id| self.masters.get_mut(id));
        let promise = master.map(|master| {
            // An open vote blocks the sender's order, and its leader may be gone.
            master.plan_confirmation(&mut self.core);
            fence::promise(master.voter(&self.core))
        });
        self.settle();
        match promise {
            Some(Promise::Epoch(epoch)) => Ok(epoch),
            Some(_) => Err(OrderError::Rejoining),
            None => Err(OrderError::NoSuchMaster),
        }
    }

    /// Handles `SENTINEL RESIGN`: the leader of `epoch` has stopped without a result.
    pub fn note_resignation(&mut self, now: Time, name: &str, epoch: Epoch) {
        self.enter(now);
        if let Some(master) = self.names.get(name).and_then(|id| self.masters.get_mut(id)) {
            master.note_resignation(&mut self.core, epoch);
        }
        self.settle();
    }

    /// Returns the run ids of the replicas at which this sentinel can restore `appendfsync`.
    pub fn restorable(&self, name: &str) -> Vec<&str> {
        let master = self.names.get(name).and_then(|id| self.masters.get(id));
        master.map_or_else(Vec::new, |master| master.restorable(&self.core))
    }

    /// Returns the servers and sentinels of a master that lack or deny the commands of the fence;
    /// `None` if its orders are not fenced at all.
    pub fn unfenced(&self, name: &str) -> Option<Vec<Addr>> {
        let (core, master) = (&self.core, self.masters.get(self.names.get(name)?)?);
        let refusing = master
            .nodes()
            .filter(|node| node.supports_fence(core) == Some(false));
        master
            .uses_fence()
            .then(|| refusing.map(|node| node.shown.clone()).collect())
    }

    /// Returns true if [`Self::denying_fence`] is complete.
    pub fn has_tested_fence(&self, name: &str) -> bool {
        let master = self.names.get(name).and_then(|id| self.masters.get(id));
        master.is_some_and(|it| it.has_tested_fence(&self.core))
    }

    /// Returns the servers and sentinels of a master that deny a right of the fence.
    pub fn denying_fence(&self, name: &str) -> Vec<Addr> {
        let master = self.names.get(name).and_then(|id| self.masters.get(id));
        let master = master.filter(|it| it.tests_fence());
        let nodes = master.into_iter().flat_map(|it| it.nodes());
        let denying = nodes.filter(|node| node.denies_fence(&self.core));
        denying.map(|node| node.shown.clone()).collect()
    }
}
