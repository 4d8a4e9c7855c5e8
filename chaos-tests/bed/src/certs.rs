//! A certificate authority for tests.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tempfile::TempDir;

const DAY: i64 = 24 * 60 * 60;

/// An authority, and a folder for the files that it issues.
#[derive(Debug)]
pub struct Authority {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key, valid for servers and clients.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The certificate.
    pub cert: PathBuf,
    /// The key.
    pub key: PathBuf,
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    /// Creates an authority with a name of its own.
    pub fn new() -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let mut params = CertificateParams::default();
        let name = format!("authority {}", dir.path().display());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        replace(&dir.path().join("ca.crt"), &certificate.pem());
        let issuer = Issuer::new(params, key);
        Self { dir, issuer }
    }

    /// Returns the file with its certificate.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca.crt")
    }

    /// Writes `NAME.crt` and `NAME.key` for these hosts, valid for a year. It replaces those files.
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Issued {
        self.issue_until(name, hosts, 365)
    }

    /// Like [`Self::issue`], valid from 400 days ago until `days` from now, which may be negative.
    pub fn issue_until(&self, name: &str, hosts: &[&str], days: i64) -> Issued {
        self.sign(name, hosts, (-400 * DAY, days * DAY), |_| {})
    }

    /// Like [`Self::issue`], valid from now for these seconds.
    pub fn issue_for(&self, name: &str, hosts: &[&str], seconds: i64) -> Issued {
        self.sign(name, hosts, (-1, seconds), |_| {})
    }

    /// Like [`Self::issue`], without the usage `clientAuth`.
    pub fn issue_for_servers(&self, name: &str, hosts: &[&str]) -> Issued {
        self.sign(name, hosts, (-DAY, 365 * DAY), for_servers)
    }

    /// Like [`Self::issue`], without the usage `digitalSignature`.
    pub fn issue_for_encryption(&self, name: &str, hosts: &[&str]) -> Issued {
        self.sign(name, hosts, (-DAY, 365 * DAY), |params| {
            params.key_usages = vec![KeyUsagePurpose::KeyEncipherment];
        })
    }

    /// Like [`Self::issue`], through an intermediate without the usage `clientAuth`.
    pub fn issue_below_a_server_issuer(&self, name: &str, hosts: &[&str]) -> Issued {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate().expect("a key"),
        );
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        for_servers(&mut params);
        let own = params.signed_by(&key, &self.issuer).expect("a certificate");
        let intermediate = Self {
            dir: TempDir::new_in(self.dir.path()).expect("a folder"),
            issuer: Issuer::new(params, key),
        };
        let below = intermediate.issue(name, hosts);
        let read = |path| std::fs::read_to_string(path).expect("a file");
        self.store(name, &(read(&below.cert) + &own.pem()), &read(&below.key))
    }

    fn sign(
        &self,
        name: &str,
        hosts: &[&str],
        (from, to): (i64, i64),
        limit: impl Fn(&mut CertificateParams),
    ) -> Issued {
        let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("valid names");
        params.distinguished_name.push(DnType::CommonName, name);
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.expect("a clock").as_secs();
        let at = |offset: i64| {
            let seconds = now.saturating_add_signed(offset);
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds)
        };
        (params.not_before, params.not_after) = (at(from), at(to));
        limit(&mut params);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        self.store(name, &certificate.pem(), &key.serialize_pem())
    }

    fn store(&self, name: &str, chain: &str, key: &str) -> Issued {
        let issued = Issued {
            cert: self.dir.path().join(format!("{name}.crt")),
            key: self.dir.path().join(format!("{name}.key")),
        };
        replace(&issued.key, key);
        replace(&issued.cert, chain);
        issued
    }

    /// Returns the directives for a server or sentinel with this certificate, except its ports.
    pub fn redis_lines(&self, issued: &Issued) -> String {
        format!(
            "tls-replication yes\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n",
            issued.cert.display(),
            issued.key.display(),
            self.ca_file().display()
        )
    }
}

fn for_servers(params: &mut CertificateParams) {
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
}

fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    std::fs::write(&new, text).expect("a writable folder");
    std::fs::rename(new, path).expect("a writable folder");
}
