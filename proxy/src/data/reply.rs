//! The replies that the proxy makes by itself: one list, because their texts are an interface.

use bytes::Bytes;
use codis_core::command::CrossSlot;
use codis_core::pins::Pins;
use codis_core::units::TimeSpan;

/// A reply on its way to a client: borrowed from the read buffer of a backend, or owned.
#[derive(Debug)]
pub enum Reply<'a> {
    /// Copied when it is delivered; small.
    Slice(&'a [u8]),
    /// Shared without copying.
    Shared(Bytes),
}

impl Reply<'_> {
    /// The wire form.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Reply::Slice(slice) => slice,
            Reply::Shared(bytes) => bytes,
        }
    }

    /// The wire form, owned.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Reply::Slice(slice) => Bytes::copy_from_slice(slice),
            Reply::Shared(bytes) => bytes,
        }
    }
}

/// What a reply means besides its bytes. Worse outcomes compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    /// A backend answered, or the proxy answered a command of its own.
    Answered,
    /// The proxy does not forward such a request; the client is at fault.
    Refused,
    /// The proxy could not get an answer.
    Failed,
}

/// A command that changes which requests get replies, starting with itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyChange {
    On,
    Off,
    Skip,
    Reset,
}

/// An error of the proxy that ends a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub Bytes, pub Outcome);

impl Failure {
    /// The proxy could not get an answer.
    pub(crate) const fn failed(reply: Bytes) -> Self {
        Self(reply, Outcome::Failed)
    }

    /// The proxy does not run such a request.
    pub(crate) const fn refused(reply: Bytes) -> Self {
        Self(reply, Outcome::Refused)
    }
}

/// `+OK`.
pub(crate) const OK: Bytes = Bytes::from_static(b"+OK\r\n");
/// `+PONG`.
pub(crate) const PONG: Bytes = Bytes::from_static(b"+PONG\r\n");
/// Sent on accept when the limit of sessions is reached.
pub(crate) const MAX_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";
/// Sent on accept when too few descriptors are left.
pub(crate) const NO_FILES: &[u8] =
    b"-ERR max number of clients reached: the proxy is at its limit of open files\r\n";
/// Sent on accept before `start`.
pub(crate) const NOT_ONLINE: &[u8] = b"-ERR router is not online\r\n";
/// Sent in plaintext to a client that does not start a handshake on a TLS port.
pub(crate) const TLS_EXPECTED: &[u8] = b"-ERR this port requires TLS: enable TLS in the client\r\n";
/// Sent on accept at a TLS socket of systemd that no setting names.
pub(crate) const TLS_OFF: &[u8] = b"-ERR this port is not in use: check proxy_tls_addr\r\n";
/// The same for the socket of the Sentinel port.
pub(crate) const SENTINEL_OFF: &[u8] =
    b"-ERR this port is not in use: check proxy_sentinel_addr\r\n";
/// Sent to a session that did not authenticate.
pub(crate) const NO_AUTH: Bytes = Bytes::from_static(b"-NOAUTH Authentication required\r\n");
/// HELLO with a version that is not spoken.
pub(crate) const NO_PROTO: Bytes = Bytes::from_static(b"-NOPROTO unsupported protocol version\r\n");
/// The slot has no backend.
pub(crate) const SLOT_NOT_READY: Bytes =
    Bytes::from_static(b"-ERR handle request, slot is not ready, may be offline\r\n");
/// A command name of 0 or more than 64 bytes.
pub(crate) const BAD_COMMAND_LENGTH: Bytes =
    Bytes::from_static(b"-ERR handle request, bad command length, too short or too long\r\n");
/// The slot stayed locked for longer than a request may wait.
pub(crate) const SLOT_LOCKED: Bytes =
    Bytes::from_static(b"-ERR handle request, slot is locked for too long\r\n");

/// A key stayed in migration for longer than a request may wait.
pub(crate) const KEY_MOVING: Bytes =
    Bytes::from_static(b"-ERR handle request, key is being migrated for too long\r\n");
/// No more requests may wait for locked and migrating slots.
pub(crate) const SLOT_WAIT_FULL: Bytes = Bytes::from_static(
    b"-ERR handle request, too many requests wait for locked or migrating slots\r\n",
);

/// All exclusive connections to a server stayed in use.
pub(crate) const NO_EXCLUSIVE: Bytes = Bytes::from_static(
    b"-ERR too many clients watch keys of this group: retry later, or raise \
      backend_max_exclusive\r\n",
);
/// The database was pinned or unpinned while the request waited.
pub(crate) const PIN_CHANGED: Bytes = Bytes::from_static(
    b"-TRYAGAIN the database was pinned or unpinned; the request was not executed\r\n",
);
/// A request was bound to a connection that it can no longer take. It was not executed.
pub(crate) const REBOUND: Bytes = Bytes::from_static(
    b"-ERR handle response, backend conn failure, the connection to the master keeps changing\r\n",
);
/// A write that was delayed until after its client had closed the connection.
pub(crate) const ABANDONED: Bytes = Bytes::from_static(
    b"-ERR the write was not executed: it was delayed, and the client has closed the \
      connection\r\n",
);
/// The same for a read.
pub(crate) const ABANDONED_READ: Bytes = Bytes::from_static(
    b"-ERR the read was not executed: it was delayed, and the client has closed the connection\r\n",
);
/// A write in flight that the new master lacks, and that is not resent.
pub(crate) const WITHHELD: Bytes = Bytes::from_static(
    b"-ERR the write was not executed: its master has failed, and the proxy cannot safely resend \
      it. You may repeat it\r\n",
);
/// A write that its client has sent behind one that may be lost.
pub(crate) const BEHIND_HOLE: Bytes = Bytes::from_static(
    b"-ERR the write was not executed: an earlier write of this connection has failed with its \
      master. Handle that error first, and then repeat this write\r\n",
);
/// A script beyond the limit of the script cache.
pub(crate) const SCRIPT_TOO_LARGE: Bytes =
    Bytes::from_static(b"-ERR handle request, script is larger than 4 MiB\r\n");

/// The reply to `FUNCTION LOAD` of a migration's receipt.
pub(crate) const RESERVED_LIBRARY: Bytes = Bytes::from_static(
    b"-ERR the library name codis_copy_receipt is reserved for migrations: skip this library, or \
      rename its function of that name\r\n",
);

/// Replaces a reply that does not fit the memory for replies.
pub(crate) const TOO_LARGE: Bytes = Bytes::from_static(
    b"-ERR the reply is too large for session_max_buffered: request less at a time. The command \
      was executed, but its writes are not confirmed\r\n",
);

/// An error reply of any text; line breaks inside it become spaces.
pub(crate) fn error(text: &str) -> Bytes {
    let mut out = String::with_capacity(text.len() + 3);
    out.push('-');
    out.extend(
        text.chars()
            .map(|c| if c == '\r' || c == '\n' { ' ' } else { c }),
    );
    out.push_str("\r\n");
    Bytes::from(out)
}

/// Sent on accept at the plaintext port under `proxy_tls_only`.
pub(crate) fn tls_only(port: u16) -> Bytes {
    error(&format!(
        "ERR this proxy accepts only TLS: connect with TLS to port {port}"
    ))
}

/// A command that clients may not send.
pub(crate) fn not_allowed(name: &str) -> Bytes {
    error(&format!(
        "ERR handle request, command '{name}' is not allowed"
    ))
}

/// What a client can do about keys on several groups.
pub(crate) const CROSS_GROUP_REMEDY: &str =
    "put a common {tag} in the keys, or use a pinned database (codis-admin db pin)";

/// Returns an error that ends with the advice to use a pinned database, with the number of one.
pub(crate) fn name_database(error: &[u8], pins: &Pins) -> Option<Bytes> {
    let start = error.strip_suffix(b"pinned database (codis-admin db pin)\r\n")?;
    let (db, _) = pins.iter().next()?;
    let end = format!("pinned database, such as database {db} (codis-admin db list)\r\n");
    Some([start, end.as_bytes()].concat().into())
}

/// A request that needs its keys on one group.
pub(crate) fn cross_group() -> Bytes {
    error(&format!("{CrossSlot}: {CROSS_GROUP_REMEDY}"))
}

/// A wrong number of arguments.
pub(crate) fn wrong_arguments(name: &str) -> Bytes {
    error(&format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

/// A backend named by its address that the proxy does not know.
pub(crate) fn no_backend(addr: &str) -> Bytes {
    error(&format!("ERR backend server '{addr}' not found"))
}

/// A request that reached no backend, or a read whose reply got lost permanently.
pub(crate) fn backend_failure(reason: &str) -> Bytes {
    error(&format!(
        "ERR handle response, backend conn failure, {reason}"
    ))
}

/// A write that was sent and never answered.
pub(crate) fn outcome_unknown(reason: &str) -> Bytes {
    error(&format!(
        "ERR handle response, backend conn failure, outcome of the write is unknown: {reason}"
    ))
}

/// A request that has changed nothing, and whose reply a failover could contradict.
pub(crate) fn unconfirmed(reason: &str) -> Bytes {
    backend_failure(&format!("the reply is not confirmed: {reason}"))
}

/// Returns true for the error of a write that may have been executed.
pub(crate) fn may_have_run(error: &[u8]) -> bool {
    error.starts_with(outcome_unknown("").trim_ascii_end())
        || error.starts_with(b"-NOREPLICAS the master has executed")
}

/// Returns true for a null reply of either protocol.
pub(crate) fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

/// A write that too few replicas had in time.
pub(crate) fn no_replicas(replicas: u16, timeout: TimeSpan) -> Bytes {
    error(&format!(
        "NOREPLICAS the master has executed the write, but fewer than {replicas} replicas \
         confirmed it within {timeout}: a failover can undo it. Read before you repeat it"
    ))
}

/// How Redis begins the error for a transaction that has not run for a known reason.
pub(crate) const ABORTED: &str = "-EXECABORT Transaction discarded because of: ";

/// A transaction that has not run because of the error reply `cause`.
pub(crate) fn aborted(cause: &[u8]) -> Bytes {
    let cause = cause.strip_prefix(b"-").unwrap_or(cause);
    Bytes::from([ABORTED.as_bytes(), cause].concat())
}

/// A command in a transaction that has failed with the error reply `cause`.
pub(crate) fn not_queued(cause: &[u8]) -> Bytes {
    let start = b"-EXECABORT this command will not run: send DISCARD. Its transaction has got ";
    Bytes::from([start, &cause[1..]].concat())
}

/// The reply to `SENTINEL`, at a proxy with this Sentinel port.
pub(crate) fn no_sentinel(port: Option<u16>) -> Bytes {
    let advice = port.map_or_else(
        || "For Sentinel mode, set proxy_sentinel_addr".to_owned(),
        |port| format!("In Sentinel mode, connect to port {port}"),
    );
    error(&format!(
        "ERR handle request, command 'SENTINEL' is not allowed: connect to this proxy as to a \
         single Redis, without Sentinel mode. It follows failovers by itself. {advice}"
    ))
}

/// A request that is not RESP.
pub(crate) fn protocol_error(reason: &str) -> Bytes {
    error(&format!("ERR Protocol error: {reason}"))
}

/// A bulk string.
pub(crate) fn bulk(data: &[u8]) -> Bytes {
    let mut out = format!("${}\r\n", data.len()).into_bytes();
    out.extend_from_slice(data);
    out.extend_from_slice(b"\r\n");
    Bytes::from(out)
}

/// An integer.
pub(crate) fn integer(value: u64) -> Bytes {
    Bytes::from(format!(":{value}\r\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_single_lines() {
        assert_eq!(error("ERR a\r\nb"), Bytes::from_static(b"-ERR a  b\r\n"));
        assert_eq!(
            not_allowed("KEYS"),
            "-ERR handle request, command 'KEYS' is not allowed\r\n"
        );
        assert_eq!(bulk(b"ab"), "$2\r\nab\r\n");
    }
}
