//! The passwords that a port accepts. A file can replace them while the process runs.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::thread;
use std::time::Duration;

use subtle::ConstantTimeEq as _;

use crate::config::read_text;
use crate::secret::is_blank;

/// Names a file with one password on each line.
const VARIABLE: &str = "CODIS_ADMIN_PASSWORDS_FILE";
const READ_EVERY: Duration = Duration::from_secs(1);

type List = RwLock<Vec<String>>;

/// Empty for a port that needs no password. No file changes that, in either direction.
#[derive(Clone)]
pub(super) struct Passwords(Arc<List>);

impl Passwords {
    /// `own` is the password of the settings. It counts until the file has another one.
    pub(super) fn new(own: &str) -> Self {
        let file = std::env::var_os(VARIABLE).filter(|it| !it.is_empty());
        Self::with_file(own, file.map(PathBuf::from))
    }

    fn with_file(own: &str, file: Option<PathBuf>) -> Self {
        let own = Vec::from_iter((!own.is_empty()).then(|| own.to_owned()));
        let file = file.filter(|_| !own.is_empty());
        let list = Arc::new(RwLock::new(own));
        if let Some(file) = file {
            let (weak, is_broken) = (Arc::downgrade(&list), reload(&list, &file, false));
            // A disk that hangs must delay no request.
            let spawned = thread::Builder::new().spawn(move || follow(&weak, &file, is_broken));
            if let Err(error) = spawned {
                tracing::error!("the file of {VARIABLE} is not read again: {error}");
            }
        }
        Self(list)
    }

    pub(super) fn is_empty(&self) -> bool {
        (self.0.read().unwrap_or_else(PoisonError::into_inner)).is_empty()
    }

    pub(super) fn contains(&self, given: &[u8]) -> bool {
        let list = self.0.read().unwrap_or_else(PoisonError::into_inner);
        (list.iter()).fold(false, |found, it| {
            found | bool::from(given.ct_eq(it.as_bytes()))
        })
    }
}

fn follow(list: &Weak<List>, file: &Path, mut is_broken: bool) {
    loop {
        thread::sleep(READ_EVERY);
        let Some(list) = list.upgrade() else {
            return;
        };
        is_broken = reload(&list, file, is_broken);
    }
}

/// Keeps the list unless the file has a password. Returns true if the file exists, but is unusable.
fn reload(list: &List, file: &Path, was_broken: bool) -> bool {
    if file.try_exists().is_ok_and(|exists| !exists) {
        return false;
    }
    let lines = |text: String| {
        let lines = text.split(['\n', '\r']).filter(|it| !is_blank(it));
        Vec::from_iter(lines.map(|it| it.trim().to_owned()))
    };
    let cause = match read_text(file).map(lines) {
        Ok(passwords) if passwords.is_empty() => "it is empty".to_owned(),
        Ok(passwords) => {
            *list.write().unwrap_or_else(PoisonError::into_inner) = passwords;
            return false;
        }
        Err(error) => error.to_string(),
    };
    if !was_broken {
        let file = file.display();
        tracing::error!("cannot use {file} ({cause}), so the port keeps its passwords");
    }
    true
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_replaces_the_password_but_never_opens_or_closes_the_port() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("passwords");
        let passwords = Passwords::with_file("own", None);
        for (text, expected) in [
            (None, "own"),
            (Some("own\nnew\n"), "own new"),
            (Some("\u{feff}\r\nnew \r\n\r\n"), "new"),
            (Some(" \n"), "new"),
        ] {
            text.inspect(|it| fs::write(&file, it).unwrap());
            reload(&passwords.0, &file, false);
            let accepted = ["own", "new", ""].into_iter();
            let accepted = accepted.filter(|it| passwords.contains(it.as_bytes()));
            assert_eq!(Vec::from_iter(accepted).join(" "), expected, "{text:?}");
        }
        fs::write(&file, "new").unwrap();
        assert!(!Passwords::with_file("own", Some(file.clone())).contains(b"own"));
        assert!(Passwords::with_file("", Some(file)).is_empty());
    }
}
