//! A set without members confirms older writes only if their master still runs.
//!
//! A write can wait through an election. Its master may restart meanwhile, as the replica of a
//! server that another leader has promoted, and the proxy may not see its connection close. So the
//! master must answer on that connection after the leases of the new set have begun.

use std::cell::Cell;
use std::rc::Rc;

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
    pub fn is_proven(&self) -> bool {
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
