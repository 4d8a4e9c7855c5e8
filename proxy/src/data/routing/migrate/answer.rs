//! Interprets the replies of a migration's source to the steps of a request.
//!
//! Error texts are those of Codis 3.2, and follow the prefix `ERR handle request, `.

/// What a reply to one step means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepResult {
    /// The key does not exist at the source.
    Gone,
    /// The key is being migrated.
    Busy,
    /// The command ran; its own reply starts at this byte.
    Ran(usize),
    /// The server refuses writes: it is out of memory, or cannot save.
    Full(String),
    /// The server does not reach the target.
    Unreachable(String),
    /// Anything else.
    Failed(String),
}

/// Reads the reply to `SLOTSMGRTTAGONE`.
pub(crate) fn moved(reply: &[u8]) -> StepResult {
    let failed = |why: &str| StepResult::Failed(format!("bad slotsmgrt resp: {why}"));
    match kind(reply) {
        Kind::Integer => StepResult::Gone,
        Kind::Error => {
            let text = line(reply);
            let is_unreachable =
                text.starts_with("IOERR ") || text.starts_with("ERR Can't connect to target node");
            if is_unreachable {
                StepResult::Unreachable(format!("bad slotsmgrt resp: {text}"))
            } else {
                failed(&text)
            }
        }
        other => failed(&format!("should be integer, but got {}", other.name())),
    }
}

/// Reads the reply to `SLOTSMGRT-EXEC-WRAPPER`.
pub(crate) fn wrapped(reply: &[u8]) -> StepResult {
    let failed = |why: &str| StepResult::Failed(format!("bad slotsmgrt-exec-wrapper resp: {why}"));
    match kind(reply) {
        Kind::Array => {}
        Kind::Error => {
            let text = line(reply);
            if text.starts_with("OOM ") || text.starts_with("MISCONF ") {
                return StepResult::Full(format!("bad slotsmgrt-exec-wrapper resp: {text}"));
            }
            return failed(&text);
        }
        other => return failed(&format!("should be integer, but got {}", other.name())),
    }
    let count: i64 = line(reply).parse().unwrap_or(0);
    if count != 2 {
        return failed(&format!("array.len = {}", count.max(0)));
    }
    let first = &reply[header(reply)..];
    let (what, value) = (kind(first), line(first));
    let [digit] = value.as_bytes() else {
        let (what, len) = (what.name(), value_len(first, &value));
        return failed(&format!(
            "type(array[0]) = {what}, len(array[0].value) = {len}"
        ));
    };
    if what != Kind::Integer {
        let (what, len) = (what.name(), value_len(first, &value));
        return failed(&format!(
            "type(array[0]) = {what}, len(array[0].value) = {len}"
        ));
    }
    let at = reply.len() - first.len() + header(first);
    match digit {
        b'0' => StepResult::Gone,
        b'1' => StepResult::Busy,
        b'2' => StepResult::Ran(at),
        other => failed(&format!(
            "[{}] {}",
            char::from(*other),
            text_of(&reply[at..])
        )),
    }
}

/// Reads the reply to `EXISTS`: how many of the keys are there.
pub(crate) fn counted(reply: &[u8]) -> Option<u64> {
    match kind(reply) {
        Kind::Integer => line(reply).parse().ok(),
        Kind::Simple | Kind::Error | Kind::Bulk | Kind::Array => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Simple,
    Error,
    Integer,
    Bulk,
    Array,
}

impl Kind {
    /// Returns the name that Codis 3.2 uses in errors.
    const fn name(self) -> &'static str {
        match self {
            Kind::Simple => "<string>",
            Kind::Error => "<error>",
            Kind::Integer => "<int>",
            Kind::Bulk => "<bulkbytes>",
            Kind::Array => "<array>",
        }
    }
}

fn kind(reply: &[u8]) -> Kind {
    match reply.first() {
        Some(b'-') => Kind::Error,
        Some(b':') => Kind::Integer,
        Some(b'$') => Kind::Bulk,
        Some(b'*') => Kind::Array,
        _ => Kind::Simple,
    }
}

/// Bytes of the first line, its end included.
fn header(reply: &[u8]) -> usize {
    let end = reply.iter().position(|byte| *byte == b'\n');
    end.map_or(reply.len(), |end| end + 1)
}

/// The first line, without the type and the line end.
fn line(reply: &[u8]) -> String {
    let first = &reply[..header(reply)];
    let text = first.get(1..).unwrap_or_default();
    String::from_utf8_lossy(text).trim_end().to_owned()
}

/// Returns the length of a value as Codis 3.2 counts it; for a bulk string, that of its content.
fn value_len(reply: &[u8], first_line: &str) -> usize {
    match kind(reply) {
        Kind::Bulk => first_line.parse().unwrap_or(0),
        Kind::Array => 0,
        Kind::Simple | Kind::Error | Kind::Integer => first_line.len(),
    }
}

/// Returns the text of a scalar reply.
fn text_of(reply: &[u8]) -> String {
    match kind(reply) {
        Kind::Bulk => {
            let body = &reply[header(reply)..];
            String::from_utf8_lossy(body).trim_end().to_owned()
        }
        Kind::Array => String::new(),
        Kind::Simple | Kind::Error | Kind::Integer => line(reply),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each reply to a move has the result and the error text of Codis 3.2.
    #[test]
    fn replies_to_a_move_are_read_as_in_codis() {
        assert_eq!(moved(b":1\r\n"), StepResult::Gone);
        assert_eq!(moved(b":0\r\n"), StepResult::Gone);
        assert_eq!(moved(b":-1\r\n"), StepResult::Gone);
        let rows = [
            ("-ERR x y\r\n", "bad slotsmgrt resp: ERR x y"),
            (
                "+OK\r\n",
                "bad slotsmgrt resp: should be integer, but got <string>",
            ),
            (
                "$1\r\na\r\n",
                "bad slotsmgrt resp: should be integer, but got <bulkbytes>",
            ),
            (
                "*0\r\n",
                "bad slotsmgrt resp: should be integer, but got <array>",
            ),
        ];
        for (reply, text) in rows {
            assert_eq!(moved(reply.as_bytes()), StepResult::Failed(text.to_owned()));
        }
        let refused = b"-IOERR error or timeout writing to target\r\n";
        assert!(matches!(moved(refused), StepResult::Unreachable(text)
            if text == "bad slotsmgrt resp: IOERR error or timeout writing to target"));
    }

    /// Each reply to a wrapped command has the result and the error text of Codis 3.2.
    #[test]
    fn replies_to_a_wrapped_command_are_read_as_in_codis() {
        assert_eq!(wrapped(b"*2\r\n:0\r\n-ERR absent\r\n"), StepResult::Gone);
        assert_eq!(wrapped(b"*2\r\n:1\r\n-ERR moving\r\n"), StepResult::Busy);
        let ran = b"*2\r\n:2\r\n$1\r\nv\r\n";
        assert_eq!(wrapped(ran), StepResult::Ran(8));
        assert_eq!(&ran[8..], b"$1\r\nv\r\n");
        let rows = [
            ("*2\r\n:3\r\n-ERR what\r\n", "[3] ERR what"),
            ("*2\r\n:7\r\n$4\r\nwhat\r\n", "[7] what"),
            (
                "*2\r\n:-1\r\n-ERR invalid command specified (X)\r\n",
                "type(array[0]) = <int>, len(array[0].value) = 2",
            ),
            (
                "*2\r\n$1\r\n0\r\n:1\r\n",
                "type(array[0]) = <bulkbytes>, len(array[0].value) = 1",
            ),
            ("*1\r\n:0\r\n", "array.len = 1"),
            ("*0\r\n", "array.len = 0"),
            ("*-1\r\n", "array.len = 0"),
            ("-ERR no\r\n", "ERR no"),
            (":1\r\n", "should be integer, but got <int>"),
        ];
        for (reply, text) in rows {
            let text = format!("bad slotsmgrt-exec-wrapper resp: {text}");
            assert_eq!(wrapped(reply.as_bytes()), StepResult::Failed(text));
        }
        let full = b"-OOM command not allowed when used memory > 'maxmemory'.\r\n";
        assert!(matches!(wrapped(full), StepResult::Full(text)
            if text.starts_with("bad slotsmgrt-exec-wrapper resp: OOM command")));
    }

    proptest! {
        /// No input makes the parser panic.
        #[test]
        fn any_reply_is_read(reply in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = (moved(&reply), wrapped(&reply), counted(&reply));
            let mut array = b"*2\r\n".to_vec();
            array.extend(&reply);
            if let StepResult::Ran(at) = wrapped(&array) {
                prop_assert!(at <= array.len());
            }
        }
    }
}
