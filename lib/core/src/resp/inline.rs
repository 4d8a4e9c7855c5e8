//! Inline requests: the line that people and health checks type in place of a multi-bulk.
//!
//! Words are cut as redis-server cuts them. Most lines have no quotes, and then each word lies in
//! the line as it is meant. Between double quotes `\n`, `\r`, `\t`, `\a`, `\b` and `\xHH` stand for
//! a byte, and any other character behind a `\` for itself; between single quotes only `\'` does.
//! A closing quote ends its word.

use std::ops::Range;

/// What stands between two words.
const fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c)
}

/// What ends a word outside of quotes; vertical tabs and form feeds do not.
const fn ends_word(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// Gives the place of each word of a line without quotes.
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

/// The words of any line, as they are meant; `None` when a quote is not closed, or something
/// follows a closed one at once.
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

/// Reads the word that begins at `at`, and gives where it ends.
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

/// Reads up to the closing `quote`, and gives what is behind it.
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

/// The byte that a character behind a `\` stands for.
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
