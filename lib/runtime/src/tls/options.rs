//! The TLS settings that all programs but the sentinel have in common.

use std::fmt;
use std::path::PathBuf;

use serde::ser::{Serialize, SerializeMap as _, Serializer};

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

/// The `tls_*` settings, from a file or from [`Flags`](super::Flags).
#[derive(Clone, PartialEq, Eq)]
pub struct Options {
    /// `tls_redis`: connections to servers and sentinels.
    pub redis: Mode,
    /// `tls_http`: the HTTP port, and calls to those of other programs.
    pub http: Mode,
    /// `tls_http_auth_clients`.
    pub http_auth_clients: AuthClients,
    /// `tls_cert_file`.
    pub cert_file: Option<PathBuf>,
    /// `tls_key_file`.
    pub key_file: Option<PathBuf>,
    /// `tls_client_cert_file`; by default `cert_file`.
    pub client_cert_file: Option<PathBuf>,
    /// `tls_client_key_file`.
    pub client_key_file: Option<PathBuf>,
    /// `tls_key_file_pass`, for both keys.
    pub key_file_pass: Option<String>,
    /// `tls_ca_file`; by default the system's authorities.
    pub ca_file: Option<PathBuf>,
    /// `tls_verify_name`: a server's certificate must name the host that was dialled.
    pub verify_name: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            redis: Mode::Off,
            http: Mode::Off,
            http_auth_clients: AuthClients::No,
            cert_file: None,
            key_file: None,
            client_cert_file: None,
            client_key_file: None,
            key_file_pass: None,
            ca_file: None,
            verify_name: true,
        }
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

/// Serializes as the keys of a settings file, without the password.
impl Serialize for Options {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("tls_redis", &self.redis)?;
        map.serialize_entry("tls_http", &self.http)?;
        map.serialize_entry("tls_http_auth_clients", &self.http_auth_clients)?;
        for (key, file) in [
            ("tls_cert_file", &self.cert_file),
            ("tls_key_file", &self.key_file),
            ("tls_client_cert_file", &self.client_cert_file),
            ("tls_client_key_file", &self.client_key_file),
            ("tls_ca_file", &self.ca_file),
        ] {
            let text = file.as_ref().map(|file| file.to_string_lossy());
            map.serialize_entry(key, &text.unwrap_or_default())?;
        }
        map.serialize_entry("tls_verify_name", &self.verify_name)?;
        map.end()
    }
}

impl Options {
    /// Reads the `tls_*` keys of a settings file.
    pub fn read(&mut self, document: &mut Document) {
        document.choice("tls_redis", &mut self.redis, Mode::NAMES);
        document.choice("tls_http", &mut self.http, Mode::NAMES);
        let auth_clients = &mut self.http_auth_clients;
        document.choice("tls_http_auth_clients", auth_clients, AuthClients::NAMES);
        document.boolean("tls_verify_name", &mut self.verify_name);
        let mut text = |key| {
            let mut text = String::new();
            document.text(key, &mut text, |_| Ok(()));
            Some(text).filter(|text| !text.is_empty())
        };
        self.cert_file = text("tls_cert_file").map(PathBuf::from);
        self.key_file = text("tls_key_file").map(PathBuf::from);
        self.client_cert_file = text("tls_client_cert_file").map(PathBuf::from);
        self.client_key_file = text("tls_client_key_file").map(PathBuf::from);
        self.ca_file = text("tls_ca_file").map(PathBuf::from);
        self.key_file_pass = text("tls_key_file_pass");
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
