//! Detects a damaged state file.
//!
//! A state file ends with a checksum of everything before that line, so truncation, overwriting and
//! edits are all detected. The previous version is kept beside it as a fallback, although it lacks
//! the latest votes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The prefix of the checksum line.
const MARK: &str = "# checksum ";

/// Appends the checksum line.
pub(crate) fn seal(text: &str) -> String {
    let sum = crc32fast::hash(text.as_bytes());
    format!("{text}{MARK}{sum:08x}\n")
}

/// Verifies and removes the checksum line. Returns `None` if it is missing or wrong.
pub(crate) fn open(sealed: &str) -> Option<&str> {
    let at = sealed.rfind(MARK)?;
    let text = sealed.get(..at)?;
    (seal(text) == sealed).then_some(text)
}

/// Returns the path of the previous version.
pub(crate) fn previous_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".prev");
    name.into()
}

/// The contents of a state directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    /// No state: the directory is new or was emptied.
    Nothing,
    /// The latest state, intact.
    Whole(String),
    /// The previous version, and why the latest one is unusable.
    Previous(String, String),
}

/// The error when no version of the state is usable.
#[derive(Debug, thiserror::Error)]
#[error(
    "the state in {path} cannot be used: {why}. Move the file away to start without it: the \
     sentinel then reads the masters from its config file, and does not vote until enough other \
     sentinels have answered"
)]
pub(crate) struct Damaged {
    path: String,
    why: String,
}

/// Reads the state file, falling back to its previous version.
///
/// # Errors
///
/// Fails if a state exists but no version of it is intact.
pub(crate) fn read(path: &Path) -> Result<Stored, Damaged> {
    let last = read_one(path);
    let why = match last {
        Ok(Some(text)) => return Ok(Stored::Whole(text)),
        Ok(None) => "it is missing".to_owned(),
        Err(ref why) => why.clone(),
    };
    match (read_one(&previous_path(path)), last) {
        (Ok(Some(text)), _) => Ok(Stored::Previous(text, why)),
        (_, Ok(_)) => Ok(Stored::Nothing),
        (_, Err(_)) => Err(Damaged {
            path: path.display().to_string(),
            why,
        }),
    }
}

fn read_one(path: &Path) -> Result<Option<String>, String> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let text = String::from_utf8(bytes).ok();
    let whole = text.as_deref().and_then(open).map(str::to_owned);
    let damaged =
        || "it is truncated or was modified (its checksum is wrong or missing)".to_owned();
    whole.map(Some).ok_or_else(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_text_passes() {
        let text = "sentinel myid 1\nsentinel current-epoch 17\n";
        let sealed = seal(text);
        assert_eq!(open(&sealed), Some(text));
        for end in 0..sealed.len() {
            assert_eq!(open(&sealed[..end]), None, "cut off after {end} bytes");
        }
        assert_eq!(open(&sealed.replace("17", "18")), None);
        assert_eq!(open(&format!("{sealed}# more\n")), None);
        assert_eq!(open(""), None);
    }

    #[test]
    fn the_version_before_is_the_last_resort() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        assert_eq!(read(&path).unwrap(), Stored::Nothing);
        fs::write(previous_path(&path), seal("old\n")).unwrap();
        assert!(matches!(read(&path).unwrap(), Stored::Previous(text, _) if text == "old\n"));
        fs::write(&path, seal("new\n")).unwrap();
        assert_eq!(read(&path).unwrap(), Stored::Whole("new\n".into()));
        fs::write(&path, "").unwrap();
        assert!(matches!(read(&path).unwrap(), Stored::Previous(..)));
        fs::write(previous_path(&path), "junk").unwrap();
        let refused = read(&path).unwrap_err().to_string();
        assert!(refused.contains(path.to_str().unwrap()), "{refused}");
    }
}
