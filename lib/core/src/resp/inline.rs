//! Inline requests: the plain lines that people and health checks send instead of a multi-bulk.
//!
//! Words are split as in redis-server. Most lines have no quotes, and then each word is a slice of
//! the line. In double quotes, `\n`, `\r`, `\t`, `\a`, `\b` and `\xHH` are escapes for a byte, and
//! any other character after a `\` stands for itself. In single quotes only `\'` is an escape. A
//! closing quote ends its word.

use std::ops::Range;

/// Returns true for a byte that is skipped between words.
const fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c)
}

/// Returns true for a byte that ends an unquoted word; vertical tabs and form feeds do not.
const fn ends_word(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// Calls `each` with the range of each word of a line without quotes.
pub(super) fn each_word(line: &[u8], mut each: impl FnMut(Range<usize>)) {
    let mut at = 0;
    while let Some(start) = next_word(line, at) {
        let len = line[start..].iter().position(|&byte| ends_word(byte));
        at = len.map_or(line.len(), |len| start + len);
        each(start..at);
    }
}

/// Where the next word begins.
fn next_word(line: &[u8], at: usize) -> Option<usize> {
    let skipped = line[at..].iter().position(|&byte| !is_blank(byte))?;
    Some(at + skipped)
}

/// Splits a line into unescaped words. Returns `None` if a quote is not closed, or a closing quote
/// is not followed by white space.
pub(super) fn unquote(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut at = 0;
    while let Some(start) = next_word(line, at) {
        let mut word = Vec::new();
        at = take_word(line, start, &mut word)?;
        words.push(word);
    }
    Some(words)
}

/// Reads the word that begins at `at`, and returns its end offset.
fn take_word(line: &[u8], mut at: usize, word: &mut Vec<u8>) -> Option<usize> {
    while let Some(&byte) = line.get(at) {
        match byte {
            b'"' | b'\'' => {
                let end = take_quoted(line, at + 1, byte, word)?;
                let is_last = line.get(end).is_none_or(|&behind| is_blank(behind));
                return is_last.then_some(end);
            }
            _ if ends_word(byte) => break,
            _ => word.push(byte),
        }
        at += 1;
    }
    Some(at)
}

/// Reads up to the closing `quote`, and returns the offset after it.
fn take_quoted(line: &[u8], mut at: usize, quote: u8, word: &mut Vec<u8>) -> Option<usize> {
    loop {
        let rest = line.get(at..)?;
        let (byte, len) = match *rest {
            [] => return None,
            [byte, ..] if byte == quote => return Some(at + 1),
            [b'\\', b'\'', ..] if quote == b'\'' => (b'\'', 2),
            [b'\\', b'x', high, low, ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex(high) << 4 | hex(low), 4)
            }
            [b'\\', escaped, ..] if quote == b'"' => (meant(escaped), 2),
            [byte, ..] => (byte, 1),
        };
        word.push(byte);
        at += len;
    }
}

/// The byte that a character after a `\` stands for.
const fn meant(escaped: u8) -> u8 {
    match escaped {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

/// The value of a hexadecimal digit.
const fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20) - b'a' + 10,
    }
}
