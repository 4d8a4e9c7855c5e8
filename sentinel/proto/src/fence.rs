//! The order fence as the shell sees it (`docs/design/0044-the-order-fence.md`).

use codis_core::copies::Verdict;
use codis_core::epoch::Epoch;

/// A command of the fence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// `CLIENT SETNAME`, with [`codis_core::orders::MARK`] behind the connection's usual name.
    Mark,
    /// `CLIENT SETNAME` with the usual name.
    Unmark,
    /// `CLIENT LIST`.
    List,
    /// `CLIENT KILL ID`, which skips the connection that sends it.
    Kill(u64),
    /// Forms of those three commands that have no effect on an unmarked connection.
    ProbeServer,
    /// `SENTINEL PROMISE` for no master.
    ProbePeer,
    /// `SENTINEL PROMISE <name>`.
    Promise(String),
    /// `SENTINEL RESIGN <name> <epoch>`.
    Resign(String, Epoch),
    /// `SENTINEL MASTER <name>`, for the verdict on a restart.
    Verdict(String),
    /// `CONFIG GET` of `appendfsync` and of the server's note.
    ReadFsync,
    /// `CONFIG SET appendfsync always`.
    RestoreFsync {
        /// `CONFIG REWRITE` follows, and may fail.
        saves: bool,
    },
    /// Forms of `CONFIG GET` and `CONFIG SET` that have no effect.
    ProbeFsync,
}

/// The result of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The command has succeeded.
    Done,
    /// The ids of all marked connections, including the sender's.
    Marked(Vec<u64>),
    /// The sentinel has no configuration and no binding vote above this epoch.
    Promised(Epoch),
    /// The receiver lacks the command, or has no readable verdict.
    Unsupported,
    /// The receiver denies the command to this user, which counts as a failure.
    Denied,
    /// Any other error. The request may be repeated.
    Failed,
    /// The answer to [`Request::Verdict`].
    Judged(Verdict),
    /// The answer to [`Request::ReadFsync`] of a server that needs a restore.
    Relaxed,
}
