//! Relaxes and restores `appendfsync`, as [`codis_topom::servers::fsync`] decides.

use std::time::Duration;

use codis_core::fsync::{ALWAYS, RELAXED, Shown};
use codis_core::time::Time;
use codis_core::write_ack::WriteAck;
use codis_topom::servers::fsync::{self, goal};

use super::Process;
use super::routes::{Kind, Route};
use crate::wire::{Body, Server, ServerCall};

const ANSWER_MAX: Duration = Duration::from_secs(1);

/// What the polls show of one server.
#[derive(Debug)]
pub(crate) struct FsyncPoll {
    pub server: Server,
    pub run_id: String,
    pub shown: Shown,
    pub is_master: bool,
    pub is_linked: bool,
    pub is_relaxed: bool,
    /// The run ids that each sentinel lists, if it answers.
    pub restorable: Vec<Option<String>>,
}

impl Process {
    pub(super) fn update_fsync(&mut self, now: Time, poll: &FsyncPoll) -> Option<()> {
        let server = fsync::Server {
            run_id: &poll.run_id,
            shown: poll.shown,
            is_master: poll.is_master,
            is_linked: poll.is_linked,
        };
        let (cluster, addr) = (
            &self.machine.view()?.cluster,
            poll.server.addr().to_string(),
        );
        let restorable = Vec::from_iter(poll.restorable.iter().map(Option::as_deref));
        let goal = goal(cluster, WriteAck::Sync, (&addr, server), &restorable);
        let value = goal.change(if poll.is_relaxed { RELAXED } else { ALWAYS })?;
        // The machine counts its calls upwards, and ignores answers to others.
        self.tickets += 1;
        let id = u64::MAX - self.tickets;
        if value == RELAXED {
            return self.begin_fenced(id, now, &addr, None, ServerCall::Relax);
        }
        let (to, call, kind) = (poll.server, ServerCall::Restore, Kind::Order);
        let route = Route::Dashboard { id, kind };
        self.routes
            .ask(route, ANSWER_MAX, Body::Server { to, call });
        Some(())
    }
}
