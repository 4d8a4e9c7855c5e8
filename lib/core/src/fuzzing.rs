//! Properties that hold for any input. The fuzz targets and the tests share them.

use bytes::Bytes;

use crate::resp::{
    Limits, Protocol, ProtocolError, ReplyScanner, RequestScanner, Value, encode_command,
};

/// Limits low enough for short inputs to reach.
const TIGHT: Limits = Limits {
    array_len_max: 3,
    bulk_bytes_max: 8,
    inline_bytes_max: 8,
    depth_max: 2,
};

/// Scans the bytes as a request, whole and in pieces.
///
/// # Panics
/// A property is violated.
pub fn resp_request(bytes: &[u8]) {
    for limits in [Limits::default(), TIGHT] {
        let mut whole = RequestScanner::new(limits);
        let result = whole.scan(bytes);
        check_bounds(bytes, result, |prefix| {
            RequestScanner::new(limits).scan(prefix)
        });
        in_pieces(bytes, result, || {
            let mut scanner = RequestScanner::new(limits);
            let args = whole.args();
            move |prefix: &[u8], last| {
                let result = scanner.scan(prefix);
                assert!(
                    !last || scanner.args() == args,
                    "arguments differ in pieces"
                );
                result
            }
        });
        if let Ok(Some(len)) = result {
            check_request(&bytes[..len], &whole, limits);
        }
    }
}

/// How a word of an inline request is quoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quotes {
    /// Unquoted.
    None,
    /// Between single quotes.
    Single,
    /// Between double quotes.
    Double,
}

/// Writes words as an inline request, separated by `gap`. A word that cannot be written with its
/// requested quotes gets double quotes, which can express any byte.
pub(crate) fn write_inline(out: &mut Vec<u8>, words: &[(Vec<u8>, Quotes)], gap: &[u8]) {
    for (n, (word, quotes)) in words.iter().enumerate() {
        if n > 0 {
            out.extend(gap);
        }
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b"\"'*".contains(byte);
        let in_single = |byte: &u8| !matches!(byte, b'\n' | b'\\');
        match quotes {
            Quotes::None if !word.is_empty() && word.iter().all(is_plain) => out.extend(word),
            Quotes::Single if word.iter().all(in_single) => {
                out.push(b'\'');
                for byte in word {
                    let escape = (*byte == b'\'').then_some(b'\\');
                    out.extend(escape.into_iter().chain([*byte]));
                }
                out.push(b'\'');
            }
            Quotes::None | Quotes::Single | Quotes::Double => {
                out.push(b'"');
                for byte in word {
                    match byte {
                        b'"' | b'\\' => out.extend([b'\\', *byte]),
                        b'\n' => out.extend(b"\\n"),
                        b' '..=b'~' => out.push(*byte),
                        other => out.extend(format!("\\x{other:02x}").into_bytes()),
                    }
                }
                out.push(b'"');
            }
        }
    }
    out.extend(b"\r\n");
}

/// Writes the bytes as the words of an inline request, and parses them back. The first byte of each
/// word selects its quotes.
///
/// # Panics
/// A property is violated.
pub fn inline_words(bytes: &[u8]) {
    let typed = bytes.split(|&byte| byte == 0xff).map(|part| {
        let quotes = match part.first() {
            Some(0..=84) => Quotes::None,
            Some(85..=169) => Quotes::Single,
            Some(_) | None => Quotes::Double,
        };
        (part.get(1..).unwrap_or_default().to_vec(), quotes)
    });
    let typed: Vec<_> = typed.collect();
    let mut line = Vec::new();
    write_inline(&mut line, &typed, b" ");
    resp_request(&line);
    let mut scanner = RequestScanner::new(Limits {
        inline_bytes_max: line.len(),
        ..Limits::default()
    });
    assert_eq!(scanner.scan(&line), Ok(Some(line.len())));
    let anew = scanner.unquoted(&line);
    let read = anew.as_ref().map_or(scanner.args().to_vec(), |anew| {
        let mut scanner = RequestScanner::new(Limits::default());
        assert_eq!(scanner.scan(anew), Ok(Some(anew.len())));
        scanner.args().to_vec()
    });
    let source = anew.as_ref().unwrap_or(&line);
    let read: Vec<&[u8]> = read.into_iter().map(|word| &source[word]).collect();
    let typed: Vec<&[u8]> = typed.iter().map(|(word, _)| &word[..]).collect();
    assert_eq!(read, typed, "{}", line.escape_ascii());
}

/// Scans the bytes as a reply, whole and in pieces, and reads its value.
///
/// # Panics
/// A property is violated.
pub fn resp_reply(bytes: &[u8]) {
    for limits in [Limits::default(), TIGHT] {
        let result = ReplyScanner::new(limits).scan(bytes);
        check_bounds(bytes, result, |prefix| {
            ReplyScanner::new(limits).scan(prefix)
        });
        in_pieces(bytes, result, || {
            let mut scanner = ReplyScanner::new(limits);
            move |prefix: &[u8], _| scanner.scan(prefix)
        });
        let parsed = Value::parse(bytes, &limits);
        match result {
            Ok(Some(len)) => {
                let (value, parsed_len) = parsed.expect("scanned").expect("complete");
                assert_eq!(parsed_len, len);
                let reply = Bytes::copy_from_slice(&bytes[..len]);
                assert_eq!(Value::of_reply(&reply), Ok(Some(value.clone())));
                check_value(&value, limits);
            }
            Ok(None) => assert_eq!(parsed, Ok(None)),
            Err(error) => assert_eq!(parsed, Err(error)),
        }
    }
}

/// Checks that a complete message lies within the input and is incomplete one byte earlier, and
/// that an error's offset lies within the input.
fn check_bounds(
    bytes: &[u8],
    result: Result<Option<usize>, ProtocolError>,
    scan: impl Fn(&[u8]) -> Result<Option<usize>, ProtocolError>,
) {
    match result {
        Ok(Some(len)) => {
            assert!(0 < len && len <= bytes.len(), "{len} of {}", bytes.len());
            assert_eq!(scan(&bytes[..len]), Ok(Some(len)));
            assert_eq!(scan(&bytes[..len - 1]), Ok(None));
        }
        Ok(None) => {}
        Err(error) => {
            assert!(error.offset <= bytes.len());
            let text = error.to_string();
            assert!(
                text.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
                "{text}"
            );
        }
    }
}

/// Checks that scanning in pieces has the same result as scanning the whole input.
fn in_pieces<F>(bytes: &[u8], whole: Result<Option<usize>, ProtocolError>, start: impl Fn() -> F)
where
    F: FnMut(&[u8], bool) -> Result<Option<usize>, ProtocolError>,
{
    for step in [1, 2, 7, 64] {
        let mut scan = start();
        let mut end = 0;
        loop {
            end = (end + step).min(bytes.len());
            let last = end == bytes.len();
            let result = scan(&bytes[..end], last);
            if last {
                assert_eq!(result, whole, "in steps of {step}");
                break;
            }
            if result != Ok(None) {
                assert_eq!(result, whole, "in steps of {step}, after {end}");
                // The result stays the same, whatever follows.
                assert_eq!(scan(bytes, true), whole);
                break;
            }
        }
    }
}

/// Checks that the arguments lie in order within the request, and survive re-encoding.
fn check_request(request: &[u8], scanner: &RequestScanner, limits: Limits) {
    let mut end = 0;
    for arg in scanner.args() {
        // In an inline request, at least one byte follows the last argument.
        assert!(end <= arg.start && arg.start <= arg.end && arg.end < request.len());
        end = arg.end;
    }
    let args: Vec<&[u8]> = scanner
        .args()
        .iter()
        .map(|arg| &request[arg.clone()])
        .collect();
    if args.is_empty() {
        assert!(scanner.is_inline());
        return;
    }
    let mut anew = Vec::new();
    encode_command(&mut anew, &args);
    let mut second = RequestScanner::new(Limits {
        array_len_max: limits.array_len_max.max(args.len()),
        bulk_bytes_max: limits.bulk_bytes_max.max(request.len()),
        ..limits
    });
    assert_eq!(second.scan(&anew), Ok(Some(anew.len())));
    assert!(second.args().iter().map(|arg| &anew[arg.clone()]).eq(args));
}

/// Checks that a parsed value survives a round trip in both protocol versions. (A lone CR in a line
/// is not preserved.)
fn check_value(value: &Value, limits: Limits) {
    // A long error is a bulk string in one version and a line in the other.
    let limits = Limits {
        inline_bytes_max: limits.inline_bytes_max.max(limits.bulk_bytes_max),
        ..limits
    };
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let written = value.to_bytes_as(protocol);
        let again = Value::parse(&written, &limits)
            .expect("written")
            .expect("complete");
        assert_eq!(again.1, written.len());
        assert_eq!(again.0.to_bytes_as(protocol), written);
    }
}
