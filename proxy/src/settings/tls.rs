//! The settings of the TLS port for clients.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use codis_runtime::config::Document;
use codis_runtime::tls::{self, AuthClients, Role, Tls};
use serde::Serialize;

use super::Settings;

codis_runtime::settings! {
    /// The `proxy_tls_*` keys.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
    pub struct ProxyTls {
        /// Where clients connect with TLS; empty for none.
        addr as "proxy_tls_addr": String => any_text(),
        /// Serve no plaintext over TCP: `proxy_addr` refuses clients, and `proxy_pinned_addr`
        /// requires TLS.
        only as "proxy_tls_only": bool = false => boolean(),
        /// Whether clients need a certificate.
        auth_clients as "proxy_tls_auth_clients": AuthClients = AuthClients::No
            => choice(AuthClients::NAMES),
        /// The certificate of the port; empty for `tls_cert_file`.
        cert_file as "proxy_tls_cert_file": String => any_text(),
        /// The private key of that certificate.
        key_file as "proxy_tls_key_file": String => any_text(),
        /// The authorities of the clients' certificates; empty for `tls_ca_file`.
        ca_file as "proxy_tls_ca_file": String => any_text(),
    }
}

impl Settings {
    /// Reads the `tls_*` and `proxy_tls_*` keys, after the other addresses.
    pub(super) fn read_tls(&mut self, d: &mut Document) {
        self.tls.read(d);
        self.proxy_tls.read_keys(d);
        for (key, text) in self.tls_problems() {
            d.problem(key, text);
        }
    }

    fn tls_problems(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        let (port, files) = (&self.proxy_tls, self.client_port_files());
        let (is_on, verifies) = (!port.addr.is_empty(), port.auth_clients != AuthClients::No);
        let number = port.addr.rsplit_once(':').map(|it| it.1.parse::<u16>());
        let others = [&self.proxy_addr, &self.proxy_pinned_addr, &self.admin_addr];
        let needs_port = "it needs a TLS port: set proxy_tls_addr too";
        let rules = [
            (
                is_on && !matches!(number, Some(Ok(_))),
                ("proxy_tls_addr", "expected host:port"),
            ),
            (
                // With port 0 each listener gets a port of its own.
                is_on && others.contains(&&port.addr) && number != Some(Ok(0)),
                (
                    "proxy_tls_addr",
                    "expected an address other than proxy_addr, proxy_pinned_addr and admin_addr",
                ),
            ),
            (
                is_on && files.cert_file.is_none(),
                (
                    "proxy_tls_addr",
                    "it needs a certificate: set tls_cert_file and tls_key_file",
                ),
            ),
            (
                port.cert_file.is_empty() != port.key_file.is_empty(),
                (
                    "proxy_tls_cert_file",
                    "set both proxy_tls_cert_file and proxy_tls_key_file",
                ),
            ),
            (port.only && !is_on, ("proxy_tls_only", needs_port)),
            (verifies && !is_on, ("proxy_tls_auth_clients", needs_port)),
            (
                verifies && files.ca_cert_file.is_none(),
                (
                    "proxy_tls_auth_clients",
                    "it needs the CA of the clients: set proxy_tls_ca_file or tls_ca_file",
                ),
            ),
        ];
        let broken = rules.into_iter().filter(|(is_broken, _)| *is_broken);
        broken.map(|(_, problem)| problem)
    }

    /// Checks all certificate files that the settings use.
    ///
    /// # Errors
    /// A setting is missing, a file is unusable, or a certificate is not valid now.
    pub(crate) fn check_tls(&self) -> anyhow::Result<()> {
        self.tls.check(Role::Server)?;
        if !self.proxy_tls.addr.is_empty() {
            let loaded = Tls::load(self.client_port_files(), true);
            let checked = loaded.and_then(|tls| tls.check_validity());
            checked.context("proxy_tls_addr")?;
        }
        Ok(())
    }

    /// Loads the certificates of the TLS port, if there is one. They follow their files.
    pub(crate) fn client_port_tls(&self) -> anyhow::Result<Option<Arc<Tls>>> {
        let is_on = !self.proxy_tls.addr.is_empty();
        let loaded = is_on.then(|| Tls::watched(self.client_port_files(), true));
        loaded.transpose().context("proxy_tls_addr")
    }

    fn client_port_files(&self) -> tls::Settings {
        let (port, common) = (&self.proxy_tls, &self.tls);
        let either = |own: &str, common: &Option<PathBuf>| match own {
            "" => common.clone(),
            own => Some(PathBuf::from(own)),
        };
        tls::Settings {
            cert_file: either(&port.cert_file, &common.cert_file),
            key_file: either(&port.key_file, &common.key_file),
            key_file_pass: common.key_file_pass.clone(),
            ca_cert_file: either(&port.ca_file, &common.ca_file),
            auth_clients: port.auth_clients,
            ..tls::Settings::default()
        }
    }
}
