//! Asks the other sentinels what they know against a parked master.

use std::time::Duration;

use codis_core::copies::{Hold, Verdict};
use codis_core::time::Time;

use super::Peers;
use crate::core::Core;
use crate::fence::{Request, Response};
use crate::ids::{CommandId, LinkId};
use crate::link::Step;
use crate::rules::copies::Answers;
use crate::schedule::MasterId;

/// The time between two questions. A peer can gain evidence at any time, as when a standby boots.
const ASK_PERIOD: Duration = Duration::from_millis(200);
/// An older answer does not count, for the same reason.
const ANSWER_LASTS: Duration = Duration::from_secs(2);

/// The last question to a peer, and its last answer.
#[derive(Debug, Default)]
pub(super) struct Questions {
    asked: Option<CommandId>,
    repeat_at: Time,
    answered: Option<(Time, Verdict)>,
    /// When it has last answered without a readable verdict. It may have evidence.
    unreadable_at: Option<Time>,
}

impl Questions {
    fn verdict(&self, core: &Core, run_id: &str) -> Option<&Verdict> {
        let (at, verdict) = self.answered.as_ref()?;
        (verdict.run_id == run_id && core.age(*at) < ANSWER_LASTS).then_some(verdict)
    }
}

impl Peers {
    /// Asks each peer that is due. Returns when to call this again.
    pub(crate) fn ask_verdicts(&mut self, core: &mut Core, master: MasterId, name: &str) -> Time {
        for peer in self.known.values_mut() {
            let questions = &mut peer.verdicts;
            if let Some(link) = core.links.get_mut(&peer.node.link)
                && !link.waits_for(questions.asked)
                && core.now >= questions.repeat_at
            {
                let request = Request::Verdict(name.to_owned());
                questions.asked = link.request(&mut core.out, Step::Verdict(master), request);
                questions.repeat_at = core.now + ASK_PERIOD;
            }
        }
        core.now + ASK_PERIOD
    }

    /// Records a peer's response. An error counts as silence, since it shows nothing.
    pub(crate) fn note_verdict(&mut self, now: Time, link: LinkId, response: &Response) {
        let mut peers = self.known.values_mut();
        let Some(peer) = peers.find(|peer| peer.node.link == link) else {
            return;
        };
        if let Response::Judged(verdict) = response {
            peer.verdicts.answered = Some((now, verdict.clone()));
        } else if *response == Response::Unsupported {
            peer.verdicts.unreadable_at = Some(now);
        }
    }

    /// Returns the recent verdicts on the run `run_id` of the master.
    pub(crate) fn verdicts(&self, core: &Core, run_id: &str) -> impl Iterator<Item = &Verdict> {
        let peers = self.known.values();
        peers.filter_map(move |peer| peer.verdicts.verdict(core, run_id))
    }

    /// Counts those verdicts. With `is_patient`, a peer that may be running is still awaited.
    pub(crate) fn count_verdicts(&self, core: &Core, run_id: &str, is_patient: bool) -> Answers {
        let hold = |verdict: &Verdict| verdict.copies.iter().map(|copy| copy.hold).max();
        let objects = |verdict: &Verdict| hold(verdict) == Some(Hold::Evidence);
        // A suspicion binds no other sentinel, but it is no permission either.
        let permits = |verdict: &&Verdict| hold(verdict) <= Some(Hold::Doubt);
        let verdicts = || self.verdicts(core, run_id);
        let mut unreadable = self
            .known
            .values()
            .filter_map(|it| it.verdicts.unreadable_at);
        let is_one_unreadable = unreadable.any(|at| core.age(at) < ANSWER_LASTS);
        let mut running = self.known.values().filter(|peer| !peer.node.is_lost(core));
        let is_one_silent = running.any(|peer| peer.verdicts.verdict(core, run_id).is_none());
        Answers {
            without_evidence: verdicts().filter(permits).count(),
            has_objection: is_one_unreadable || verdicts().any(objects),
            awaits_more: is_patient && is_one_silent,
        }
    }
}
