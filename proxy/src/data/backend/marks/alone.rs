//! A set without members confirms older writes only if their master still runs.
//!
//! A write can wait through an election. Its master may restart meanwhile, as the replica of a
//! server that another leader has promoted, and the proxy may not see its connection close. So the
//! master must answer on that connection after the leases of the new set have begun.

use std::cell::Cell;
use std::rc::Rc;

use codis_core::guard::Effect;

use crate::data::backend::conn::Conn;
use crate::data::backend::pool::Backends;
use crate::data::request::{Origin, Outcome, ReplyHandler, Request, raw};

/// One question whether the master still runs.
#[derive(Debug, Default)]
pub(super) struct Presence(Cell<Progress>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Unasked,
    Asked,
    Answered,
}

impl Presence {
    pub(crate) fn is_proven(&self) -> bool {
        self.0.get() == Progress::Answered
    }
}

impl ReplyHandler for Presence {
    /// An error reply proves it too.
    fn on_reply(&self, _: &[u8], outcome: Outcome) {
        self.0.set(match outcome == Outcome::Answered {
            true => Progress::Answered,
            false => Progress::Unasked,
        });
    }
}

impl Conn {
    /// Delivers the reads that were waiting when the set became too small to confirm anything,
    /// unless the operator demands a confirmation.
    pub(super) fn release_unconfirmable_reads(&self, backends: &Backends) {
        let is_short = (self.marks.state.borrow().set.as_ref()).is_some_and(|it| it.is_short());
        if !is_short || !backends.permit(self.backend).admits(Effect::Read) {
            return;
        }
        let reads = self.marks.take_if(|it| it.request.effect() == Effect::Read);
        reads.iter().for_each(|(_, it)| it.confirm(&self.address));
        if !reads.is_empty() {
            self.state.borrow_mut().resume();
            backends.check_drained();
        }
    }

    /// Sends the question, if one is due. A lease must last.
    pub(super) fn ask_presence(self: &Rc<Self>, backends: &Backends) {
        let presence = self.marks.state.borrow().presence.clone();
        if let Some(presence) = presence.filter(|it| it.0.get() == Progress::Unasked) {
            presence.0.set(Progress::Asked);
            let request = Request {
                origin: Origin::Internal(Some(presence)),
                ..Request::internal(raw::encode(&["PING"]), backends.local.now())
            };
            self.push(backends, request);
        }
    }
}
