//! Passwords from flags, environment variables and files. The last two keep a password off the
//! command line, where `ps` shows it to every user of the host.
//!
//! An empty file is usually a failed deployment step, so it never opens a port, and no empty source
//! replaces a configured password. No message contains a password.

mod hide;

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

use crate::config::{Document, TextError, read_text};

pub(crate) use hide::has_login;
pub(crate) use hide::{PEM_AS_PATH, is_pem};
pub use hide::{check_address, usage_error, without_login};

/// A password with a flag, an environment variable, and a second variable that names a file.
///
/// The flag takes precedence, then the variable, then the file. An empty variable does not hide the
/// file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Secret {
    /// The variable that holds it; the one that names a file has the suffix `_FILE`.
    pub variable: &'static str,
}

/// Why a password cannot be used.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The variable is not valid UTF-8.
    #[error("the variable {0} is not UTF-8: set it again")]
    Text(String),
    /// The file that a variable names cannot be read.
    #[error("read the password that {variable} names, {}: {reason}", .file.display())]
    File {
        variable: String,
        file: PathBuf,
        reason: TextError,
    },
    /// A variable that should name a file may hold the password itself.
    #[error("{0}_FILE names no existing file: set it to a path, or set {0} to the password")]
    NoFile(&'static str),
    /// A port would accept every caller.
    #[error(
        "{0} is empty, so the port would need no password: put the password there, or remove that \
         flag or variable to run without one"
    )]
    Opens(Empty),
    /// A password in the settings file would be replaced by none.
    #[error(
        "{0} is empty, and would override {1} of the settings file: put the password there, or \
         remove that flag or variable"
    )]
    Overrides(Empty, &'static str),
    /// The address in this flag or setting includes credentials.
    #[error(
        "{0} contains a user or password, which this address does not take: remove them, and use \
         the setting or variable for the password"
    )]
    InAddress(String),
}

/// A source that is set, but has no password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Empty {
    /// The flag that corresponds to this variable.
    Flag(&'static str),
    /// A variable of zero length, which is also the usual way to unset one.
    Variable(String),
    /// A variable or file with only white space, by its description.
    Blank(String),
}

enum Found {
    Password(String),
    Empty(Empty),
    Nothing,
}

impl Secret {
    /// The password of the Redis servers, and of the admin API of proxies: `--product_auth`, and
    /// `--auth` of codis-admin.
    pub const PRODUCT: Self = Self::of("CODIS_PRODUCT_AUTH");
    /// The ACL user at the Redis servers.
    pub const PRODUCT_USER: Self = Self::of("CODIS_PRODUCT_AUTH_USER");
    /// The password at the Redis servers, if it differs from [`Self::PRODUCT`].
    pub const PRODUCT_PASS: Self = Self::of("CODIS_PRODUCT_AUTH_PASS");
    /// The password that clients send to a proxy: `--session_auth`.
    pub const SESSION: Self = Self::of("CODIS_SESSION_AUTH");

    /// A password that `variable` may hold.
    pub const fn of(variable: &'static str) -> Self {
        Self { variable }
    }

    /// Returns a password that this program sends, if there is one. `flag` is the value on the
    /// command line. An empty file causes a warning.
    ///
    /// # Errors
    /// A variable is not text, or the file that it names cannot be read.
    pub fn read(self, flag: Option<&str>) -> Result<Option<String>, SecretError> {
        self.read_from(flag, |name| std::env::var_os(name))
    }

    /// Returns the password that a port requires; an empty string if no source is set.
    ///
    /// # Errors
    /// As [`Self::read`] and [`Empty::open_port`].
    pub fn read_for_port(self, flag: Option<&str>) -> Result<String, SecretError> {
        match self.find(flag, |name| std::env::var_os(name))? {
            Found::Password(password) => Ok(password),
            Found::Empty(empty) => empty.open_port().map(|()| String::new()),
            Found::Nothing => Ok(String::new()),
        }
    }

    /// Overrides `key` of a settings file. If the source is empty and the file has no password
    /// either, it returns that source: the caller calls [`Empty::open_port`] or [`Empty::warn`].
    ///
    /// # Errors
    /// As [`Self::read`], or an empty source would override the password in the file.
    pub fn apply(
        self,
        flag: Option<&str>,
        document: &mut Document,
        key: &'static str,
    ) -> Result<Option<Empty>, SecretError> {
        match self.find(flag, |name| std::env::var_os(name))? {
            Found::Password(password) => document.set(self.variable, key, password),
            Found::Empty(empty) if !document.has_value(key) => return Ok(Some(empty)),
            Found::Empty(Empty::Variable(_)) | Found::Nothing => {}
            Found::Empty(empty) => return Err(SecretError::Overrides(empty, key)),
        }
        Ok(None)
    }

    pub(crate) fn read_from(
        self,
        flag: Option<&str>,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Option<String>, SecretError> {
        Ok(match self.find(flag, variable)? {
            Found::Password(password) => Some(password),
            Found::Empty(Empty::Variable(_)) | Found::Nothing => None,
            Found::Empty(empty) => {
                empty.warn();
                Some(String::new())
            }
        })
    }

    fn find(
        self,
        flag: Option<&str>,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Found, SecretError> {
        match flag {
            Some("") => return Ok(Found::Empty(Empty::Flag(self.variable))),
            Some(flag) => return Ok(Found::Password(flag.to_owned())),
            None => {}
        }
        let mut empty = None;
        if let Some(value) = variable(self.variable) {
            let text = value.into_string();
            let text = text.map_err(|_| SecretError::Text(self.variable.to_owned()))?;
            let origin = format!("the variable {}", self.variable);
            if text.is_empty() {
                empty = Some(Empty::Variable(origin));
            } else if is_blank(&text) {
                empty = Some(Empty::Blank(origin));
            } else {
                warn_if_odd(&origin, &text);
                return Ok(Found::Password(text));
            }
        }
        let name = format!("{}_FILE", self.variable);
        match variable(&name) {
            Some(file) if !file.is_empty() => return self.read_file(name, file.into()),
            Some(_) => empty = empty.or(Some(Empty::Variable(format!("the variable {name}")))),
            None => {}
        }
        Ok(empty.map_or(Found::Nothing, Found::Empty))
    }

    fn read_file(self, variable: String, file: PathBuf) -> Result<Found, SecretError> {
        let origin = format!("the file {} of {variable}", file.display());
        let text = match read_text(&file) {
            Ok(text) => text,
            Err(_) if file.is_relative() && !file.exists() => {
                return Err(SecretError::NoFile(self.variable));
            }
            Err(reason) => {
                return Err(SecretError::File {
                    variable,
                    file,
                    reason,
                });
            }
        };
        let password = without_blank_lines(&text);
        if password.is_empty() {
            return Ok(Found::Empty(Empty::Blank(origin)));
        }
        warn_if_odd(&origin, password);
        Ok(Found::Password(password.to_owned()))
    }
}

impl Empty {
    /// Decides whether a port may run without a password, which no setting has either. A flag or
    /// variable of zero length is how scripts ask for that, and causes a warning.
    ///
    /// # Errors
    /// The source is an empty file, or has only white space.
    pub fn open_port(self) -> Result<(), SecretError> {
        if matches!(self, Self::Blank(_)) {
            return Err(SecretError::Opens(self));
        }
        warn(&format!("{self} is empty, so the port needs no password"));
        Ok(())
    }

    /// Warns that the program continues without this password.
    pub fn warn(self) {
        if let Self::Blank(origin) = self {
            warn(&format!("{origin} is empty, and counts as not set"));
        }
    }
}

impl fmt::Display for Empty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(variable) => write!(f, "the flag that stands for {variable}"),
            Self::Variable(origin) | Self::Blank(origin) => f.write_str(origin),
        }
    }
}

/// Returns true if a text has no visible character.
pub fn is_blank(text: &str) -> bool {
    text.chars().all(is_invisible)
}

fn is_invisible(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{feff}' | '\u{200b}')
}

/// Returns the password in the text of a file. Spaces on its own line are part of it.
pub fn without_blank_lines(text: &str) -> &str {
    let is_visible = |c| !is_invisible(c);
    let (Some(first), Some(last)) = (text.find(is_visible), text.rfind(is_visible)) else {
        return "";
    };
    // DOS ends a file with Ctrl-Z.
    let is_border = |c| matches!(c, '\n' | '\r' | '\0' | '\x1a');
    let start = text[..first].rfind(is_border).map_or(0, |at| at + 1);
    let end = text[last..].find(is_border);
    text[start..end.map_or(text.len(), |at| last + at)].trim_start_matches('\u{feff}')
}

/// Warns about a password that probably includes more than its author intended.
pub fn warn_if_odd(origin: &str, password: &str) {
    if password.starts_with(is_invisible) || password.ends_with(is_invisible) {
        warn(&format!(
            "{origin} has white space before or after the password, which counts as part of it"
        ));
    } else if password.contains(['\n', '\r']) {
        warn(&format!(
            "{origin} has several lines, which all count as the password"
        ));
    }
}

/// Passwords are read before logging starts, and by programs without a log.
fn warn(text: &str) {
    if tracing::enabled!(tracing::Level::WARN) {
        tracing::warn!("{text}");
    } else {
        eprintln!("warning: {text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_lines_around_a_password_are_not_part_of_it() {
        for text in ["pä ß", "pä ß\r", "\n \n\u{feff}pä ß\n\t\n\n", "pä ß\n\x1a"] {
            assert_eq!(without_blank_lines(text), "pä ß", "{text:?}");
        }
        assert_eq!(without_blank_lines("\n a\nb \n"), " a\nb ");
        assert_eq!(without_blank_lines("\u{feff} \n\0\0"), "");
    }

    #[test]
    fn the_flag_goes_before_the_variable_and_that_before_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("auth");
        std::fs::write(&file, "codis:from file\r\n").unwrap();
        let named = file.clone().into_os_string();
        let all = |name: &str| match name {
            "CODIS_ETCD_AUTH" => Some(OsString::from("codis:variable")),
            "CODIS_ETCD_AUTH_FILE" => Some(named.clone()),
            _ => None,
        };
        let of_file = |name: &str| all(name).filter(|_| name.ends_with("_FILE"));
        let empty = |name: &str| of_file(name).or_else(|| Some(OsString::new()));
        let read = |flag, variables: &dyn Fn(&str) -> Option<OsString>| {
            Secret::of("CODIS_ETCD_AUTH")
                .read_from(flag, variables)
                .unwrap()
        };
        assert_eq!(read(Some("a:b"), &all).as_deref(), Some("a:b"));
        assert_eq!(read(None, &all).as_deref(), Some("codis:variable"));
        assert_eq!(read(None, &of_file).as_deref(), Some("codis:from file"));
        assert_eq!(read(None, &empty).as_deref(), Some("codis:from file"));
        assert_eq!(read(None, &|_| None), None);
        std::fs::remove_file(&file).unwrap();
        let error = Secret::of("CODIS_ETCD_AUTH")
            .read_from(None, of_file)
            .unwrap_err();
        let told = error.to_string();
        assert!(told.contains("CODIS_ETCD_AUTH_FILE"), "{told}");
        assert!(told.contains(&file.display().to_string()), "{told}");
    }
}
