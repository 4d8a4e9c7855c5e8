//! Loaded certificates, which follow their files.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::api::{Certificate, Validity};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::fitness::{Shown, Side};
use super::settings::Identity;
use super::trust::Trust;
use super::{AuthClients, Dialer, Error, Settings, files, policy, validity};

/// How often the files are compared with what was loaded.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// The certificates for accepting and opening connections.
pub struct Tls {
    settings: Settings,
    serves: bool,
    loaded: Mutex<Loaded>,
}

#[derive(Default)]
struct Loaded {
    acceptor: Option<TlsAcceptor>,
    connector: Option<TlsConnector>,
    /// The files of certificates that are shown to peers.
    own: Vec<(PathBuf, Validity)>,
    /// The authority that expires last: while one replaces another, a file has both.
    authority: Option<(PathBuf, Validity)>,
    /// See [`files::fingerprint`].
    fingerprint: u64,
    /// Why the files, which have changed since, cannot replace these.
    reload_error: Option<String>,
    shown: Vec<Shown>,
    /// The configured authorities, if any are read.
    trust: Option<Arc<Trust>>,
    /// The connector accepts any server.
    is_local: bool,
}

impl Tls {
    /// Reads the files by the rules of Redis: those for accepting if a port `serves` TLS, and with
    /// `replication` a certificate and authorities for connecting.
    ///
    /// # Errors
    /// A file is missing or unusable, or a required directive is absent.
    pub fn load(settings: Settings, serves: bool) -> Result<Self, Error> {
        if settings.replication {
            settings.client_identity()?;
            if settings.authorities().is_none() {
                return Err(Error::NoAuthorities);
            }
        }
        Self::read(settings, serves)
    }

    /// Like [`Self::load`], but the client certificate is optional, and servers are verified by
    /// the system's authorities if none are configured.
    pub(super) fn read(settings: Settings, serves: bool) -> Result<Self, Error> {
        Self::with(Loaded::default(), settings, serves)
    }

    /// Reads the files of a server on this host. The connector accepts any certificate.
    pub(super) fn for_own_server(settings: Settings) -> Result<Self, Error> {
        let empty = Loaded {
            is_local: true,
            ..Loaded::default()
        };
        Self::with(empty, settings, true)
    }

    fn with(empty: Loaded, settings: Settings, serves: bool) -> Result<Self, Error> {
        let loaded = Mutex::new(empty.read(&settings, serves)?);
        Ok(Self {
            settings,
            serves,
            loaded,
        })
    }

    /// Reads the files, reloads them when they change, and lists them in
    /// [`certificates`](super::certificates()). A client certificate is optional, and servers are
    /// verified by the system's authorities if none are configured.
    ///
    /// # Errors
    /// As [`Self::load`]. An expired certificate is only logged, since a program has other work.
    pub fn watched(settings: Settings, serves: bool) -> Result<Arc<Self>, Error> {
        let tls = Arc::new(Self::read(settings, serves)?);
        if let Err(error) = tls.check_validity() {
            tracing::error!("{error}");
        }
        tls.watch(|outcome| match outcome {
            Ok(()) => tracing::info!("reloaded the TLS certificates"),
            Err(error) => {
                tracing::error!("cannot reload the TLS certificates, using the old ones: {error}");
            }
        })?;
        Ok(tls)
    }

    /// Reloads the files whenever they change, until `self` is dropped. A failed reload is retried,
    /// but `report` sees its error only once. The first failure is not reported, because a
    /// certificate and its key are replaced one after the other. The files are also listed in
    /// [`certificates`](super::certificates()).
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn watch(
        self: &Arc<Self>,
        report: impl Fn(Result<(), &Error>) + Send + 'static,
    ) -> Result<(), Error> {
        policy::register(self);
        let weak = Arc::downgrade(self);
        let watch = move || {
            let (mut last, mut repeats) = (String::new(), 0_u32);
            loop {
                std::thread::sleep(WATCH_EVERY);
                let Some(tls) = weak.upgrade() else { return };
                if files::fingerprint(&tls.settings) == tls.loaded().fingerprint {
                    last.clear();
                    tls.loaded().reload_error = None;
                    continue;
                }
                match tls.reload() {
                    Ok(()) => report(Ok(())),
                    Err(error) if error.to_string() == last => {
                        repeats = repeats.saturating_add(1);
                        if repeats == 1 {
                            tls.loaded().reload_error = Some(last.clone());
                            report(Err(&error));
                        }
                    }
                    Err(error) => (last, repeats) = (error.to_string(), 0),
                }
            }
        };
        let thread = std::thread::Builder::new().name("tls-files".to_owned());
        thread.spawn(watch).map(drop).map_err(Error::Watch)
    }

    /// Reads the files again, for new connections. Open connections are not affected.
    ///
    /// # Errors
    /// As [`Self::load`]. Or a certificate is not valid now, or lacks a name, a usage or the
    /// authority that a working one has. The old ones stay in use.
    pub fn reload(&self) -> Result<(), Error> {
        let new = Loaded::default().read(&self.settings, self.serves)?;
        let mut loaded = self.loaded();
        new.check_replaces(&loaded)?;
        *loaded = new;
        Ok(())
    }

    pub(super) fn check_replaces(&self, old: &Self) -> Result<(), Error> {
        self.loaded().check_replaces(&old.loaded())
    }

    pub(super) fn fingerprint(&self) -> u64 {
        self.loaded().fingerprint
    }

    pub(super) fn served_certificate(&self) -> Option<CertificateDer<'static>> {
        let loaded = self.loaded();
        let served = loaded.shown.iter().find(|shown| shown.side == Side::Server);
        served?.chain.first().cloned()
    }

    /// Checks that the certificates are valid now.
    ///
    /// # Errors
    /// One has expired, or is not valid yet.
    pub fn check_validity(&self) -> Result<(), Error> {
        self.loaded().check_validity()
    }

    /// Returns true if any file is in use.
    pub fn is_used(&self) -> bool {
        self.serves || self.settings.replication
    }

    /// Returns the acceptor, if a port serves TLS.
    pub fn acceptor(&self) -> Option<TlsAcceptor> {
        self.loaded().acceptor.clone()
    }

    /// Returns the connector, if outgoing connections use TLS.
    pub fn connector(&self) -> Option<TlsConnector> {
        self.loaded().connector.clone()
    }

    /// Returns a dialer in the mode of `tls-replication`.
    pub fn dialer(self: &Arc<Self>) -> Dialer {
        Dialer::new(self.settings.mode(), Arc::clone(self))
    }

    /// Returns the files in use, with their validity.
    pub fn certificates(&self) -> Vec<Certificate> {
        let loaded = self.loaded();
        let all = loaded.own.iter().chain(&loaded.authority);
        all.map(|(file, validity)| Certificate {
            file: file.display().to_string(),
            validity: *validity,
            reload_error: loaded.reload_error.clone(),
        })
        .collect()
    }

    fn loaded(&self) -> MutexGuard<'_, Loaded> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Loaded {
    fn read(mut self, settings: &Settings, serves: bool) -> Result<Self, Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        // Taken first, so that a change during the load causes another one.
        self.fingerprint = files::fingerprint(settings);
        if serves {
            self.acceptor = Some(Arc::new(self.server(settings, &provider)?).into());
        }
        if settings.replication {
            self.connector = Some(Arc::new(self.client(settings, &provider)?).into());
        }
        Ok(self)
    }

    /// Checks that no connection that works with the `old` files would fail with these.
    fn check_replaces(&self, old: &Self) -> Result<(), Error> {
        self.check_validity()?;
        if old.check_validity().is_err() {
            return Ok(());
        }
        let (trust, old_trust) = (self.trust.as_deref(), old.trust.as_deref());
        for (shown, before) in self.shown.iter().zip(&old.shown) {
            if before.is_trusted(old_trust) {
                if !shown.is_trusted(trust) {
                    return Err(shown.lacks("a chain to the CA file"));
                } else if !before.is_trusted(trust) {
                    // The old authority is being removed, so the old certificate is of no use.
                    continue;
                }
            }
            shown.check_keeps(before, trust)?;
        }
        Ok(())
    }

    fn server(
        &mut self,
        settings: &Settings,
        provider: &Arc<CryptoProvider>,
    ) -> Result<ServerConfig, Error> {
        let identity = settings.server_identity()?;
        let (chain, key) = self.identity(&identity, Side::Server)?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&settings.versions())
            .map_err(Error::Refused)?;
        let builder = match settings.auth_clients {
            AuthClients::No => builder.with_no_client_auth(),
            AuthClients::Yes | AuthClients::Optional => {
                builder.with_client_cert_verifier(self.trust(settings, provider)?)
            }
        };
        let config = builder.with_single_cert(chain, key);
        config.map_err(|error| files::unusable(&identity, error))
    }

    fn client(
        &mut self,
        settings: &Settings,
        provider: &Arc<CryptoProvider>,
    ) -> Result<ClientConfig, Error> {
        let authorities = match settings.authorities() {
            Some(_) => self.trust(settings, provider)?.configured.clone(),
            None => files::system_authorities()?,
        };
        let mut trust = Trust::new(authorities, provider, settings)?;
        trust.is_local = self.is_local;
        let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(&settings.versions())
            .map_err(Error::Refused)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        let mut config = if settings.cert_file.is_none() && settings.client_cert_file.is_none() {
            builder.with_no_client_auth()
        } else {
            let identity = settings.client_identity()?;
            let (chain, key) = self.identity(&identity, Side::Client)?;
            let config = builder.with_client_auth_cert(chain, key);
            config.map_err(|error| files::unusable(&identity, error))?
        };
        // A resumed session would hide a certificate that has changed or expired since.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn identity(
        &mut self,
        identity: &Identity<'_>,
        side: Side,
    ) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
        let (chain, key) = files::identity(identity)?;
        self.shown.push(Shown::new(side, identity.cert, &chain));
        if self.own.iter().all(|(file, _)| file != identity.cert) {
            let validity = validity::of_chain(&chain);
            self.own
                .extend(validity.map(|it| (identity.cert.to_owned(), it)));
        }
        Ok((chain, key))
    }

    fn trust(
        &mut self,
        settings: &Settings,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<Trust>, Error> {
        let all = files::authorities(settings)?;
        let last = all.iter().filter_map(validity::of);
        let last = last.max_by_key(|it| it.not_after);
        self.authority = settings.authorities().map(PathBuf::from).zip(last);
        let trust = Arc::new(Trust::new(all, provider, settings)?);
        Ok(self.trust.insert(trust).clone())
    }

    fn check_validity(&self) -> Result<(), Error> {
        let now = jiff::Timestamp::now().as_second();
        for (path, validity) in self.own.iter().chain(&self.authority) {
            if let Some(problem) = validity::problem(*validity, now) {
                return Err(files::content(path, format!("the certificate {problem}")));
            }
        }
        Ok(())
    }
}
