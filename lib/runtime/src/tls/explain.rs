//! TLS errors in words that name the cause and the remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, InvalidMessage};
use rustls_pki_types::{ServerName, UnixTime};

use super::validity;

const PEER_CERTIFICATE: &str = "the peer's certificate";

/// A peer is running, but TLS with it has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(
        "TLS: the peer does not use TLS on this port: enable it there, or use the mode `mixed` \
         (tls_redis, tls_http) until it does"
    )]
    Plaintext,
    #[error("TLS: {0}")]
    Other(String),
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        Self::new(io::ErrorKind::InvalidData, failure)
    }
}

pub(super) fn failure(error: &io::Error) -> Option<&Failure> {
    error.get_ref()?.downcast_ref()
}

/// Returns true if TLS failed with a peer that answered, which proves that the peer is running.
pub fn is_failure(error: &io::Error) -> bool {
    failure(error).is_some()
}

/// Returns true if the text of an error says that the peer's certificate was rejected.
pub fn is_about_certificate(error: &str) -> bool {
    error.contains(PEER_CERTIFICATE)
}

/// Replaces an error of rustls by its [explanation](explain). Other errors are returned unchanged.
pub fn explained(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        None => error,
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            Failure::Plaintext.into()
        }
        Some(error) => Failure::Other(explain(error)).into(),
    }
}

/// Returns the cause of a TLS error and what to do about it.
pub fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(error) => {
            format!("{PEER_CERTIFICATE} {}", certificate(error))
        }
        rustls::Error::AlertReceived(alert) => rejection(*alert),
        rustls::Error::NoCertificatesPresented => {
            "the peer sent no client certificate, and one is required".to_owned()
        }
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the peer does not use TLS".to_owned()
        }
        other => other.to_string(),
    }
}

fn certificate(error: &CertificateError) -> String {
    let seconds = |time: &UnixTime| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    match error {
        CertificateError::ExpiredContext { not_after, .. } => validity::expired(seconds(not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            validity::premature(seconds(not_before))
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => wrong_name(expected, presented),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported signature: issue it with SHA-256 or SHA-384, from a CA whose key \
             is RSA, ECDSA on P-256 or P-384, or Ed25519"
                .to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is from an unknown CA: add its CA to the CA file (tls_ca_file), or have the peer send \
             its intermediate certificates"
                .to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not for this purpose: issue one with the extended key usages serverAuth and \
             clientAuth"
                .to_owned()
        }
        CertificateError::Other(other) => match format!("{other:?}") {
            text if text.contains("CaUsedAsEndEntity") => {
                "is a CA certificate: issue one with CA:false. If it is self-signed, it is an \
                 unknown CA: add it to the CA file (tls_ca_file)"
                    .into()
            }
            text if text.contains("UnsupportedCertVersion") => {
                "is not of X.509 version 3: issue one with a subject alternative name".into()
            }
            _ => format!("is invalid: {other}"),
        },
        other => format!("is invalid: {other}"),
    }
}

fn wrong_name(expected: &ServerName<'_>, presented: &[String]) -> String {
    let names: Vec<String> = presented.iter().map(|name| as_openssl(name)).collect();
    let has = match names.is_empty() {
        true => "it has no subject alternative name".to_owned(),
        false => format!("it is for {}", names.join(", ")),
    };
    let kind = match expected {
        ServerName::IpAddress(_) => "IP",
        _ => "DNS",
    };
    let expected = expected.to_str();
    format!(
        "has the wrong name: {has}; issue one with the subject alternative name {kind}:{expected}"
    )
}

/// Returns `DNS:a.example` for `DnsName("a.example")`.
fn as_openssl(name: &str) -> String {
    match name.trim_end_matches(['"', ')']).split_once('(') {
        Some(("DnsName", name)) => format!("DNS:{}", name.trim_start_matches('"')),
        Some(("IpAddress", address)) => format!("IP:{address}"),
        _ => name.to_owned(),
    }
}

fn rejection(alert: AlertDescription) -> String {
    let reason = match alert {
        AlertDescription::CertificateRequired => {
            return "the peer requires a client certificate: set one (tls_cert_file and \
                    tls_key_file)"
                .to_owned();
        }
        AlertDescription::CertificateExpired => "as expired: renew it",
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "as from an unknown CA: add our CA to the peer's CA file"
        }
        AlertDescription::UnsupportedCertificate => {
            "as not for this purpose: issue one with the extended key usages serverAuth and \
             clientAuth"
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "as invalid: check its names, dates and CA"
        }
        other => return format!("the peer ended the handshake with the alert {other:?}"),
    };
    format!("the peer rejected our certificate {reason}")
}
