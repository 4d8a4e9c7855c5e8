//! Percent-encoding.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The bytes that are not safe in a path segment, a query value or a header.
const UNSAFE: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':')
    .remove(b'@')
    .remove(b'[')
    .remove(b']');

/// Decodes `%XX` escapes. Returns `None` if the result is not UTF-8, or contains a zero byte.
pub fn percent_decoded(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    (!decoded.contains('\0')).then(|| decoded.into_owned())
}

/// Escapes a path segment, a query value or a header.
pub fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, UNSAFE).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_is_decoded() {
        assert_eq!(
            percent_decoded("h%3a1%20%C3%A4").as_deref(),
            Some("h:1 \u{e4}")
        );
        assert_eq!(percent_encoded("[::1]:1 /\u{e4}"), "[::1]:1%20%2F%C3%A4");
        for bad in ["%e9", "a%00"] {
            assert_eq!(percent_decoded(bad), None, "{bad}");
        }
    }
}
