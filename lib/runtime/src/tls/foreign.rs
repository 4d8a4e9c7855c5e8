//! The certificate files of a server on this host, which it loads without any check.

use std::sync::Arc;

use super::{AuthClients, Dialer, Error, Mode, Settings, Stream, Tls, files};

/// The start of the name of a connection that says why its server has not loaded its files.
pub const REPORT_PREFIX: &str = "codis-tls:";

/// The content of a server's files at one time.
#[derive(Debug)]
pub struct ServerCertificates {
    settings: Settings,
    tls: Arc<Tls>,
}

impl ServerCertificates {
    /// Reads the files that these directives name.
    ///
    /// # Errors
    /// A file is missing or unusable.
    pub fn read(directives: &Settings) -> Result<Self, Error> {
        let settings = Settings {
            auth_clients: AuthClients::No,
            replication: true,
            ..directives.clone()
        };
        let tls = Arc::new(Tls::for_own_server(settings.clone())?);
        Ok(Self { settings, tls })
    }

    /// Returns true if the files still have this content.
    pub fn is_current(&self) -> bool {
        files::fingerprint(&self.settings) == self.tls.fingerprint()
    }

    /// Checks that these can replace the `old` ones, by the rules of [`Tls::reload`].
    ///
    /// # Errors
    /// Why not.
    pub fn check_replaces(&self, old: &Self) -> Result<(), Error> {
        self.tls.check_replaces(&old.tls)
    }

    /// Returns a dialer with this client certificate. It accepts any server, because the
    /// certificate in use may have expired. So it must be used only for addresses of this host.
    pub fn local_dialer(&self) -> Dialer {
        Dialer::new(Mode::On, self.tls.clone())
    }

    /// Returns true if the server of this connection shows this certificate.
    pub fn is_shown_by(&self, stream: &Stream) -> bool {
        // OpenSSL appends the authority to the chain of the file, so only the first one counts.
        let shown = stream.peer_chain().and_then(<[_]>::first);
        shown.is_some() && shown == self.tls.served_certificate().as_ref()
    }
}
