//! Properties that hold for any input. The fuzz target and the tests share them.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use codis_core::addr::Addr;
use codis_core::units::{ByteSize, TimeSpan};

use super::{Document, Text};

/// Parses the bytes as a settings file with every getter, and each line as a value.
///
/// # Panics
/// A property is violated.
pub fn settings(bytes: &[u8]) {
    let text = Text::decode(bytes).lossy();
    text.lines().for_each(value);
    let Ok(mut document) = Document::parse("settings", &text) else {
        return;
    };
    let (mut word, mut number, mut is_on) = (String::new(), 0_i64, false);
    let mut size = ByteSize::from_bytes(0);
    let mut span = TimeSpan::from_nanos(0);
    document.text("a", &mut word, |_| Ok(()));
    document.integer("b", &mut number, 1..);
    document.boolean("c", &mut is_on);
    document.bytes("d", &mut size, ByteSize::from_bytes(1)..);
    document.span("e", &mut span, TimeSpan::from_nanos(1)..);
    assert!(number >= 0 && size.bytes() >= 0 && span.nanos() >= 0);
    if let Err(problems) = document.strict().finish() {
        assert!(!problems.lines().is_empty());
    }
}

/// Parses `text` as each type of value that can also be printed.
fn value(text: &str) {
    round_trip::<ByteSize>(text);
    round_trip::<TimeSpan>(text);
    round_trip::<Addr>(text);
}

/// Checks that printing a parsed value and parsing it again yields the same value.
fn round_trip<T: FromStr + Display + PartialEq + Debug>(text: &str) {
    if let Ok(read) = text.parse::<T>() {
        let printed = read.to_string();
        assert_eq!(printed.parse().ok(), Some(read), "{text:?} as {printed:?}");
    }
}
