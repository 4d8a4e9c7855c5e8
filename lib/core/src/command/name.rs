//! Names of commands.

use std::fmt::Write as _;

/// The maximum length of a command name.
pub const NAME_LEN_MAX: usize = 64;

/// A command name is empty or too long. The text is sent as an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR handle request, bad command length, too short or too long")]
pub struct BadName;

/// Formats command names for logs and errors.
#[derive(Clone, Copy, Debug)]
pub struct Name;

impl Name {
    /// Returns the part of a name that a log may show: its first word. A client that sends a whole
    /// line as the name may have a password after it.
    pub fn first_word(name: &[u8]) -> &[u8] {
        let mut words = name.split(|byte| b" \t\0=".contains(byte));
        words.next().unwrap_or_default()
    }

    /// Formats a name for an error: upper case, with unprintable and non-ASCII bytes escaped so
    /// that it stays on one line, and truncated to [`NAME_LEN_MAX`] bytes.
    pub fn shown(name: &[u8]) -> String {
        let mut shown = String::with_capacity(name.len().min(NAME_LEN_MAX));
        for byte in name.iter().take(NAME_LEN_MAX) {
            match byte.to_ascii_uppercase() {
                byte @ b' '..=b'~' => shown.push(char::from(byte)),
                other => {
                    // Writing to a string cannot fail.
                    let _ = write!(shown, "{}", other.escape_ascii());
                }
            }
        }
        shown
    }
}

/// Returns the name in Redis of a `SENTINEL` subcommand in lower case, which may be Valkey's.
pub fn sentinel_subcommand(name: &str) -> &str {
    match name {
        "primary" => "master",
        "primaries" => "masters",
        "get-primary-addr-by-name" => "get-master-addr-by-name",
        "is-primary-down-by-addr" => "is-master-down-by-addr",
        _ => name,
    }
}
