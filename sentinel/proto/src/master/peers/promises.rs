//! Asks the other sentinels whether a later leader may exist, before an order is sent.

use codis_core::epoch::Epoch;
use codis_core::orders::Promise;
use codis_core::time::Time;

use super::Peers;
use crate::core::Core;
use crate::fence::{Request, Response};
use crate::ids::{CommandId, LinkId};
use crate::link::{RETRY_PERIOD, Step};
use crate::schedule::MasterId;

/// The last `SENTINEL PROMISE` that a peer was sent, and the last that it answered.
#[derive(Debug, Default)]
pub(super) struct Questions {
    asked: Option<CommandId>,
    repeat_at: Time,
    answered: Option<(CommandId, Promise)>,
}

impl Peers {
    /// Returns the answers to questions that were sent after the command `after`.
    pub(crate) fn promises(&self, after: CommandId) -> impl Iterator<Item = Promise> {
        let answers = self
            .known
            .values()
            .filter_map(|peer| peer.promises.answered);
        answers.filter_map(move |(question, promise)| (question > after).then_some(promise))
    }

    /// Asks each peer that was not asked after the command `after`, or whose answer is old.
    pub(crate) fn ask_promises(
        &mut self,
        core: &mut Core,
        master: MasterId,
        name: &str,
        after: CommandId,
    ) {
        for peer in self.known.values_mut() {
            let Some(link) = core.links.get_mut(&peer.node.link) else {
                continue;
            };
            let questions = &mut peer.promises;
            let is_outdated = !link.waits_for(questions.asked) && core.now >= questions.repeat_at;
            if questions.asked <= Some(after) || is_outdated {
                let request = Request::Promise(name.to_owned());
                questions.asked = link.request(&mut core.out, Step::Promise(master), request);
                questions.repeat_at = core.now + RETRY_PERIOD;
            }
        }
    }

    pub(crate) fn note_promise(&mut self, link: LinkId, question: CommandId, response: &Response) {
        let promise = match response {
            Response::Promised(epoch) => Promise::Epoch(*epoch),
            Response::Done
            | Response::Marked(_)
            | Response::Unsupported
            | Response::Denied
            | Response::Failed
            | Response::Judged(_)
            | Response::Relaxed => Promise::Unknown,
        };
        if let Some(peer) = self.known.values_mut().find(|peer| peer.node.link == link) {
            peer.promises.answered = Some((question, promise));
        }
    }

    /// Notifies the peers that the leader of `epoch` has stopped. One that misses this only waits
    /// longer.
    pub(crate) fn send_resignation(&self, core: &mut Core, name: &str, epoch: Epoch) {
        for peer in self.known.values() {
            if let Some(link) = core.links.get_mut(&peer.node.link) {
                let request = Request::Resign(name.to_owned(), epoch);
                link.request(&mut core.out, Step::Resign, request);
            }
        }
    }
}
