//! The settings of the port on which the proxy answers as a sentinel.

use codis_runtime::config::Document;
use serde::Serialize;

use super::Settings;

codis_runtime::settings! {
    /// The `proxy_sentinel_*` keys.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
    pub struct ProxySentinel {
        /// Where clients in Sentinel mode ask for a proxy; empty for none.
        addr as "proxy_sentinel_addr": String => any_text(),
        /// The master names for which they may ask, comma-separated.
        masters as "proxy_sentinel_masters": String = "mymaster".into() => text(master_names),
        /// The password of that port; empty accepts any.
        #[serde(skip)]
        auth as "proxy_sentinel_auth": String => any_text(),
    }
}

impl ProxySentinel {
    /// Iterates over the names in `proxy_sentinel_masters`.
    pub(crate) fn master_names(&self) -> impl Iterator<Item = &str> {
        split(&self.masters)
    }

    /// Reads these keys, and checks them against the other addresses.
    pub(super) fn read(&mut self, d: &mut Document, settings: &Settings) {
        self.read_keys(d);
        if self.addr.is_empty() {
            return;
        }
        let others = [
            &settings.proxy_addr,
            &settings.proxy_pinned_addr,
            &settings.proxy_tls.addr,
            &settings.admin_addr,
        ];
        let problem = match self.addr.rsplit_once(':').map(|it| it.1.parse::<u16>()) {
            None | Some(Err(_)) => "expected host:port",
            // With port 0 each listener gets a port of its own.
            Some(Ok(1..)) if others.contains(&&self.addr) => {
                "expected an address that no other setting has"
            }
            _ if settings.proto_type.starts_with("unix") => {
                "a sentinel can name only TCP ports: set proto_type to tcp, tcp4 or tcp6"
            }
            _ => return,
        };
        d.problem("proxy_sentinel_addr", problem);
    }
}

fn split(names: &str) -> impl Iterator<Item = &str> {
    names.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// The fields of an event are separated by spaces, so a name has none.
fn master_names(text: &str) -> Result<(), String> {
    let is_odd = |c: char| c.is_whitespace() || c.is_control();
    if split(text).next().is_none() || split(text).any(|name| name.contains(is_odd)) {
        return Err("expected names without spaces, separated by commas".to_owned());
    }
    Ok(())
}
