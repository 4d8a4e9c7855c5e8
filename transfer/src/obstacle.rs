//! Failures that a retry does not fix.

use codis_runtime::peer::Error;

/// Begins the error of a slot move that waits for the operator.
pub const STOPPED: &str = "the move is stopped";

/// A reason why a copy cannot succeed until the operator changes something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The source has keys in a database that a target lacks.
    #[error(
        "{target} has no database {db}, in which the source has keys: raise `databases` there and \
         allow SELECT, or move these keys to another database"
    )]
    NoDatabase {
        /// The address of the target.
        target: String,
        /// The database.
        db: u32,
    },
    /// The keys do not fit into a target.
    #[error(
        "{target} has too little room: the keys need about {} KiB, and {} KiB are free below \
         maxmemory; beyond that it {}: raise its maxmemory, or copy fewer keys",
        .needed >> 10,
        .free >> 10,
        if *.evicts { "evicts keys" } else { "refuses writes (OOM)" }
    )]
    NoRoom {
        /// The address of the target.
        target: String,
        /// The estimated memory of the keys, in bytes.
        needed: u64,
        /// The bytes left below `maxmemory`.
        free: u64,
        /// Whether the target evicts keys when it is full.
        evicts: bool,
    },
    /// A target evicted keys during the copy.
    #[error("{0} evicts keys because its memory is full: raise its maxmemory")]
    Evicted(String),
    /// A target refused a write for lack of memory.
    #[error("{0} refuses writes because its memory is full (OOM): raise its maxmemory")]
    Full(String),
    /// A target cannot read a value of the source.
    #[error(
        "{0} is too old for the data of the source, or lacks one of its modules: run the source's \
         version and modules there"
    )]
    Format(String),
    /// A server refuses the login or a command.
    #[error(
        "{server} refuses what the copy needs ({reason}): check the password, the user's ACL and \
         rename-command"
    )]
    Denied {
        /// The address of the server.
        server: String,
        /// The refusal, or the refused commands.
        reason: String,
    },
    /// Writes are paused at the source.
    #[error(
        "writes are paused at {0}, as after the cut-over of an earlier import: if its clients \
         have not moved to the product, run `CLIENT UNPAUSE` there and import again"
    )]
    Paused(String),
    /// Sentinels would replace a source whose writes are paused.
    #[error(
        "sentinels watch {server}: {}. They would take the pause of the cut-over for a failure \
         and promote a replica, whose writes never reach the product: run `SENTINEL REMOVE` for \
         this master on each of them, or stop them, and import again",
        .sentinels.join(", ")
    )]
    Watched {
        /// The address of the source.
        server: String,
        /// A description of each sentinel.
        sentinels: Vec<String>,
    },
}

impl Obstacle {
    /// Returns the obstacle behind an error of `server`, or `None` if a retry may succeed.
    pub fn of(server: &str, error: &Error) -> Option<Self> {
        let (server, reason) = match error {
            Error::WrongPassword { addr, reason } if !reason.contains("max number") => {
                (addr.as_str(), reason)
            }
            Error::Refused(reason) if is_denial(reason) => (server, reason),
            _ => return None,
        };
        Some(Self::Denied {
            server: server.to_owned(),
            reason: reason.clone(),
        })
    }

    /// Returns the obstacle behind the error reply of a target to a write.
    pub(crate) fn of_write(target: &str, reply: &str) -> Option<Self> {
        if reply.starts_with("OOM") {
            Some(Self::Full(target.to_owned()))
        } else if reply.contains("DUMP payload version") || reply.contains("Bad data format") {
            Some(Self::Format(target.to_owned()))
        } else {
            Self::of(target, &Error::Refused(reply.to_owned()))
        }
    }
}

/// Returns true if an error reply means that the command is disabled or forbidden.
pub fn is_denial(reply: &str) -> bool {
    let signs = ["NOPERM", "NOAUTH", "unknown command"];
    signs.iter().any(|sign| reply.contains(sign))
}
