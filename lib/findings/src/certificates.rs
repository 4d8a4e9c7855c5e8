//! TLS certificates that are unusable, or expire soon.

use codis_core::probes::NOT_RELOADED;
use std::collections::BTreeMap;

use super::{Code, Symptom};
use codis_core::api::Severity::{Critical, Warning};
use codis_core::api::Validity;
use codis_core::escape::shell_word;

const HOUR: i64 = 60 * 60;
const DAY: i64 = 24 * HOUR;
/// How long before its end a certificate is reported.
const NOTICE: i64 = 21 * DAY;
/// A short-lived certificate is reported only in this last part of its life, after the usual time
/// of its renewal.
const NOTICE_DIVISOR: i64 = 5;
/// The most certificates that the detail of a finding lists.
const LISTED_MAX: usize = 16;
const REPLACE: &str = "Replace the certificates that the detail lists.";

/// The paths in the TLS settings of a server. An unknown one is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerFiles {
    /// `tls-cert-file`.
    pub cert: String,
    /// `tls-key-file`.
    pub key: String,
}

type Servers = BTreeMap<String, ServerFiles>;

/// Adds the command that makes the server at `addr` read its files again. It is for that server's
/// host, and verifies nothing, because the old certificate may have expired.
fn with_reload(symptom: Symptom, addr: &str, files: &ServerFiles) -> Symptom {
    let word = |path: &str, placeholder: &str| match path {
        "" => placeholder.to_owned(),
        path => shell_word(path),
    };
    let (cert, key) = (word(&files.cert, "CERT"), word(&files.key, "KEY"));
    let tls = format!("--tls --insecure --cert {cert} --key {key}");
    symptom.redis_cli(addr, &format!("{tls} CONFIG SET tls-cert-file {cert}"))
}

fn replace(symptom: Symptom, holder: &str, servers: &Servers) -> Symptom {
    let Some(files) = servers.get(holder) else {
        return symptom.advice(REPLACE);
    };
    with_reload(symptom, holder, files).advice(
        "Replace the certificates that the detail lists. If a server then keeps its old one, \
         reload it on its host.",
    )
}

/// The last check of one certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedCertificate {
    /// The address of the process, and the file if it is known.
    pub holder: String,
    /// Its validity, or the error of a handshake with it.
    pub outcome: Result<Validity, String>,
    /// Why the process has not loaded its changed files.
    pub reload_error: Option<String>,
}

impl CheckedCertificate {
    /// Returns true if it causes a finding at this Unix second.
    pub fn needs_repair(&self, now: i64) -> bool {
        let is_fine = |validity: &Validity| !expires_soon(*validity, now);
        self.reload_error.is_some() || !self.outcome.as_ref().is_ok_and(is_fine)
    }
}

/// Reports one finding of each kind: certificates tend to be issued, and to expire, together.
pub(super) fn check(
    (all, servers): (&[CheckedCertificate], &Servers),
    now: i64,
    out: &mut Vec<Symptom>,
) {
    let (mut invalid, mut expiring) = (Vec::new(), Vec::new());
    for checked in all {
        let holder = &checked.holder;
        match &checked.outcome {
            Err(error) => invalid.push((holder, format!("{holder}: {error}"))),
            Ok(validity) if validity.not_after < now => {
                invalid.push((holder, format!("{holder}: the certificate has expired")));
            }
            Ok(validity) if expires_soon(*validity, now) => {
                expiring.push((validity.not_after - now, holder));
            }
            Ok(_) => {}
        }
    }
    if let Some((holder, _)) = invalid.first() {
        let symptom = Symptom::new(Critical, Code::CertificateInvalid, "")
            .summary(format!("The TLS certificate of {holder} is not usable."))
            .effect("Open connections continue, but new ones fail.")
            .caused_by(Code::TlsFails, "");
        let symptom = replace(symptom, holder, servers);
        out.push(symptom.detail(listed(invalid.iter().map(|(_, line)| line.clone()))));
    }
    out.extend(not_reloaded(all));
    for checked in all.iter().filter(|checked| lacks_right(checked)) {
        let (holder, unknown) = (&checked.holder, ServerFiles::default());
        let symptom = Symptom::new(Warning, Code::CertificateNotLoaded, holder)
            .summary(format!(
                "Server {holder} has not loaded its renewed certificate."
            ))
            .effect("When the old one expires, new connections fail.")
            .advice("Reload it on its host, as a user who may run CONFIG SET.")
            .detail(NOT_RELOADED);
        out.push(with_reload(
            symptom,
            holder,
            servers.get(holder).unwrap_or(&unknown),
        ));
    }
    expiring.sort_unstable();
    if let Some(&(left, holder)) = expiring.first() {
        let (days, hours) = (left / DAY, (left + HOUR - 1) / HOUR);
        let summary = match days {
            2.. => format!("The TLS certificate of {holder} expires in {days} days."),
            _ => format!("The TLS certificate of {holder} expires in {hours} h."),
        };
        let line = |(left, holder): &(i64, &String)| {
            format!("{holder}: {} d {} h left", left / DAY, left % DAY / HOUR)
        };
        let symptom = Symptom::new(Warning, Code::CertificateExpires, "")
            .summary(summary)
            .effect("After that, new connections fail.");
        let symptom = replace(symptom, holder, servers);
        out.push(symptom.detail(listed(expiring.iter().map(line))));
    }
}

fn lacks_right(checked: &CheckedCertificate) -> bool {
    checked.reload_error.as_deref() == Some(NOT_RELOADED)
}

fn not_reloaded(all: &[CheckedCertificate]) -> Option<Symptom> {
    let failed = all.iter().filter_map(|checked| {
        let error = checked
            .reload_error
            .as_ref()
            .filter(|_| !lacks_right(checked))?;
        Some((&checked.holder, error))
    });
    let mut failed: Vec<_> = failed.collect();
    // All files of a process carry its error.
    failed.dedup_by_key(|(holder, error)| (holder.split(' ').next(), *error));
    let (holder, _) = failed.first()?;
    let symptom = Symptom::new(Warning, Code::CertificateNotLoaded, "")
        .summary(format!("The changed TLS files of {holder} are not usable."))
        .effect("The old certificates stay in use, but a restart would fail.")
        .advice(REPLACE);
    let lines = failed
        .iter()
        .map(|(holder, error)| format!("{holder}: {error}"));
    Some(symptom.detail(listed(lines)))
}

fn expires_soon(validity: Validity, now: i64) -> bool {
    let life = validity.not_after.saturating_sub(validity.not_before);
    validity.not_after.saturating_sub(now) < NOTICE.min(life / NOTICE_DIVISOR)
}

fn listed(lines: impl ExactSizeIterator<Item = String>) -> String {
    let more = lines.len().saturating_sub(LISTED_MAX);
    let more = (more > 0).then(|| format!("and {more} more"));
    let lines: Vec<String> = lines.take(LISTED_MAX).chain(more).collect();
    lines.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000 * DAY;

    fn findings(periods: &[(i64, i64)]) -> Vec<(Code, String, String)> {
        let checked = |(index, (life, left)): (usize, &(i64, i64))| CheckedCertificate {
            holder: format!("h{index}:1"),
            outcome: Ok(Validity {
                not_before: NOW + left - life,
                not_after: NOW + left,
            }),
            reload_error: None,
        };
        let all: Vec<_> = periods.iter().enumerate().map(checked).collect();
        let mut out = Vec::new();
        check((&all, &Servers::new()), NOW, &mut out);
        let parts = |it: Symptom| (it.code, it.finding.summary, it.finding.detail);
        out.into_iter().map(parts).collect()
    }

    #[test]
    fn the_first_to_expire_is_named_and_the_others_are_listed() {
        let year = 365 * DAY;
        let found = findings(&[(year, 20 * DAY), (year, 22 * DAY), (year, 3 * DAY + HOUR)]);
        let summary = "The TLS certificate of h2:1 expires in 3 days.".to_owned();
        let detail = "h2:1: 3 d 1 h left; h0:1: 20 d 0 h left".to_owned();
        assert_eq!(found, [(Code::CertificateExpires, summary, detail)]);
    }

    #[test]
    fn a_short_lived_certificate_is_reported_only_near_its_end() {
        assert_eq!(findings(&[(DAY, 8 * HOUR)]), []);
        assert!(findings(&[(DAY, 4 * HOUR)])[0].1.ends_with("in 4 h."));
        assert!(findings(&[(DAY, 60)])[0].1.ends_with("in 1 h."));
    }

    #[test]
    fn expired_certificates_are_one_finding_with_a_bounded_list() {
        let found = findings(&[(DAY, -1); 20]);
        assert_eq!((found.len(), found[0].0), (1, Code::CertificateInvalid));
        assert!(found[0].2.ends_with("; and 4 more"), "{found:?}");
    }
}
