//! Reads text files as editors, Windows and spreadsheets save them.
//!
//! Every file that an operator edits is read here. It is UTF-8, or has a byte order mark for its
//! encoding. Line endings become `\n`. Errors omit the file name, like those of `std::fs`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use codis_core::units::ByteSize;
use encoding_rs::{Encoding, UTF_8};

/// The maximum file size. A larger file most likely means that the path is wrong.
pub const TEXT_MAX: ByteSize = ByteSize::from_mib(64);

/// Why a file cannot be read as text.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// The file does not exist.
    #[error("no such file")]
    Missing,
    /// The path is a directory.
    #[error("it is a directory, not a file")]
    Directory,
    /// Any other I/O error.
    #[error("read: {0}")]
    Read(io::Error),
    /// The file exceeds this limit.
    #[error("larger than the limit of {0}: is it the right file?")]
    TooLarge(ByteSize),
    /// This line, counted from 1, is in an unsupported encoding.
    #[error("line {0}: not UTF-8 text: save the file as UTF-8")]
    Encoding(usize),
    /// The file begins with a zero byte.
    #[error("it is UTF-16 without a byte order mark, or no text: save the file as UTF-8")]
    Zeros,
}

/// The text of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    text: String,
    /// The first line with invalid bytes.
    damaged: Option<usize>,
    /// The file begins with a byte order mark.
    is_marked: bool,
}

/// Reads the file at `path`, rejecting invalid bytes.
///
/// # Errors
/// See [`TextError`].
pub fn read_text(path: impl AsRef<Path>) -> Result<String, TextError> {
    Text::load(path, TEXT_MAX)?.strict()
}

impl Text {
    /// Reads the file at `path`, up to a size of `max`.
    ///
    /// # Errors
    /// It cannot be read, or is larger.
    pub fn load(path: impl AsRef<Path>, max: ByteSize) -> Result<Self, TextError> {
        Self::read(File::open(path).map_err(TextError::of)?, max)
    }

    /// Reads `from`, such as the standard input, to its end.
    ///
    /// # Errors
    /// It cannot be read, is larger than `max`, or is no text.
    pub fn read(from: impl Read, max: ByteSize) -> Result<Self, TextError> {
        let limit = max.as_usize();
        let mut bytes = Vec::new();
        from.take(limit as u64 + 1)
            .read_to_end(&mut bytes)
            .map_err(TextError::of)?;
        if bytes.len() > limit {
            return Err(TextError::TooLarge(max));
        }
        let text = Self::decode(&bytes);
        text.check_start()?;
        Ok(text)
    }

    /// Decodes the bytes of a file.
    pub fn decode(bytes: &[u8]) -> Self {
        let (text, _, is_damaged) = UTF_8.decode(bytes);
        let damage = text
            .find(char::REPLACEMENT_CHARACTER)
            .filter(|_| is_damaged);
        Self {
            damaged: damage.map(|at| 1 + text[..at].matches('\n').count()),
            text: text.replace("\r\n", "\n"),
            is_marked: Encoding::for_bom(bytes).is_some(),
        }
    }

    /// Zeros are valid UTF-8. A power failure can leave some at the end of a usable file.
    fn check_start(&self) -> Result<(), TextError> {
        match self.text.chars().take(2).any(|it| it == '\0') {
            true => Err(TextError::Zeros),
            false => Ok(()),
        }
    }

    /// Returns true if the file begins with a byte order mark, which Redis cannot read.
    pub const fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// Returns the text if the whole file is valid.
    ///
    /// # Errors
    /// A line is in an unsupported encoding.
    pub fn strict(self) -> Result<String, TextError> {
        self.check_start()?;
        match self.damaged {
            None => Ok(self.text),
            Some(line) => Err(TextError::Encoding(line)),
        }
    }

    /// Returns true if the file contains invalid bytes.
    pub fn is_damaged(&self) -> bool {
        self.damaged.is_some()
    }

    /// Returns the text with U+FFFD in place of invalid bytes, for formats in which a comment may
    /// contain anything.
    pub fn lossy(self) -> String {
        self.text
    }
}

impl TextError {
    fn of(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Missing,
            io::ErrorKind::IsADirectory => Self::Directory,
            _ => Self::Read(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# \u{96c6}\u{7fa4}\nname = \"\u{1f600}\"\n";

    fn encode(text: &str, mark: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = text.encode_utf16().flat_map(unit);
        mark.iter().copied().chain(units).collect()
    }

    #[test]
    fn utf8_and_each_encoding_with_a_mark_have_the_same_text() {
        let windows = TEXT.replace('\n', "\r\n");
        for (name, bytes) in [
            ("utf-8", TEXT.as_bytes().to_vec()),
            (
                "utf-8 and a mark",
                [b"\xef\xbb\xbf", TEXT.as_bytes()].concat(),
            ),
            ("utf-16le", encode(TEXT, b"\xff\xfe", u16::to_le_bytes)),
            ("utf-16be", encode(TEXT, b"\xfe\xff", u16::to_be_bytes)),
            ("notepad", encode(&windows, b"\xff\xfe", u16::to_le_bytes)),
        ] {
            assert_eq!(Text::decode(&bytes).strict().unwrap(), TEXT, "{name}");
        }
        assert_eq!(Text::decode(b"").strict().unwrap(), "");
    }

    #[test]
    fn bytes_of_another_encoding_are_named_by_line() {
        let gbk = b"a\r\n# \xbc\xaf\r\nb";
        assert_eq!(
            Text::decode(gbk).strict().unwrap_err().to_string(),
            "line 2: not UTF-8 text: save the file as UTF-8"
        );
        let lossy = Text::decode(gbk).lossy();
        assert!(lossy.starts_with("a\n# \u{fffd}") && lossy.ends_with("\nb"));
        let mut cut = encode("a\nb", b"\xff\xfe", u16::to_le_bytes);
        cut.pop();
        assert!(matches!(
            Text::decode(&cut).strict(),
            Err(TextError::Encoding(2))
        ));
        let half = b"\xff\xfe\x3d\xd8a\0";
        assert!(matches!(
            Text::decode(half).strict(),
            Err(TextError::Encoding(1))
        ));
    }

    #[test]
    fn utf16_without_a_mark_is_refused_with_its_cause() {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = encode(TEXT, b"", unit);
            let error = Text::read(&bytes[..], TEXT_MAX).unwrap_err().to_string();
            assert!(
                error.contains("UTF-16 without a byte order mark"),
                "{error}"
            );
            assert!(matches!(
                Text::decode(&bytes).strict(),
                Err(TextError::Zeros)
            ));
        }
        assert_eq!(Text::decode(b"ab\0\0").strict().unwrap(), "ab\0\0");
    }

    #[test]
    fn what_is_not_to_be_read_is_refused() {
        let limit = ByteSize::from_bytes(4);
        assert_eq!(Text::read(&b"four"[..], limit).unwrap().lossy(), "four");
        let refused = Text::read(io::repeat(b'x'), limit).unwrap_err();
        assert!(
            refused
                .to_string()
                .starts_with("larger than the limit of 4: "),
            "{refused}"
        );
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(read_text(dir.path()), Err(TextError::Directory)));
        let missing = read_text(dir.path().join("none"));
        assert!(matches!(missing, Err(TextError::Missing)));
    }
}
