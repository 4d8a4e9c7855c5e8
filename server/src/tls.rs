//! TLS of this program: by the `CODIS_TLS_*` variables, or else by the server's own directives.

use std::path::{Path, PathBuf};

use codis_runtime::tls::{AuthClients, Mode, Options, Settings};

use crate::operator::Operator;

/// The `tls-*` directives of a server.
pub(crate) struct Directives<'a> {
    operator: &'a Operator,
    /// The working directory of the server.
    dir: &'a Path,
}

impl<'a> Directives<'a> {
    pub(crate) fn new(operator: &'a Operator, state_dir: &'a Path) -> Self {
        let dir = operator.data_dir(state_dir);
        Self { operator, dir }
    }

    /// Completes the options from the variables; `has_mode` says whether these include a mode.
    pub(crate) fn complete(&self, mut options: Options, has_mode: bool) -> Options {
        options.http = Mode::Off;
        // Not `on`: the sentinels of a server that replicates over TLS may have a plaintext port.
        if !has_mode && self.operator.replicates_over_tls() {
            options.redis = Mode::Mixed;
        }
        options.ca_file = options.ca_file.or_else(|| self.path("tls-ca-cert-file"));
        if options.cert_file.is_none() && options.client_cert_file.is_none() {
            let prefix = match self.text("tls-client-cert-file") {
                Some(_) => "tls-client",
                None => "tls",
            };
            options.client_cert_file = self.path(&format!("{prefix}-cert-file"));
            options.client_key_file = self.path(&format!("{prefix}-key-file"));
            options.key_file_pass = self.text(&format!("{prefix}-key-file-pass"));
        }
        options
    }

    /// Returns the settings for accepting replicas in place of the server. No client certificate is
    /// required, because a peer only gets an error reply.
    pub(crate) fn port(&self, options: &Options) -> Settings {
        let settings = match self.path("tls-cert-file") {
            None => options.settings(),
            cert_file => Settings {
                cert_file,
                key_file: self.path("tls-key-file"),
                key_file_pass: self.text("tls-key-file-pass"),
                ..Settings::default()
            },
        };
        Settings {
            auth_clients: AuthClients::No,
            replication: false,
            ..settings
        }
    }

    /// Returns the files that the server loads; `None` if it has no TLS port.
    pub(crate) fn files(&self) -> Option<Settings> {
        self.text("tls-port").filter(|port| port != "0")?;
        Some(Settings {
            cert_file: self.path("tls-cert-file"),
            key_file: self.path("tls-key-file"),
            key_file_pass: self.text("tls-key-file-pass"),
            client_cert_file: self.path("tls-client-cert-file"),
            client_key_file: self.path("tls-client-key-file"),
            client_key_file_pass: self.text("tls-client-key-file-pass"),
            ca_cert_file: self.path("tls-ca-cert-file"),
            ca_cert_dir: self.path("tls-ca-cert-dir"),
            ..Settings::default()
        })
    }

    fn text(&self, name: &str) -> Option<String> {
        self.operator.value(&[name]).map(str::to_owned)
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.text(name)
            .filter(|path| !path.is_empty())
            .map(|path| self.dir.join(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_take_precedence_over_directives() {
        let lines = "tls-replication YES\ntls-cert-file s.crt\ntls-key-file /k/s.key\n\
                     tls-ca-cert-file ca.crt\ndir /data\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        let operator = Operator::read(file.path(), lines).unwrap();
        let directives = Directives::new(&operator, Path::new("/state"));
        let own = directives.complete(Options::default(), false);
        assert_eq!(own.redis, Mode::Mixed);
        assert_eq!(own.client_cert_file, Some("/data/s.crt".into()));
        assert_eq!(own.client_key_file, Some("/k/s.key".into()));
        assert_eq!(own.ca_file, Some("/data/ca.crt".into()));

        let variables = Options {
            cert_file: Some("/host.pem".into()),
            ca_file: Some("/ca.pem".into()),
            ..Options::default()
        };
        assert_eq!(directives.complete(variables.clone(), true), variables);
        let port = directives.port(&variables);
        assert_eq!(port.cert_file, Some("/data/s.crt".into()));
    }
}
