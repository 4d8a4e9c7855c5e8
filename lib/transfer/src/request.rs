//! Requests to a [`Copier`](crate::Copier).

use std::fmt;

use bytes::Bytes;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use tokio::sync::oneshot;

use crate::error::Error;
use crate::obstacle::Obstacle;

/// A request to a copier.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug)]
pub enum Request {
    /// Copy slots to a server, and follow their changes. Answered when the copy is in sync, also at
    /// the replicas, but for the changes of the last milliseconds. Dropping the receiver of the
    /// answer ends the copy.
    Copy {
        slots: Vec<SlotId>,
        /// The address of the server.
        target: String,
        /// The number of all slots that are to leave the source, if it is known. When all are
        /// requested, the copy starts without waiting for more.
        queued: Option<usize>,
        done: Done,
    },
    /// Copy the last changes of slots that no client writes, also to the replicas of the target.
    /// After a success the slots are not followed.
    Complete { slots: Vec<SlotId>, done: Done },
    /// Read keys of followed slots again, and delete the copies of those that the source lacks.
    /// Answered when the reads are queued.
    Reread {
        db: u32,
        keys: Vec<Bytes>,
        done: Done,
    },
    /// Stop following slots. Answered when no command for them is in flight.
    Leave { slots: Vec<SlotId>, done: Done },
}

/// The sender for the result of a request.
pub type Done = oneshot::Sender<Result<(), Failure>>;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The slots are still followed, so the same request can succeed later.
    Late(String),
    /// The slots have no copy: they must be copied from the start.
    Lost(String),
    /// The slots have no copy, and another one would fail in the same way.
    Stopped(Obstacle),
}

impl Failure {
    /// Classifies an error that ended a copy.
    pub fn of(error: &Error) -> Self {
        error
            .obstacle()
            .map_or_else(|| Self::Lost(error.to_string()), Self::Stopped)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Late(why) | Self::Lost(why) => f.write_str(why),
            Self::Stopped(obstacle) => obstacle.fmt(f),
        }
    }
}

/// The servers of a copy and their logins.
#[derive(Debug)]
pub struct Route {
    /// The master that serves the slots.
    pub master: String,
    /// A replica of it, which is read instead if given.
    pub replica: Option<String>,
    /// The login of both.
    pub login: Login,
    /// The login of the targets.
    pub target_login: Login,
}
