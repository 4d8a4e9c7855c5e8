//! A test certificate authority, its certificate, and clients that use them.

use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::certs::Authority;
use tempfile::TempDir;

/// An authority with one certificate for all processes. The certificate names no host.
pub(crate) struct Certs {
    dir: TempDir,
}

impl Certs {
    /// Creates the files.
    pub(crate) fn new() -> Self {
        let certs = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        certs.renew();
        certs
    }

    /// Replaces all files with those of another authority.
    pub(crate) fn renew(&self) {
        let authority = Authority::new();
        let issued = authority.issue("it", &[]);
        for file in [authority.ca_file(), issued.cert, issued.key] {
            std::fs::copy(&file, self.dir.path().join(file.file_name().unwrap())).unwrap();
        }
    }

    /// Returns the path of one of the files.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the directives that enable these certificates for all connections.
    pub(crate) fn lines(&self) -> String {
        let path = |name| self.path(name).display().to_string();
        format!(
            "tls-replication yes\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n",
            path("it.crt"),
            path("it.key"),
            path("ca.crt")
        )
    }

    /// Returns the output of `redis-cli` for a command, using the client certificate.
    pub(crate) fn cli(&self, host: &str, port: u16, line: &str) -> String {
        let (cert, key) = (self.path("it.crt"), self.path("it.key"));
        self.cli_with(host, port, &[("--cert", &cert), ("--key", &key)], line)
    }

    /// Like [`Self::cli`], without a client certificate.
    pub(crate) fn cli_anonymous(&self, host: &str, port: u16, line: &str) -> String {
        self.cli_with(host, port, &[], line)
    }

    fn cli_with(&self, host: &str, port: u16, own: &[(&str, &Path)], line: &str) -> String {
        let mut command = Command::new("redis-cli");
        command.args(["--tls", "-h", host, "-p", &port.to_string()]);
        command.arg("--cacert").arg(self.path("ca.crt"));
        for (option, path) in own {
            command.arg(option).arg(path);
        }
        let out = command.args(line.split(' ')).output().unwrap();
        let text = [out.stdout, out.stderr].concat();
        String::from_utf8(text).unwrap().trim().to_owned()
    }
}
