//! Creates the CAs, and issues their certificates.

use std::net::Ipv4Addr;

use anyhow::{Context as _, ensure};
use jiff::ToSpan as _;
use jiff::civil::Date;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData as _,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::secrets::{Authority, Secret, Secrets, digest};
use crate::apply::cluster::{Cluster, Host, Role};

const CA_DAYS: i64 = 36500;

impl Authority {
    /// Creates a CA, which is trusted besides those that `secrets` has.
    pub(super) fn create(self, secrets: &mut Secrets, today: Date) -> anyhow::Result<()> {
        let key = KeyPair::generate()?;
        let own = valid(authority(&key), today, CA_DAYS)?.self_signed(&key)?;
        let earlier = secrets.get(self.certificates).unwrap_or_default();
        secrets.insert(self.certificates, &format!("{earlier}\n{}", own.pem()))?;
        secrets.insert(self.key, &key.serialize_pem())
    }

    /// Returns a new key and its certificate, for a host or else for `codis-admin`.
    pub(super) fn issue(
        self,
        secrets: &Secrets,
        host: Option<(&Host, &Cluster)>,
        today: Date,
    ) -> anyhow::Result<String> {
        let issuer = self.issuer(secrets).with_context(|| {
            let (key, certificates) = (self.key.file_name(), self.certificates.file_name());
            format!("{key} and {certificates} are unusable: restore the folder from its backup")
        })?;
        let names = host.into_iter().flat_map(|(host, cluster)| {
            let is_shown = self.identity == Secret::TlsIdentity && host.has(Role::Proxy);
            let shared = cluster
                .proxy_names
                .iter()
                .filter(move |_| is_shown)
                .cloned();
            let addresses = [host.address, Ipv4Addr::LOCALHOST].map(|it| it.to_string());
            addresses.into_iter().chain(host.name.clone()).chain(shared)
        });
        let mut params = CertificateParams::new(Vec::from_iter(names))?;
        let subject = host.map_or("codis-admin".to_owned(), |it| it.0.address.to_string());
        params.distinguished_name.push(DnType::CommonName, subject);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        (params.extended_key_usages).extend(host.map(|_| ExtendedKeyUsagePurpose::ServerAuth));
        let key = KeyPair::generate()?;
        let certificate = valid(params, today, self.days)?.signed_by(&key, &issuer)?;
        Ok(key.serialize_pem() + &certificate.pem())
    }

    /// Returns the last day of the certificates that are issued today.
    pub(crate) fn expiry(self, today: Date) -> Date {
        today.saturating_add(self.days.days())
    }

    fn issuer(self, secrets: &Secrets) -> anyhow::Result<Issuer<'static, KeyPair>> {
        let key = KeyPair::from_pem(secrets.require(self.key)?)?;
        let trusted =
            CertificateDer::pem_slice_iter(secrets.require(self.certificates)?.as_bytes());
        let trusted: Vec<_> = trusted.collect::<Result<_, _>>()?;
        let public = key.der_bytes();
        let has_key = |it: &CertificateDer<'_>| it.windows(public.len()).any(|it| it == public);
        ensure!(trusted.iter().any(has_key), "they are of different CAs");
        Ok(Issuer::new(authority(&key), key))
    }
}

/// The subject follows from the key, so two CAs differ in it, and no certificate must be parsed.
fn authority(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let subject = format!("Codis HA {:.16}", digest(key.der_bytes()));
    params.distinguished_name.push(DnType::CommonName, subject);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The validity begins yesterday, because the clocks of the hosts may be behind.
fn valid(
    mut params: CertificateParams,
    today: Date,
    days: i64,
) -> anyhow::Result<CertificateParams> {
    let at = |days: i64| -> anyhow::Result<_> {
        let date = today.checked_add(days.days())?;
        let (month, day) = (date.month().try_into()?, date.day().try_into()?);
        Ok(rcgen::date_time_ymd(date.year().into(), month, day))
    };
    (params.not_before, params.not_after) = (at(-1)?, at(days)?);
    Ok(params)
}
