//! Verifies that a certificate leads to a configured authority.
//!
//! A certificate that is itself a configured authority needs no chain: many small installations
//! use one self-signed certificate everywhere.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::{AuthClients, Error, Settings, validity};

/// Checks the certificates of clients and of servers.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) configured: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    clients: Arc<dyn ClientCertVerifier>,
    verify_name: bool,
    verify_dates: bool,
    /// Any server is accepted.
    pub(super) is_local: bool,
}

impl Trust {
    /// Trusts these authorities, by the rules of `settings`.
    pub(super) fn new(
        configured: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
        settings: &Settings,
    ) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for authority in &configured {
            let added = roots.add(authority.clone());
            added.map_err(|error| Error::Authorities(error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let builder = if settings.auth_clients == AuthClients::Yes {
            builder
        } else {
            builder.allow_unauthenticated()
        };
        let clients = builder.build();
        Ok(Self {
            configured,
            roots,
            is_local: false,
            verify_name: settings.verify_name,
            verify_dates: settings.verify_dates || settings.verify_name,
            provider: Arc::clone(provider),
            clients: clients.map_err(|error| Error::Authorities(error.to_string()))?,
        })
    }

    /// Returns true if a chain leads to an authority, for either usage.
    pub(super) fn has_issued(&self, chain: &[CertificateDer<'_>]) -> bool {
        let ([first, rest @ ..], now) = (chain, UnixTime::now()) else {
            return false;
        };
        self.verify_server_chain(first, rest, now).is_ok()
            || self.verify_client_cert(first, rest, now).is_ok()
    }

    fn verify_server_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        if self.is_configured(end_entity) {
            return Ok(self.check_dates(end_entity, now)?);
        }
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(end_entity)?,
            &self.roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )
    }

    fn is_configured(&self, certificate: &CertificateDer<'_>) -> bool {
        self.configured.iter().any(|known| known == certificate)
    }

    fn check_dates(
        &self,
        certificate: &CertificateDer<'_>,
        time: UnixTime,
    ) -> Result<(), CertificateError> {
        if !self.verify_dates {
            return Ok(());
        }
        let validity = validity::of(certificate).ok_or(CertificateError::BadEncoding)?;
        let [not_before, not_after] = [validity.not_before, validity.not_after]
            .map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs())));
        if time > not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        }
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        }
        Ok(())
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.is_local {
            self.verify_server_chain(end_entity, intermediates, now)?;
        }
        if self.verify_name {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.clients.client_auth_mandatory()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.is_configured(end_entity) {
            self.check_dates(end_entity, now)?;
            return Ok(ClientCertVerified::assertion());
        }
        self.clients
            .verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.clients.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.clients.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}
