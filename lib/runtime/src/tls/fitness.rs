//! What a certificate is good for. A renewal must not lose any of that.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls_pki_types::{CertificateDer, ServerName};
use x509_cert::der::Decode as _;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{ExtendedKeyUsage, KeyUsage, SubjectAltName};

use super::trust::Trust;
use super::{Error, files};

/// The side of a connection at which a certificate is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Server,
    Client,
}

impl Side {
    const fn usage(self) -> (ObjectIdentifier, &'static str) {
        match self {
            Self::Server => (ID_KP_SERVER_AUTH, "serverAuth"),
            Self::Client => (ID_KP_CLIENT_AUTH, "clientAuth"),
        }
    }

    /// Returns the usage that a chain lacks at this side. A certificate without a list of usages
    /// has all, and OpenSSL also applies the lists of the authorities.
    pub(super) fn missing_usage(self, chain: &[CertificateDer<'_>]) -> Option<String> {
        let (usage, name) = self.usage();
        let lacks_usage = |certificate| {
            let usages =
                parse(certificate).and_then(|it| it.tbs_certificate().get_extension().ok()?);
            usages.is_some_and(|(_, ExtendedKeyUsage(usages))| !usages.contains(&usage))
        };
        match chain.iter().position(lacks_usage) {
            Some(0) => return Some(format!("the extended key usage {name}")),
            Some(_) => return Some(format!("an issuer with the extended key usage {name}")),
            None => {}
        }
        let own = parse(chain.first()?)?;
        let (_, usages) = own.tbs_certificate().get_extension::<KeyUsage>().ok()??;
        (!usages.digital_signature()).then(|| "the key usage digitalSignature".to_owned())
    }
}

fn parse(certificate: &CertificateDer<'_>) -> Option<x509_cert::Certificate> {
    x509_cert::Certificate::from_der(certificate).ok()
}

/// A certificate that this process shows, followed by its intermediates.
#[derive(Clone, Debug)]
pub(super) struct Shown {
    pub side: Side,
    pub file: PathBuf,
    pub chain: Vec<CertificateDer<'static>>,
}

impl Shown {
    pub(super) fn new(side: Side, file: &Path, chain: &[CertificateDer<'static>]) -> Self {
        Self {
            side,
            file: file.to_owned(),
            chain: chain.to_vec(),
        }
    }

    pub(super) fn is_trusted(&self, trust: Option<&Trust>) -> bool {
        trust.is_some_and(|trust| trust.has_issued(&self.chain))
    }

    /// Like [`Side::missing_usage`], including the authority that has issued the chain.
    fn missing_usage(&self, trust: Option<&Trust>) -> Option<String> {
        let last = parse(self.chain.last()?)?;
        let is_issuer = |authority: &&CertificateDer<'_>| {
            let issuer = last.tbs_certificate().issuer();
            parse(authority).is_some_and(|it| it.tbs_certificate().subject() == issuer)
        };
        let issuer = trust.and_then(|trust| trust.configured.iter().find(is_issuer));
        let chain = Vec::from_iter(self.chain.iter().chain(issuer).cloned());
        self.side.missing_usage(&chain)
    }

    /// Checks that it has the usages and the names of the `old` certificate of this side.
    pub(super) fn check_keeps(&self, old: &Self, trust: Option<&Trust>) -> Result<(), Error> {
        if let (None, Some(usage)) = (old.missing_usage(trust), self.missing_usage(trust)) {
            return Err(self.lacks(&usage));
        }
        let (new, old) = (&self.chain[0], &old.chain[0]);
        let mut needed = names(old).into_iter().filter(|_| self.side == Side::Server);
        match needed.find(|name| !has_name(new, name)) {
            Some(name) => Err(self.lacks(&format!("the subject alternative name {name}"))),
            None => Ok(()),
        }
    }

    pub(super) fn lacks(&self, what: &str) -> Error {
        let reason = format!(
            "the certificate lacks {what}, which the one in use has: correct the files, or restart \
             the process if that is intended"
        );
        files::content(&self.file, reason)
    }
}

fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let found =
        parse(certificate).and_then(|parsed| parsed.tbs_certificate().get_extension().ok()?);
    let text = |name: GeneralName| match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes.as_bytes()).map(IpAddr::from);
            let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes.as_bytes()).map(IpAddr::from));
            ip.ok().map(|ip| ip.to_string())
        }
        _ => None,
    };
    let all = found.into_iter().flat_map(|(_, SubjectAltName(all))| all);
    all.filter_map(text).collect()
}

fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    // Only a wildcard matches a label that is not in use.
    let Ok(name) = ServerName::try_from(name.replacen('*', "any-label", 1)) else {
        return true;
    };
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

#[cfg(test)]
mod tests {
    use codis_bed::certs::{Authority, Issued};

    use crate::tls::{Settings, Tls};

    /// Returns the error of a reload after `renew`. The first certificate ends in these days.
    fn reload(days: i64, renew: impl Fn(&Authority) -> Issued) -> String {
        let ca = Authority::new();
        let old = ca.issue_until("host", &["10.0.0.1", "*.pods.test"], days);
        let settings = Settings {
            cert_file: Some(old.cert.clone()),
            key_file: Some(old.key.clone()),
            ca_cert_file: Some(ca.ca_file()),
            replication: true,
            ..Settings::default()
        };
        let (tls, new) = (Tls::load(settings, true).unwrap(), renew(&ca));
        std::fs::rename(new.cert, old.cert).unwrap();
        std::fs::rename(new.key, old.key).unwrap();
        tls.reload()
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }

    #[test]
    fn a_renewal_must_keep_what_works() {
        let (names, other) = (["*.pods.test", "more.test", "10.0.0.1"], Authority::new());
        assert_eq!(reload(9, |ca| ca.issue("new", &names)), "");
        assert_eq!(reload(-1, |ca| ca.issue("new", &["more.test"])), "");
        for (error, cause) in [
            (
                reload(9, |ca| ca.issue("new", &names[..2])),
                "name 10.0.0.1",
            ),
            (
                reload(9, |ca| ca.issue("new", &["a.pods.test", "10.0.0.1"])),
                "name *.pods",
            ),
            (
                reload(9, |ca| ca.issue_for_servers("new", &names)),
                "usage clientAuth",
            ),
            (
                reload(9, |ca| ca.issue_below_a_server_issuer("new", &names)),
                "an issuer with the extended key usage clientAuth",
            ),
            (
                reload(9, |ca| ca.issue_for_encryption("new", &names)),
                "usage digitalSignature",
            ),
            (reload(9, |ca| ca.issue_until("new", &names, -1)), "expired"),
            (
                reload(9, |_| other.issue("new", &names)),
                "chain to the CA file",
            ),
        ] {
            assert!(error.contains(cause), "{cause}: {error}");
        }
    }
}
