//! The period in which a certificate is valid.

use codis_core::api::Validity;
use rustls_pki_types::CertificateDer;
use x509_cert::der::Decode as _;

/// Returns `None` if the certificate cannot be parsed.
pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let parsed = x509_cert::Certificate::from_der(certificate).ok()?;
    let validity = parsed.tbs_certificate().validity();
    let seconds = |time: x509_cert::time::Time| time.to_unix_duration().as_secs().try_into().ok();
    Some(Validity {
        not_before: seconds(validity.not_before)?,
        not_after: seconds(validity.not_after)?,
    })
}

/// Returns that of the first certificate or of its issuer, whichever ends first. The others are
/// ignored: public chains often end with an expired cross-signature that no client needs.
pub(super) fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Validity> {
    let needed = chain.iter().take(2).filter_map(of);
    needed.min_by_key(|validity| validity.not_after)
}

/// Returns why a certificate is not valid at `now`, as the rest of a sentence about it.
pub(super) fn problem(validity: Validity, now: i64) -> Option<String> {
    if now > validity.not_after {
        return Some(expired(validity.not_after));
    }
    (now < validity.not_before).then(|| premature(validity.not_before))
}

pub(super) fn expired(at: i64) -> String {
    let at = date(at);
    format!("expired on {at}: renew it, or the intermediate that has this date")
}

pub(super) fn premature(until: i64) -> String {
    format!("is not valid before {}: check the clocks", date(until))
}

fn date(seconds: i64) -> String {
    let time = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}
