//! Keys and arguments as text.

use std::fmt::Write as _;

/// Returns a key as printable text, from which [`unescape`] restores it. Bytes that are not
/// printable UTF-8 become `\xHH`. Other backslashes stay, as in `App\Models\User`.
pub fn escape(key: &[u8]) -> String {
    let mut text = String::with_capacity(key.len());
    for chunk in key.utf8_chunks() {
        let valid = chunk.valid();
        for (at, it) in valid.char_indices() {
            let rest = &valid.as_bytes()[at..];
            if is_invisible(it) || escaped_byte(rest).is_some() {
                push_hex(&mut text, &rest[..it.len_utf8()]);
            } else {
                text.push(it);
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text
}

/// Replaces each `\xHH` with its byte.
pub fn unescape(text: &str) -> Vec<u8> {
    let (mut key, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let Some(first) = rest.first() {
        let (byte, len) = escaped_byte(rest).map_or((*first, 1), |byte| (byte, 4));
        key.push(byte);
        rest = &rest[len..];
    }
    key
}

/// Appends an argument as `MONITOR` quotes it.
pub(crate) fn push_quoted(text: &mut String, argument: &[u8]) {
    text.push('"');
    for byte in argument {
        match byte {
            b'\\' => text.push_str("\\\\"),
            b'"' => text.push_str("\\\""),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            7 => text.push_str("\\a"),
            8 => text.push_str("\\b"),
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => push_hex(text, &[*byte]),
        }
    }
    text.push('"');
}

/// Control characters, and those that reorder or hide text.
fn is_invisible(it: char) -> bool {
    it.is_control()
        || matches!(it, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped_byte(text: &[u8]) -> Option<u8> {
    let [b'\\', b'x', high, low, ..] = text else {
        return None;
    };
    let digit = |it: &u8| char::from(*it).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        let _ = write!(text, "\\x{byte:02x}");
    }
}

/// Returns `text` as one word of a shell command.
pub fn shell_word(text: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(text);
    quoted.unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_what_cannot_be_printed_or_typed_is_escaped() {
        assert_eq!(escape("App\\用户 1".as_bytes()), "App\\用户 1");
        assert_eq!(escape(b"a\xff\n\\x41"), "a\\xff\\x0a\\x5cx41");
    }

    proptest! {
        #[test]
        fn a_key_survives_its_text(
            key in prop::collection::vec(prop::sample::select(&b"\\x4f\xff\xc3\xa4\0"[..]), 0..12),
        ) {
            let text = escape(&key);
            prop_assert!(!text.contains(char::is_control));
            prop_assert_eq!(unescape(&text), key);
        }
    }
}
