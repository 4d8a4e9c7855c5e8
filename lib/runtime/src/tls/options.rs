//! The TLS settings that all programs but the sentinel have in common.

use std::fmt;
use std::path::PathBuf;

use serde::{Serialize, Serializer};

use super::policy::{self, Installed};
use super::{AuthClients, Dialer, Error, Mode, Settings, Tls};
use crate::config::Document;

/// Whether a program has an HTTP port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It has one.
    Server,
    /// It only opens connections.
    Client,
}

crate::settings! {
    /// The `tls_*` settings, from a file or from [`Flags`](super::Flags). They serialize as the
    /// keys of a settings file, without the password.
    #[derive(Clone, PartialEq, Eq, Serialize)]
    pub struct Options {
        /// The mode of connections to servers and sentinels.
        redis as "tls_redis": Mode = Mode::Off => choice(Mode::NAMES),
        /// The mode of the HTTP port, and of calls to those of other programs.
        http as "tls_http": Mode = Mode::Off => choice(Mode::NAMES),
        /// Whether clients of the HTTP port need a certificate.
        http_auth_clients as "tls_http_auth_clients": AuthClients = AuthClients::No
            => choice(AuthClients::NAMES),
        /// The certificate of this program.
        #[serde(serialize_with = "path_or_empty")]
        cert_file as "tls_cert_file": Option<PathBuf> => optional(),
        /// The private key of `cert_file`.
        #[serde(serialize_with = "path_or_empty")]
        key_file as "tls_key_file": Option<PathBuf> => optional(),
        /// The certificate for outgoing connections; by default `cert_file`.
        #[serde(serialize_with = "path_or_empty")]
        client_cert_file as "tls_client_cert_file": Option<PathBuf> => optional(),
        /// The private key of `client_cert_file`.
        #[serde(serialize_with = "path_or_empty")]
        client_key_file as "tls_client_key_file": Option<PathBuf> => optional(),
        /// The password of both keys.
        #[serde(skip)]
        key_file_pass as "tls_key_file_pass": Option<String> => optional(),
        /// The trusted authorities; by default those of the system.
        #[serde(serialize_with = "path_or_empty")]
        ca_file as "tls_ca_file": Option<PathBuf> => optional(),
        /// A server's certificate must name the host that was dialled.
        verify_name as "tls_verify_name": bool = true => boolean(),
    }
}

/// Omits the password.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("redis", &self.redis)
            .field("http", &self.http)
            .field("cert_file", &self.cert_file)
            .finish_non_exhaustive()
    }
}

fn path_or_empty<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = path.as_ref().map(|path| path.to_string_lossy());
    serializer.serialize_str(&text.unwrap_or_default())
}

impl Options {
    /// Reads the `tls_*` keys of a settings file.
    pub fn read(&mut self, document: &mut Document) {
        self.read_keys(document);
    }

    /// Applies the schemes of HTTP addresses that a user has typed: `https://` sets the mode `on`.
    ///
    /// # Errors
    /// An address has `http://` although the mode is `on`.
    pub fn for_urls(mut self, urls: &[impl AsRef<str>]) -> Result<Self, Error> {
        let has = |scheme| {
            urls.iter()
                .any(|url| url.as_ref().trim().starts_with(scheme))
        };
        if has("https://") {
            self.http = Mode::On;
        }
        if has("http://") && self.http == Mode::On {
            let text = "http:// contradicts https:// or the mode `on` (--tls-http, \
                        CODIS_TLS_HTTP): write HOST:PORT, and use --tls-http=mixed if only some \
                        have TLS";
            return Err(Error::Setting(text.to_owned()));
        }
        Ok(self)
    }

    /// Returns true if a mode is not `off`.
    pub fn is_used(&self) -> bool {
        self.redis != Mode::Off || self.http != Mode::Off
    }

    /// Returns the files and rules as the settings of a [`Tls`].
    pub fn settings(&self) -> Settings {
        Settings {
            cert_file: self.cert_file.clone(),
            key_file: self.key_file.clone(),
            key_file_pass: self.key_file_pass.clone(),
            client_cert_file: self.client_cert_file.clone(),
            client_key_file: self.client_key_file.clone(),
            client_key_file_pass: self.key_file_pass.clone(),
            ca_cert_file: self.ca_file.clone(),
            auth_clients: self.http_auth_clients,
            replication: self.is_used(),
            verify_name: self.verify_name,
            verify_dates: true,
            ..Settings::default()
        }
    }

    /// Checks the settings and their files, without side effects.
    ///
    /// # Errors
    /// A setting is missing, a file is unusable, or a certificate is not valid now.
    pub fn check(&self, role: Role) -> Result<(), Error> {
        Tls::read(self.settings(), self.validate(role)?)?.check_validity()
    }

    /// Makes these options the policy of the process. Call it before the first connection.
    ///
    /// # Errors
    /// A setting is missing, or a file is unusable.
    pub fn install(&self, role: Role) -> Result<(), Error> {
        let serves = self.validate(role)?;
        if !self.is_used() {
            return Ok(());
        }
        if role == Role::Server && [self.redis, self.http].contains(&Mode::Mixed) {
            tracing::warn!("the TLS mode `mixed` allows plaintext: set `on` after the conversion");
        }
        policy::install(Installed {
            redis: self.redis,
            http: self.http,
            tls: Tls::watched(self.settings(), serves)?,
        });
        Ok(())
    }

    /// Returns a dialer with these certificates, independent of the policy of the process.
    ///
    /// # Errors
    /// As [`Self::install`].
    pub fn dialer(&self, mode: Mode) -> Result<Dialer, Error> {
        if mode == Mode::Off {
            return Ok(Dialer::default());
        }
        let options = Self {
            redis: mode,
            ..self.clone()
        };
        options.validate(Role::Client)?;
        Ok(Dialer::new(mode, Tls::watched(options.settings(), false)?))
    }

    /// Checks that the settings fit together, and returns true if a port serves TLS.
    fn validate(&self, role: Role) -> Result<bool, Error> {
        let serves = role == Role::Server && self.http != Mode::Off;
        let verifies = role == Role::Server && self.http_auth_clients != AuthClients::No;
        let has = |file: &Option<PathBuf>| file.is_some();
        let rules = [
            (
                serves && !has(&self.cert_file),
                "tls_http needs a certificate: set tls_cert_file and tls_key_file",
            ),
            (
                has(&self.cert_file) != has(&self.key_file),
                "set both tls_cert_file and tls_key_file",
            ),
            (
                has(&self.client_cert_file) != has(&self.client_key_file),
                "set both tls_client_cert_file and tls_client_key_file",
            ),
            (
                verifies && !serves,
                "tls_http_auth_clients has no effect without TLS: set tls_http to `on`",
            ),
            (
                verifies && !has(&self.ca_file),
                "tls_http_auth_clients needs the CA of the clients: set tls_ca_file",
            ),
            (
                self.is_used() && !self.verify_name && !has(&self.ca_file),
                "without tls_verify_name, any public certificate would be accepted: set \
                 tls_ca_file",
            ),
        ];
        match rules.into_iter().find(|(is_broken, _)| *is_broken) {
            Some((_, text)) => Err(Error::Setting(text.to_owned())),
            None => Ok(serves),
        }
    }
}
