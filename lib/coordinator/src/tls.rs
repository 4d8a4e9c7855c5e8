//! TLS to a coordinator, configured by the end of its address: `?ca=FILE&cert=FILE&key=FILE`.
//!
//! A coordinator often has another CA than the product, so its certificates are independent of the
//! `tls_*` settings. They are loaded, reloaded and verified by [`codis_runtime::tls`].

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use codis_runtime::tls::{self, Settings, Stream, Tls};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

/// Advice of [`tls::explain`] that names settings, and its counterpart for an address.
const ADVICE: [(&str, &str); 3] = [
    ("(tls_ca_file)", "(`ca` in the address)"),
    (
        "(tls_cert_file and tls_key_file)",
        "(`cert` and `key` in the address)",
    ),
    (
        "use the mode `mixed` (tls_redis, tls_http) until it does",
        "correct the address",
    ),
];

/// The files that an address names.
#[derive(Debug, Default)]
pub(crate) struct Files {
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Files {
    /// Splits an address into its servers and its files.
    pub(crate) fn split(address: &str) -> Result<(&str, Self), String> {
        let mut files = Self::default();
        let Some((servers, options)) = address.split_once('?') else {
            return Ok((address, files));
        };
        for option in options.split('&') {
            let (slot, file) = match option.split_once('=') {
                Some(("ca", file)) if !file.is_empty() => (&mut files.ca, file),
                Some(("cert", file)) if !file.is_empty() => (&mut files.cert, file),
                Some(("key", file)) if !file.is_empty() => (&mut files.key, file),
                _ => {
                    let known = "expected ca=FILE, cert=FILE or key=FILE";
                    return Err(format!("unknown option `{option}`, {known}"));
                }
            };
            *slot = Some(file.into());
        }
        if files.cert.is_some() != files.key.is_some() {
            return Err("cert and key must be given together".to_owned());
        }
        Ok((servers, files))
    }

    /// Returns true if the address names any file.
    pub(crate) const fn is_some(&self) -> bool {
        self.ca.is_some() || self.cert.is_some()
    }

    /// Reads the files, and rereads them whenever they change.
    pub(crate) fn load(self) -> Result<Certificates, String> {
        let settings = Settings {
            ca_cert_file: self.ca,
            cert_file: self.cert,
            key_file: self.key,
            replication: true,
            verify_name: true,
            ..Settings::default()
        };
        let tls = Tls::watched(settings, false).map_err(|error| reworded(&error))?;
        Ok(Certificates(tls))
    }
}

/// The current certificates for one coordinator.
#[derive(Clone, Debug)]
pub(crate) struct Certificates(Arc<Tls>);

impl Certificates {
    /// Performs the handshake with `host`, offering the application `protocols`.
    pub(crate) async fn handshake(
        &self,
        host: &str,
        tcp: TcpStream,
        protocols: &[&[u8]],
    ) -> io::Result<Stream> {
        let connector = self.0.connector().ok_or(io::ErrorKind::Unsupported)?;
        let mut config = connector.config().as_ref().clone();
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        let name = match ServerName::try_from(host.trim_matches(['[', ']']).to_owned()) {
            Ok(name) => name,
            // No certificate can have this name, such as an address with a zone.
            Err(_) => tcp.peer_addr()?.ip().into(),
        };
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, tcp);
        match Box::pin(handshake).await.map_err(tls::explained) {
            Ok(stream) => Ok(Stream::Tls(Box::new(stream.into()))),
            Err(error) if tls::is_failure(&error) => Err(error),
            Err(error) => Err(io::Error::other(format!(
                "TLS: the server ended the handshake ({error}): check that this port uses TLS, and \
                 that the server accepts our certificate (`cert` and `key` in the address)"
            ))),
        }
    }

    /// Returns the text for an error of a connection. Servers do not say why they reject a
    /// certificate, so it adds which of our files has expired.
    pub(crate) fn explain(&self, error: &io::Error) -> String {
        match self.0.check_validity() {
            Ok(()) => reworded(error),
            Err(expired) => format!("{}; {expired}", reworded(error)),
        }
    }
}

fn reworded(error: &impl ToString) -> String {
    let reword = |text: String, (settings, address)| text.replace::<&str>(settings, address);
    ADVICE.into_iter().fold(error.to_string(), reword)
}
