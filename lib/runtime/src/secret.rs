//! Passwords that flags give, and that need not stand on a command line, where `ps` shows them to
//! every user of the host.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::config::{TextError, read_text};

/// A password with a flag, a variable of the environment, and a second variable that names a file.
///
/// The flag goes first, then the variable, then the file. An empty variable is none, so that a unit
/// or a container may set it for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Secret {
    /// The variable that holds it; the one that names a file has `_FILE` behind that.
    pub variable: &'static str,
}

/// Why a password cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The variable holds no text.
    #[error("the variable {0} is not UTF-8: set it again")]
    Text(String),
    /// The file that a variable names cannot be read.
    #[error("read the password that {variable} names, {}: {reason}", .file.display())]
    File {
        /// The variable.
        variable: String,
        /// The file.
        file: PathBuf,
        /// Why not.
        reason: TextError,
    },
}

impl Secret {
    /// The password of the Redis servers, and of the admin API of proxies: `--product_auth`, and
    /// `--auth` of codis-admin.
    pub const PRODUCT: Self = Self::of("CODIS_PRODUCT_AUTH");
    /// The ACL user at the Redis servers.
    pub const PRODUCT_USER: Self = Self::of("CODIS_PRODUCT_AUTH_USER");
    /// The password at the Redis servers, if it differs from [`Self::PRODUCT`].
    pub const PRODUCT_PASS: Self = Self::of("CODIS_PRODUCT_AUTH_PASS");
    /// The password that clients give to a proxy: `--session_auth`.
    pub const SESSION: Self = Self::of("CODIS_SESSION_AUTH");

    /// A password that `variable` may hold.
    pub const fn of(variable: &'static str) -> Self {
        Self { variable }
    }

    /// The password, if there is one; `flag` is what the command line gives.
    ///
    /// # Errors
    /// A variable is no text, or the file that it names cannot be read.
    pub fn read(self, flag: Option<&str>) -> Result<Option<String>, SecretError> {
        self.read_from(flag, |name| std::env::var_os(name))
    }

    pub(crate) fn read_from(
        self,
        flag: Option<&str>,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Option<String>, SecretError> {
        let set = |name: &str| variable(name).filter(|value| !value.is_empty());
        if let Some(flag) = flag {
            return Ok(Some(flag.to_owned()));
        }
        if let Some(value) = set(self.variable) {
            let text = value.into_string();
            return text
                .map(Some)
                .map_err(|_| SecretError::Text(self.variable.to_owned()));
        }
        let variable = format!("{}_FILE", self.variable);
        let Some(file) = set(&variable).map(PathBuf::from) else {
            return Ok(None);
        };
        match read_text(&file) {
            // Editors end a line.
            Ok(text) => Ok(Some(text.trim_end_matches('\n').to_owned())),
            Err(reason) => Err(SecretError::File {
                variable,
                file,
                reason,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
