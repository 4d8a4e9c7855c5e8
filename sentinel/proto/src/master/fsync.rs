//! What a sentinel has learned of one server's `appendfsync`.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::fence::{Request, Response};
use crate::ids::{CommandId, LinkId};
use crate::link::{RETRY_PERIOD, Step};
use crate::schedule::MasterId;

/// How often the rights for a restore are tested. They can change at run time.
const PROBE_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Fsync {
    /// The last read or restore that was sent.
    asked: Option<CommandId>,
    retry_at: Time,
    /// The last one that was answered, and whether the server was relaxed after it.
    reading: Option<(CommandId, bool)>,
    /// The last probe, and the run that it was sent to.
    probe: Option<(CommandId, String)>,
    probe_at: Time,
    /// The run that has accepted the last conclusive probe.
    restorable: Option<String>,
}

impl Fsync {
    /// Returns the last answered read or restore and whether the server was then relaxed, if it
    /// was sent after the command `after`.
    pub(crate) fn reading_after(&self, after: CommandId) -> Option<(CommandId, bool)> {
        self.reading.filter(|(id, _)| *id > after)
    }

    pub(crate) fn is_restorable(&self, run_id: &str) -> bool {
        self.restorable.as_deref() == Some(run_id)
    }

    /// Sends a read or a restore, unless one is in flight or has just failed. Returns true if so.
    pub(crate) fn ask(&mut self, core: &mut Core, to: (MasterId, LinkId), it: Request) -> bool {
        let is_busy = core
            .link(to.1)
            .is_none_or(|link| link.waits_for(self.asked));
        if is_busy || core.now < self.retry_at {
            return false;
        }
        self.asked = send(core, to, it);
        self.asked.is_some()
    }

    /// Tests the rights for a restore at a new run, and then periodically.
    pub(crate) fn probe_if_due(&mut self, core: &mut Core, to: (MasterId, LinkId), run_id: &str) {
        let is_probed = self.probe.as_ref().is_some_and(|it| it.1 == run_id);
        if (!is_probed || core.now >= self.probe_at)
            && let Some(id) = send(core, to, Request::ProbeFsync)
        {
            self.probe = Some((id, run_id.to_owned()));
            // It is repeated soon unless it gets a conclusive answer.
            self.probe_at = core.now + PROBE_PERIOD / 10;
        }
    }

    /// Records a response, if it answers a request of this part.
    pub(crate) fn note_response(&mut self, now: Time, id: CommandId, response: &Response) {
        let has_failed = *response == Response::Failed;
        if self.asked == Some(id) && has_failed {
            self.retry_at = now + RETRY_PERIOD;
        } else if self.asked == Some(id) {
            // A server that denies the command was not relaxed with this sentinel's consent.
            self.reading = Some((id, *response == Response::Relaxed));
        } else if let Some((_, run_id)) = self.probe.as_ref().filter(|it| it.0 == id && !has_failed)
        {
            self.restorable = (*response == Response::Done).then(|| run_id.clone());
            self.probe_at = now + PROBE_PERIOD;
        }
    }
}

fn send(core: &mut Core, (master, link): (MasterId, LinkId), it: Request) -> Option<CommandId> {
    let link = core.links.get_mut(&link)?;
    link.request(&mut core.out, Step::Fsync(master), it)
}
