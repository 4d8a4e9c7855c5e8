//! The TOML dialect that Codis 3.2 accepts, which is laxer than the standard.

use std::borrow::Cow;

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// Converts the text to standard TOML, preserving line numbers. In the input a comment may contain
/// anything, a number may have leading zeros, and a carriage return ends a line.
pub(super) fn standard(text: &str) -> String {
    let text = match text.contains('\r') {
        true => Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")),
        false => Cow::Borrowed(text),
    };
    let mut out = String::with_capacity(text.len());
    let mut before = TokenKind::Newline;
    for token in Source::new(&text).lex() {
        let kind = token.kind();
        let written = &text[token.span().start()..token.span().end()];
        match kind {
            TokenKind::Comment => out.extend(written.chars().filter(|c| !c.is_ascii_control())),
            // An atom at the start of a line is a key, and one after a dot is a fraction.
            TokenKind::Atom if !matches!(before, TokenKind::Newline | TokenKind::Dot) => {
                push_number(&mut out, written);
            }
            _ => out.push_str(written),
        }
        if kind != TokenKind::Whitespace {
            before = kind;
        }
    }
    out
}

/// Appends a value, without its leading zeros if it is an integer.
fn push_number(out: &mut String, written: &str) {
    let digits = written.strip_prefix(['+', '-']).unwrap_or(written);
    let is_whole = digits.bytes().all(|b| b.is_ascii_digit() || b == b'_');
    let significant = digits.trim_start_matches('0');
    if !is_whole || significant.len() == digits.len() {
        return out.push_str(written);
    }
    out.push_str(&written[..written.len() - digits.len()]);
    out.push_str(match significant.trim_start_matches('_') {
        "" => "0",
        number => number,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_the_original_become_standard() {
        for (written, expected) in [
            ("a = 02", "a = 2"),
            ("a = -007 # x", "a = -7 # x"),
            ("a = 000", "a = 0"),
            ("a = 0_5", "a = 5"),
            ("a = 01.05", "a = 1.05"),
            ("a = [01, 0x0f]", "a = [1, 0x0f]"),
            ("a = 1 # \x07\x0c", "a = 1 # "),
            ("a = 1\rb = 2\r\nc = 3\n", "a = 1\nb = 2\nc = 3\n"),
        ] {
            assert_eq!(standard(written), expected, "{written:?}");
        }
    }

    #[test]
    fn all_else_stays() {
        for text in [
            "",
            "02 = 1\na.01 = 2",
            "a = \"02 # \\\"\"  # 02",
            "a = '''\n02\n'''",
            "a = 2026-01-02T03:04:05Z",
            "a = 0.5\nb = 0\nc = 10\nd = 1e05",
            "a = \"open\nb = ",
            "\u{96c6} = \u{7fa4}",
        ] {
            assert_eq!(standard(text), text, "{text:?}");
        }
    }
}
