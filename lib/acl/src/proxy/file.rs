//! The proxy's ACL file: the format of Redis, plus comments and what editors add.

use super::Users;
use crate::file::{self, FileErrors};
use crate::{DEFAULT, Digest, PubsubDefault};

/// The maximum size of an ACL file.
pub const FILE_BYTES_MAX: usize = 4 << 20;

/// Parses an ACL file. `name` is used in errors only.
///
/// Accepts a UTF-8 byte order mark, any line ending, any spacing, and lines that start with
/// `#` as comments.
///
/// # Errors
/// The file is too large, is not UTF-8, has invalid lines, or defines no user. An empty file is
/// usually one that is being written, and it would leave the default user unrestricted.
pub fn parse_file(name: &str, bytes: &[u8]) -> Result<Users, FileErrors> {
    let fail = |problem: String| Err(FileErrors::new(problem));
    if bytes.len() > FILE_BYTES_MAX {
        let limit = FILE_BYTES_MAX >> 20;
        return fail(format!(
            "{name}: larger than the limit of {limit} MiB; check that it is the right file. "
        ));
    }
    let (decoded, ..) = encoding_rs::UTF_8.decode(bytes);
    let bytes = decoded.as_bytes();
    let mut text = String::with_capacity(bytes.len());
    for (line, number) in lines(bytes).zip(1..) {
        match rules_of(line) {
            Ok(rules) => text += &rules.split_ascii_whitespace().collect::<Vec<_>>().join(" "),
            Err(problem) => return fail(format!("{name}:{number}: {problem}. ")),
        }
        text.push('\n');
    }
    if text.trim().is_empty() {
        return fail(format!(
            "{name}: defines no user; add a line such as 'user {DEFAULT} on >PASSWORD ~* &* \
             +@all'. "
        ));
    }
    file::parse(name, &text, PubsubDefault::default())
}

/// Returns the digest of the users that a file defines. `key` is the `product_auth`.
///
/// # Errors
/// Those of [`parse_file`], which call the file `users.acl`.
pub fn users_digest(file: &[u8], key: &str) -> Result<String, FileErrors> {
    parse_file("users.acl", file).map(|users| digest_of(&users, key))
}

/// Like [`users_digest`], for a parsed file. Proxies of different versions are compared by it, so
/// it must not change.
pub fn digest_of(users: &Users, key: &str) -> String {
    // A default user that the file omits is off, or has only the password of the settings.
    let text = format!("{}\n{}", users.defines_default(), file::text(users));
    let [key, text] = [key, &text].map(|it| Digest::of(it.as_bytes()));
    Digest::of(format!("Codis-Users-[{key}]-[{text}]").as_bytes()).to_string()
}

/// Splits at LF, CRLF and CR.
fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = bytes.split(|&byte| byte == b'\n');
    lines.flat_map(|line| line.trim_ascii_end().split(|&byte| byte == b'\r'))
}

/// Returns the text of a line; empty for a comment.
fn rules_of(line: &[u8]) -> Result<&str, &'static str> {
    const NOT_UTF8: &str = "not UTF-8 text; save the file as UTF-8";
    // UTF-16 without a byte order mark is valid UTF-8 with many null bytes.
    if line.contains(&0) {
        return Err(NOT_UTF8);
    }
    if line.trim_ascii_start().starts_with(b"#") {
        return Ok("");
    }
    let line = std::str::from_utf8(line).ok();
    let line = line
        .filter(|it| !it.contains(char::REPLACEMENT_CHARACTER))
        .ok_or(NOT_UTF8)?;
    // These would silently become part of a name, password or pattern.
    let is_invisible = |c: char| {
        !c.is_ascii() && (c.is_whitespace() || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}'))
    };
    if line.contains(is_invisible) {
        return Err("a no-break space or other invisible character; use plain spaces");
    }
    if line.split_ascii_whitespace().any(|word| word == "#") {
        return Err("a comment must be on a line of its own");
    }
    Ok(line)
}
