//! The TLS settings as flags and environment variables.

use std::ffi::OsString;
use std::path::PathBuf;

use super::{AuthClients, Error, Mode, Options};
use crate::secret::Secret;

const KEY_FILE_PASS: Secret = Secret::of("CODIS_TLS_KEY_FILE_PASS");
const BOOLEANS: &[(&str, bool)] = &[("true", true), ("false", false)];

/// The TLS flags of a program without a settings file. Each has a variable as its default.
#[derive(clap::Args, Clone, Debug, Default)]
#[group(id = "tls")]
pub struct Flags {
    /// TLS to servers and sentinels: off, mixed or on (default: CODIS_TLS_REDIS, or off)
    #[arg(
        long,
        value_name = "MODE",
        hide_possible_values = true,
        ignore_case = true
    )]
    pub tls_redis: Option<Mode>,
    /// TLS for HTTP: off, mixed or on (default: CODIS_TLS_HTTP, or off)
    #[arg(
        long,
        value_name = "MODE",
        hide_possible_values = true,
        ignore_case = true
    )]
    pub tls_http: Option<Mode>,
    /// Client certificates on the HTTP port: no, optional or yes (default:
    /// CODIS_TLS_HTTP_AUTH_CLIENTS, or no)
    #[arg(
        long,
        value_name = "RULE",
        hide_possible_values = true,
        ignore_case = true
    )]
    pub tls_http_auth_clients: Option<AuthClients>,
    /// Certificate of this program, PEM (default: CODIS_TLS_CERT_FILE)
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// Its key (default: CODIS_TLS_KEY_FILE)
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// Another certificate for outgoing connections (default: CODIS_TLS_CLIENT_CERT_FILE)
    #[arg(long, value_name = "FILE")]
    pub tls_client_cert_file: Option<PathBuf>,
    /// Its key (default: CODIS_TLS_CLIENT_KEY_FILE)
    #[arg(long, value_name = "FILE")]
    pub tls_client_key_file: Option<PathBuf>,
    /// Trusted CAs (default: CODIS_TLS_CA_FILE, or those of the system)
    #[arg(long, value_name = "FILE")]
    pub tls_ca_file: Option<PathBuf>,
    /// Require certificates to name their host (default: CODIS_TLS_VERIFY_NAME, or true)
    #[arg(long, value_name = "BOOL", hide_possible_values = true)]
    pub tls_verify_name: Option<bool>,
}

impl Flags {
    /// Returns the options from the flags and the environment.
    ///
    /// # Errors
    /// A variable has an invalid value.
    pub fn options(&self) -> Result<Options, Error> {
        self.options_from(|name| std::env::var_os(name))
    }

    /// Like [`Self::options`], with the variables that `variable` returns.
    ///
    /// # Errors
    /// As [`Self::options`].
    pub(crate) fn options_from(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Options, Error> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let path =
            |flag: &Option<PathBuf>, name| flag.clone().or_else(|| variable(name).map(Into::into));
        let mode = |flag, name| choice(flag, name, variable(name), Mode::NAMES);
        let (auth_clients, verify) = ("CODIS_TLS_HTTP_AUTH_CLIENTS", "CODIS_TLS_VERIFY_NAME");
        let auth_clients = choice(
            self.tls_http_auth_clients,
            auth_clients,
            variable(auth_clients),
            AuthClients::NAMES,
        )?;
        let verify = choice(self.tls_verify_name, verify, variable(verify), BOOLEANS)?;
        let key_file_pass = KEY_FILE_PASS.read_from(None, variable);
        Ok(Options {
            redis: mode(self.tls_redis, "CODIS_TLS_REDIS")?.unwrap_or_default(),
            http: mode(self.tls_http, "CODIS_TLS_HTTP")?.unwrap_or_default(),
            http_auth_clients: auth_clients.unwrap_or(AuthClients::No),
            cert_file: path(&self.tls_cert_file, "CODIS_TLS_CERT_FILE"),
            key_file: path(&self.tls_key_file, "CODIS_TLS_KEY_FILE"),
            client_cert_file: path(&self.tls_client_cert_file, "CODIS_TLS_CLIENT_CERT_FILE"),
            client_key_file: path(&self.tls_client_key_file, "CODIS_TLS_CLIENT_KEY_FILE"),
            key_file_pass: key_file_pass.map_err(|error| Error::Setting(error.to_string()))?,
            ca_file: path(&self.tls_ca_file, "CODIS_TLS_CA_FILE"),
            verify_name: verify.unwrap_or(true),
        })
    }
}

/// Hides and refuses one of the [`Flags`] that a program has no use for.
pub fn unused_flag(arg: clap::Arg) -> clap::Arg {
    let refuse = |_: &str| Err::<String, _>("this program has no such connections");
    arg.hide(true).value_parser(refuse)
}

/// Returns the flag, or else the choice that the variable `name` has as its `value`.
fn choice<T: Copy>(
    flag: Option<T>,
    name: &str,
    value: Option<OsString>,
    choices: &[(&str, T)],
) -> Result<Option<T>, Error> {
    let (None, Some(value)) = (flag, value) else {
        return Ok(flag);
    };
    let found = choices
        .iter()
        .find(|(word, _)| value.eq_ignore_ascii_case(word));
    found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
        let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
        let words = words.join(", ");
        Error::Setting(format!("{name} is {value:?}: set it to one of {words}"))
    })
}
