//! Failures that a retry does not fix.

use crate::caveats::Caveat;
use crate::error::{Error, Refusal};

/// Begins the error of a migration that waits for the operator. codis-admin matches this text.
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
    /// A target refused a value for its length.
    #[error(
        "{0} refuses a value of the source as too long, and may have a part of it: raise its \
         proto-max-bulk-len to that of the source"
    )]
    TooLong(String),
    /// A target has fewer replicas than its `min-replicas-to-write`.
    #[error(
        "{0} refuses writes for lack of replicas (NOREPLICAS): start or add its replicas, or \
         free its disk if the status shows disk-full"
    )]
    NoReplicas(String),
    /// A server is in a state in which it refuses the reads or writes of a copy.
    #[error("{server} refuses what the copy needs ({code}): {}", advice(.code))]
    State {
        /// The address of the server.
        server: String,
        /// The first word of its error reply.
        code: String,
    },
    /// A target accepts the version of a dump, but cannot decode its value.
    #[error(
        "{0} cannot restore a value of the source: load the source's modules there, or run the \
         source's version"
    )]
    Format(String),
    /// A key holds something that a target cannot store.
    #[error(
        "{target} cannot store the key {key} of database {db}, which {what}: run the source's \
         version there, or change or delete the key"
    )]
    Key {
        /// The address of the target.
        target: String,
        /// The database.
        db: u32,
        /// The key, with escapes for bytes that are not printable.
        key: String,
        /// What the key holds.
        what: Unsupported,
    },
    /// The copy may lack a part of its source, and the operator has not accepted that.
    #[error("{0}")]
    Caveat(Caveat),
    /// A target does not load a library of functions that the source has.
    #[error(
        "{target} does not load the source's function library `{name}` ({reason}): load the same \
         code there, or remove the library from the source with `FUNCTION DELETE`"
    )]
    Library {
        /// The address of the target.
        target: String,
        /// The name of the library.
        name: String,
        /// The error reply of the target, or the conflict.
        reason: String,
    },
    /// A node of a cluster has keys outside database 0, which its replication stream cannot show.
    #[error("{server} has keys in database {db}: of a cluster only database 0 can be copied")]
    ClusterDatabase {
        /// The address of the source.
        server: String,
        /// The database.
        db: u32,
    },
    /// The file of a [`Manifest`](crate::Manifest) cannot be written or read.
    #[error("the file with the names of copied keys failed: {0}; free space in TMPDIR, or set it")]
    Manifest(String),
    /// A source refuses all commands that show whether sentinels watch it.
    #[error(
        "{0} refuses PUBSUB, CLIENT LIST and SUBSCRIBE, so it is unknown whether sentinels watch \
         it and would promote a replica during the cut-over: allow one of these commands, or \
         import a backup of it"
    )]
    SentinelsUnknown(String),
    /// A server refuses the login or a command.
    #[error(
        "{server} refuses what the copy needs ({reason}): check the password, the user's ACL and \
         rename-command; docs/security.md lists the rights"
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
         have not moved to this cluster, run `CLIENT UNPAUSE` there and import again"
    )]
    Paused(String),
    /// Sentinels would replace a source whose writes are paused.
    #[error(
        "sentinels watch {server}: {}. They would take the pause of the cut-over for a failure \
         and promote a replica, whose writes never reach this cluster: run `SENTINEL SET NAME \
         down-after-milliseconds 86400000` on each of them, and try again. If no client asks them, \
         you can also run `SENTINEL REMOVE` for this master, or stop them",
        .sentinels.join(", ")
    )]
    Watched {
        /// The address of the source.
        server: String,
        /// A description of each sentinel.
        sentinels: Vec<String>,
    },
}

/// What a key holds that cannot be rebuilt by commands at a target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// A type that only a dump carries, by its name in the reply to `TYPE`.
    #[error("has the type {0}")]
    Type(String),
    /// TTLs of hash fields, at a target without them.
    #[error("has hash fields with a TTL")]
    FieldTtls,
    /// TTLs of set members, at a target without them.
    #[error("has set members with a TTL")]
    MemberTtls,
    /// Anything of an unknown server, at a target that refuses its dump.
    #[error("is only whole as a dump of the source's version")]
    Dump,
    /// A stream, at a target before Redis 6.2.
    #[error("is a stream")]
    Stream,
    /// State of a stream that only a dump carries.
    #[error("is a stream with idempotent producers, or with entries that XNACK released")]
    StreamState,
}

/// Returns how a state of a server is ended, by the code of its error replies.
fn advice(code: &str) -> &'static str {
    match code {
        "MISCONF" => "it cannot write to its disk; see its log, and fix the cause",
        "READONLY" | "MASTERDOWN" => "it is a replica; see codis-admin status",
        "LOADING" => "wait until it has loaded its data",
        _ => "wait until its script or command has ended",
    }
}

impl Obstacle {
    /// Returns the obstacle of a server whose error replies begin with the `code` of a state.
    pub(crate) fn of_state(server: &str, code: &str) -> Self {
        let (server, code) = (server.to_owned(), code.to_owned());
        match code.as_str() {
            "OOM" => Self::Full(server),
            "NOREPLICAS" => Self::NoReplicas(server),
            _ => Self::State { server, code },
        }
    }

    /// Returns the obstacle behind the error of a target's reply to a write.
    pub(crate) fn of_write(target: &str, error: &Error) -> Option<Self> {
        match error.refusal()? {
            Refusal::TooLong => Some(Self::TooLong(target.to_owned())),
            Refusal::OutOfMemory => Some(Self::Full(target.to_owned())),
            Refusal::DumpVersion | Refusal::DumpValue => Some(Self::Format(target.to_owned())),
            _ => error.obstacle(),
        }
    }
}
