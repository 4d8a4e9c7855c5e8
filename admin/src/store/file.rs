//! Files named on the command line; `-` is the standard input.

use anyhow::Context;
use codis_runtime::config::{TEXT_MAX, Text, read_text};

/// Reads a text file in any supported encoding.
pub(crate) fn read(file: &str) -> anyhow::Result<String> {
    if file != "-" {
        return read_text(file).with_context(|| file.to_owned());
    }
    let text = Text::read(std::io::stdin(), TEXT_MAX).and_then(Text::strict);
    text.context("the standard input")
}
