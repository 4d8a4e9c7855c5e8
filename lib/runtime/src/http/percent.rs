//! Percent-encoding.

/// Decodes `%XX` escapes. Returns `None` if one is incomplete, or the result is not UTF-8 or
/// contains a zero byte.
pub fn percent_decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let (digits, tail) = rest.split_at_checked(2)?;
        // `from_str_radix` would accept a sign.
        let digits = std::str::from_utf8(digits)
            .ok()
            .filter(|text| !text.contains('+'))?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        rest = tail;
    }
    String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'))
}

/// Escapes every byte that is not safe in a path segment, a query value or a header.
pub fn percent_encoded(text: &str) -> String {
    text.bytes().fold(String::new(), |mut encoded, byte| {
        if byte.is_ascii_alphanumeric() || b"-._~:@[]".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
        encoded
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_whole_is_decoded() {
        let decoded = |text| percent_decoded(text);
        assert_eq!(decoded("h%3a1%20%C3%A4").as_deref(), Some("h:1 \u{e4}"));
        for bad in ["%", "%4", "%zz", "%+4", "%e9", "a%00"] {
            assert_eq!(decoded(bad), None, "{bad}");
        }
    }
}
