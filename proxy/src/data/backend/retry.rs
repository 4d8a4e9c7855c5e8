//! Decides whether a request may be retried: the rules of failover, without I/O.
//!
//! A client has three guarantees. A request that was never sent waits for the new master. A read is
//! retried when the link broke, unless the server was too slow, or the read could see a later write
//! of its client. A request that may have written is sent again only with a proof that the new
//! master lacks it. Otherwise the client gets the error "outcome unknown".
//!
//! A slow read can block its master until the sentinels replace it, and would block the next one
//! too. A server answers a whole batch at once and serves many connections, so the position of a
//! request does not show whether it is the cause. Its command does: see [`may_block`].

use codis_core::command;
use codis_core::guard::{self, Effect, Fallback, Hazards};
use codis_core::in_sync::outcome::Risk;
use codis_core::resp::{Limits, RequestScanner};

use crate::data::reply;

/// Reads that take constant or logarithmic time for each argument, besides copying the reply.
const CHEAP_READS: &str = "DBSIZE EXISTS EXPIRETIME GEODIST GEOHASH GEOPOS GET GETBIT GETRANGE \
    HEXISTS HEXPIRETIME HGET HLEN HMGET HPEXPIRETIME HPTTL HSTRLEN HTTL LLEN MGET PEXPIRETIME \
    PTTL SCARD SISMEMBER SMISMEMBER STRLEN SUBSTR TOUCH TTL TYPE XLEN ZCARD ZCOUNT ZLEXCOUNT \
    ZMSCORE ZRANK ZREVRANK ZSCORE";

/// The same for writes.
const CHEAP_WRITES: &str = "APPEND DECR DECRBY EXPIRE EXPIREAT GEOADD GETDEL GETEX GETSET HDEL \
    HEXPIRE HINCRBY HINCRBYFLOAT HMSET HPEXPIRE HSET HSETEX HSETNX INCR INCRBY INCRBYFLOAT LMOVE \
    LPUSH LPUSHX MSET MSETNX PERSIST PEXPIRE PEXPIREAT PFADD PSETEX RPOPLPUSH RPUSH RPUSHX SADD \
    SET SETEX SETNX SMOVE SREM UNLINK XACK XADD ZADD ZINCRBY ZREM";
const FRAMING: &str = "MULTI SELECT EXEC";
/// Commands that run a client's code, decode its data, or publish. Those of modules count too.
const OPAQUE: &str = "EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO FUNCTION RESTORE PUBLISH \
    SPUBLISH VADD VREM VSETATTR";

/// How far a request got on a connection that is lost or no longer right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// No byte of it was sent.
    Nothing,
    /// The backend cannot have received all of it, so it cannot have run.
    Partly,
    /// It was sent, and no reply arrived.
    Whole,
    /// It was sent, the server then stopped answering, and this request may be the cause.
    Suspect,
    /// It was sent, and its reply timed out.
    Overdue,
}

/// What becomes of such a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is retried until its hold expires.
    Again,
    /// The client gets the error "outcome unknown".
    OutcomeUnknown,
    /// The client gets the error of the connection.
    Failed,
}

/// Returns the verdict on a request whose connection can no longer answer. `is_overtaken` is
/// [`Hazards::is_overtaken`].
pub(super) const fn judge_loss(effect: Effect, sent: Sent, is_overtaken: bool) -> Verdict {
    let is_suspect = match sent {
        Sent::Nothing | Sent::Partly => return Verdict::Again,
        Sent::Whole => false,
        Sent::Suspect | Sent::Overdue => true,
    };
    let hazards = Hazards {
        is_overtaken,
        is_suspect,
    };
    match guard::fallback(effect, None, hazards) {
        Fallback::Repeat => Verdict::Again,
        Fallback::Fail => Verdict::Failed,
        Fallback::Deliver | Fallback::Unknown => Verdict::OutcomeUnknown,
    }
}

/// Returns true unless all commands of the request are known to be too cheap to block a server.
pub(crate) fn may_block(raw: &[u8]) -> bool {
    !names(raw).all(|name| is_among(name, &[CHEAP_READS, FRAMING]))
}

/// Returns true if the time of a command depends only on the size of its request and reply.
pub(super) fn is_cheap_command(name: &[u8]) -> bool {
    is_among(name, &[CHEAP_WRITES, CHEAP_READS])
}

/// Returns the worst that a command of the request could do to a master.
pub(super) fn risk(raw: &[u8]) -> Risk {
    let of_command = |name: &[u8]| {
        let is_known = command::lookup(name).is_ok_and(|it| it.index().is_some());
        if !is_known || name.contains(&b'.') || is_among(name, &[OPAQUE]) {
            Risk::Opaque
        } else if is_among(name, &[CHEAP_WRITES, CHEAP_READS, FRAMING]) {
            Risk::Cheap
        } else {
            Risk::Slow
        }
    };
    names(raw).map(of_command).max().unwrap_or(Risk::Opaque)
}

/// Returns true if the server chooses a value for the write, by its clock, its state or at random.
///
/// A client of any proxy may have read the choice of the old master. A second run would make
/// another one, so one write would appear as two.
pub(super) fn generates_value(raw: &[u8]) -> bool {
    // The options before the id differ between versions. A field that looks like such an id only
    // costs the resend.
    let is_open_id = |word: &&[u8]| *word == b"*" || word.ends_with(b"-*");
    commands(raw).any(|words| match &words[..] {
        [name, _key, rest @ ..] if is_among(name, &["XADD"]) => rest.iter().any(is_open_id),
        [name, ..] => is_among(name, &["SPOP"]),
        [] => false,
    })
}

/// Returns the name of each command of a request. That of a malformed one is empty.
fn names(raw: &[u8]) -> impl Iterator<Item = &[u8]> {
    commands(raw).map(|words| words.first().copied().unwrap_or_default())
}

/// Returns the words of each command of a request. A malformed one has none.
fn commands(raw: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    let mut rest = Some(raw);
    std::iter::from_fn(move || {
        let (raw, mut scanner) = (rest.take()?, RequestScanner::new(Limits::default()));
        let Ok(Some(len)) = scanner.scan(raw) else {
            return Some(Vec::new());
        };
        rest = Some(&raw[len..]).filter(|it| !it.is_empty());
        Some(
            scanner
                .args()
                .iter()
                .map(|word| &raw[word.clone()])
                .collect(),
        )
    })
}

fn is_among(name: &[u8], lists: &[&str]) -> bool {
    let mut all = lists.iter().flat_map(|it| it.split(' '));
    all.any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
}

/// Returns true if an error reply proves that the server did not run the command because of its
/// role or state, so that the same request may run elsewhere or later: the old master was demoted
/// (`READONLY`), lost its own master (`MASTERDOWN`) or has just started (`LOADING`). The code alone
/// proves nothing, since a script that has written may end with an error of its own making.
pub(crate) fn is_not_executed(reply: &[u8]) -> bool {
    match reply.strip_prefix(b"-LOADING ") {
        Some(text) => text.ends_with(b" is loading the dataset in memory\r\n"),
        None => [
            &b"-READONLY You can't write against a read only "[..],
            b"-MASTERDOWN Link with MASTER is down",
        ]
        .iter()
        .any(|refusal| reply.starts_with(refusal)),
    }
}

/// Like [`is_not_executed`], but also for a refusal that `EXEC` or a script of Redis 6 quotes. That
/// suffices to stop a pipeline, but proves nothing: a script can make up the text.
pub(super) fn is_refused_by_role(reply: &[u8]) -> bool {
    let cause = reply.strip_prefix(reply::ABORTED.as_bytes());
    is_not_executed(reply)
        || cause.is_some_and(|cause| is_not_executed(&[b"-", cause].concat()))
        || (reply.starts_with(b"-ERR Error running script")
            && (1..reply.len()).any(|start| is_not_executed(&reply[start..])))
}

/// Returns true if a server has refused a command because it is full, busy, unable to save or short
/// of replicas. Scripts use codes such as `BUSY` too, so the text must be the server's.
pub(crate) fn is_out_of_service(reply: &[u8]) -> bool {
    let has = |part: &[u8]| reply.windows(part.len()).any(|it| it == part);
    reply.starts_with(b"-OOM command not allowed ")
        || reply.starts_with(b"-MISCONF ")
        || (reply.starts_with(b"-BUSY ") && has(b" is busy running a "))
        || lacks_replicas(reply)
}

/// Returns true if an error reply says that a master did not run a write because it has too few
/// replicas.
pub(crate) fn lacks_replicas(reply: &[u8]) -> bool {
    [
        &b"-NOREPLICAS Not enough good replicas to write.\r\n"[..],
        b"-NOREPLICAS Not enough good slaves to write.\r\n",
    ]
    .contains(&reply)
}

/// Returns true if a reply to `PING` shows that the server is alive. Errors count too: a server
/// with a full disk still serves reads, and one that is busy or loading will answer. The exceptions
/// are the errors after which a server closes the connection.
pub(crate) fn is_alive(reply: &[u8]) -> bool {
    [&b"-ERR max number of clients"[..], b"-DENIED "]
        .iter()
        .all(|refusal| !reply.starts_with(refusal))
}

/// Returns true if an error reply to `AUTH` or `SELECT` is permanent: a wrong password, or a
/// database that does not exist.
pub(crate) fn is_final(reply: &[u8]) -> bool {
    let passes = [&b"-BUSY "[..], b"-LOADING ", b"-MASTERDOWN "];
    is_alive(reply) && !passes.iter().any(|code| reply.starts_with(code))
}

/// Returns true if an error reply says that the server does not have the script that was called, so
/// that nothing ran. A script that has written may end with an error that begins like this.
pub(crate) fn lacks_script(reply: &[u8]) -> bool {
    [
        &b"-NOSCRIPT No matching script. Please use EVAL.\r\n"[..],
        b"-NOSCRIPT No matching script.\r\n",
    ]
    .contains(&reply)
}

/// Returns true if an error reply says that a key has another type.
pub(crate) fn is_wrong_type(reply: &[u8]) -> bool {
    reply.starts_with(b"-WRONGTYPE ")
}

/// Returns true if a call of a function that exists names more keys than it has arguments.
pub(crate) fn lacks_keys(reply: &[u8]) -> bool {
    reply.starts_with(b"-ERR Number of keys")
}

/// Returns true if an error reply says that the server lacks or forbids a command.
pub(crate) fn is_unsupported(reply: &[u8]) -> bool {
    reply.starts_with(b"-NOPERM") || reply.starts_with(b"-ERR unknown command")
}

/// Returns true if a reply to `HELLO 3` shows that the server never speaks RESP3, rather than not
/// now.
pub(crate) fn lacks_resp3(reply: &[u8]) -> bool {
    [&b"-ERR unknown command"[..], b"-NOPROTO"]
        .iter()
        .any(|code| reply.starts_with(code))
}

#[cfg(test)]
mod tests {
    use codis_core::command::Access;

    use super::*;
    use crate::data::request;

    const fn on_loss(access: Access, sent: Sent) -> Verdict {
        judge_loss(request::effect(access, true), sent, false)
    }

    #[test]
    fn generated_ids_and_random_choices_are_found_in_any_command_of_a_request() {
        for (lines, generates) in [
            ("XADD s * f v", true),
            ("xadd s NOMKSTREAM MAXLEN ~ 9 7-* f v", true),
            ("MULTI; INCR n; XADD s IDMPAUTO p * f v; EXEC", true),
            ("SPOP s 2", true),
            ("XADD * 7-1 f v", false),
            ("MULTI; SET SPOP *; XADD s 7-1 f v; EXEC", false),
        ] {
            let encode = |line: &str| request::raw::encode(&Vec::from_iter(line.split(' ')));
            let raw = Vec::from_iter(lines.split("; ").flat_map(encode));
            assert_eq!(generates_value(&raw), generates, "{lines}");
        }
    }

    #[test]
    fn a_quoted_refusal_stops_a_pipeline_but_allows_no_retry() {
        let script = "-ERR Error running script (call to f_1): @user_script:1: -";
        for quote in [script, reply::ABORTED] {
            let refusal = format!("{quote}READONLY You can't write against a read only replica.");
            assert!(is_refused_by_role(refusal.as_bytes()) && !is_not_executed(refusal.as_bytes()));
            assert!(!is_refused_by_role(format!("{quote}WRONGTYPE").as_bytes()));
        }
    }

    #[test]
    fn a_server_without_resp3_is_known_by_its_reply() {
        for (reply, lacks) in [
            ("-ERR unknown command 'HELLO'", true),
            (
                "-ERR unknown command `HELLO`, with args beginning with: `3`, ",
                true,
            ),
            ("-NOPROTO unsupported protocol version", true),
            (
                "-NOAUTH HELLO must be called with the client already authenticated",
                false,
            ),
            ("-NOPERM this user has no permissions", false),
            ("-LOADING Redis is loading the dataset in memory", false),
            ("%7", false),
        ] {
            assert_eq!(
                lacks_resp3(format!("{reply}\r\n").as_bytes()),
                lacks,
                "{reply}"
            );
        }
    }

    #[test]
    fn only_a_write_that_left_is_never_repeated() {
        for access in [Access::Read, Access::ReadMaster, Access::Write] {
            assert_eq!(on_loss(access, Sent::Nothing), Verdict::Again);
            assert_eq!(on_loss(access, Sent::Partly), Verdict::Again);
        }
        assert_eq!(on_loss(Access::Read, Sent::Whole), Verdict::Again);
        assert_eq!(on_loss(Access::ReadMaster, Sent::Whole), Verdict::Again);
        assert_eq!(on_loss(Access::Write, Sent::Whole), Verdict::OutcomeUnknown);
        for access in [Access::Read, Access::ReadMaster] {
            assert_eq!(on_loss(access, Sent::Overdue), Verdict::Failed);
        }
        assert_eq!(
            on_loss(Access::Write, Sent::Overdue),
            Verdict::OutcomeUnknown
        );
    }

    #[test]
    fn a_server_that_answers_and_keeps_the_connection_is_alive() {
        for reply in [
            "+PONG",
            "-LOADING Redis is loading the dataset in memory",
            "-MASTERDOWN Link with MASTER is down",
            "-MISCONF Redis is configured to save RDB snapshots, but it's currently unable to",
            "-BUSY Redis is busy running a script.",
            "-NOAUTH Authentication required.",
            "-NOPERM this user has no permissions to run the 'ping' command",
            "-ERR unknown command 'PING'",
        ] {
            assert!(is_alive(format!("{reply}\r\n").as_bytes()), "{reply}");
        }
        for reply in [
            "-ERR max number of clients reached",
            "-ERR max number of clients + cluster connections reached",
            "-DENIED Redis is running in protected mode",
        ] {
            assert!(!is_alive(format!("{reply}\r\n").as_bytes()), "{reply}");
        }
    }

    #[test]
    fn a_wrong_password_does_not_become_right_by_waiting() {
        for (reply, is_lasting) in [
            (
                "-WRONGPASS invalid username-password pair or user is disabled.",
                true,
            ),
            ("-ERR invalid password", true),
            ("-ERR DB index is out of range", true),
            ("-BUSY Redis is busy running a script.", false),
            ("-LOADING Redis is loading the dataset in memory", false),
            ("-ERR max number of clients reached", false),
        ] {
            assert_eq!(is_final(reply.as_bytes()), is_lasting, "{reply}");
        }
    }

    #[test]
    fn only_refusals_by_role_count_as_not_executed() {
        for reply in [
            "-READONLY You can't write against a read only replica.",
            "-READONLY You can't write against a read only slave.",
            "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
            "-LOADING Redis is loading the dataset in memory",
            "-LOADING Valkey is loading the dataset in memory",
        ] {
            assert!(
                is_not_executed(format!("{reply}\r\n").as_bytes()),
                "{reply}"
            );
        }
        for reply in [
            "-ERR x",
            "-OOM x",
            "-READONLYX",
            "-READONLY says the script",
            "-LOADING x",
            "+OK",
            "-NOREPLICAS x",
        ] {
            assert!(
                !is_not_executed(format!("{reply}\r\n").as_bytes()),
                "{reply}"
            );
        }
    }
}
