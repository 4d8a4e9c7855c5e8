//! When two replies count as the same. Every difference that the test accepts is in this file.

use codis_bed::plain::Text;
use codis_core::resp::Value;

use super::Kind;
use super::sessions::Command;

const TROUBLESHOOTING: &str = include_str!("../../../../docs/troubleshooting.md");
/// The parts of errors by which that page lists the refusals of a sharded database.
const REFUSALS: [&str; 2] = [
    "CROSSSLOT Keys in request don't hash to the same slot",
    "concerns all groups: send it outside of the transaction",
];

/// The commands of the sessions that store temporary keys if their keys are on several groups.
const TRANSFERS: &str = "SUNION SINTER SDIFF SINTERCARD ZUNION ZDIFF PFCOUNT LCS";

/// Returns true for the error of a server that is full or cannot save.
fn is_unwell(reply: &Value) -> bool {
    let text = reply.as_error().unwrap_or_default();
    text.starts_with("OOM ") || text.starts_with("MISCONF ")
}

/// Returns true if a read has failed because no group accepts its temporary keys.
pub(super) fn is_refused_transfer(command: &Command, reply: &Value) -> bool {
    is_unwell(reply) && TRANSFERS.split(' ').any(|name| name == command.name())
}

/// Returns true for a documented refusal that names the remedy.
pub(super) fn is_refusal(reply: &Value) -> bool {
    let text = reply.as_error().unwrap_or_default();
    let is_documented = |part: &&str| text.contains(part) && TROUBLESHOOTING.contains(part);
    REFUSALS.iter().any(is_documented) && text.contains("codis-admin db ")
}

/// If the proxy has aborted a transaction for lack of code, returns a request whose reply shows
/// that this code is missing, and that reply. Redis would run the other commands.
pub(super) fn missing_code(queued: &[Command], reply: &Value) -> Option<(Vec<String>, Value)> {
    let cause = reply.as_error()?;
    let cause = cause.strip_prefix("EXECABORT Transaction discarded because of: ")?;
    let called = |name: &str| Some(&queued.iter().find(|it| it.name() == name)?.words[1]);
    if cause.starts_with("NOSCRIPT ") {
        let request = Command::new(&format!("SCRIPT EXISTS {}", called("EVALSHA")?));
        return Some((request.words, Value::array([Value::Integer(0)])));
    }
    called("FCALL").filter(|_| cause == "ERR Function not found")?;
    Some((Command::new("FUNCTION LIST").words, Value::array([])))
}

/// Compares the replies to `command`. For `EXEC`, `queued` has the commands of the transaction.
pub(super) fn is_same(
    command: &Command,
    queued: &[Command],
    got: &Value,
    expected: &Value,
) -> bool {
    if got == expected {
        return true;
    }
    if is_unwell(expected) {
        // The proxy queues a transaction and answers `PING` itself, and finds some mistakes first.
        return matches!(got.text().as_str(), "QUEUED" | "PONG") || got.as_error().is_some();
    }
    match (command.name(), got, expected) {
        // The proxy names the error that a server has returned in place of `QUEUED`.
        ("EXEC", Value::Error(got), Value::Error(expected)) => {
            let cause = got.strip_prefix(b"EXECABORT Transaction discarded because of: ");
            expected.starts_with(b"EXECABORT ")
                && cause.is_some_and(|it| it.starts_with(b"OOM ") || it.starts_with(b"MISCONF "))
        }
        ("EXEC", Value::Array(Some(got)), Value::Array(Some(expected))) => {
            let mut parts = queued.iter().zip(got.iter().zip(expected));
            got.len() == expected.len() && parts.all(|(it, (a, b))| is_same(it, &[], a, b))
        }
        // The subscribers of another proxy count as one.
        ("PUBLISH" | "SPUBLISH", Value::Integer(got), Value::Integer(expected)) => {
            (1..=*expected).contains(got)
        }
        // They describe the server and the connection.
        ("HELLO", Value::Map(_), Value::Map(_)) => true,
        ("RANDOMKEY", Value::Bulk(Some(key)), Value::Bulk(Some(_))) => key.starts_with(b"{"),
        ("KEYS" | "SMEMBERS" | "SUNION" | "SINTER" | "SDIFF", ..) => {
            sorted(got) == sorted(expected)
        }
        ("PUBSUB", ..) if command.words[1] == "CHANNELS" => sorted(got) == sorted(expected),
        _ => false,
    }
}

/// Orders the confirmations of an `UNSUBSCRIBE` without arguments, which come in the order of a
/// hash table. Their counts stay in place.
pub(super) fn order_confirmations(frames: &mut [Value]) {
    let name = |frame: &Value| frame.as_array()?.get(1).cloned();
    let mut names: Vec<_> = frames.iter().filter_map(name).collect();
    names.sort_by_key(debug);
    for (frame, name) in frames.iter_mut().zip(names) {
        if let Value::Array(Some(parts)) | Value::Push(parts) = frame {
            parts[1] = name;
        }
    }
}

/// Orders the copies of one message for several patterns. In a sharded database, also messages that
/// were published in one step, since they may come from different groups.
pub(super) fn order_messages(messages: &mut [Value], kind: Kind) {
    let payload = |message: &Value| message.as_array()?.last().cloned();
    for unordered in messages.chunk_by_mut(|a, b| kind == Kind::Sharded || payload(a) == payload(b))
    {
        unordered.sort_by_key(debug);
    }
}

fn sorted(reply: &Value) -> Value {
    let mut reply = reply.clone();
    if let Value::Array(Some(elements)) | Value::Set(elements) = &mut reply {
        elements.sort_by_key(debug);
    }
    reply
}

fn debug(value: &Value) -> String {
    format!("{value:?}")
}
