//! The host names that a browser may use for a port.
//!
//! A web page can make its own name resolve to the address of a port. The browser then treats both
//! as one site, and lets the page send any request there and read the response (DNS rebinding).
//! `Host` carries that name. So a request is served only under a name that no third party can
//! control: `docs/reference/access.md` lists them.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::net::IpAddr;
use std::sync::Arc;

use crate::host;

/// Domains in which names cannot be registered publicly.
const PRIVATE: [&str; 4] = [".localhost", ".internal", ".home.arpa", ".cluster.local"];

type IsKnown = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The names of a daemon.
#[derive(Clone)]
pub(super) struct Names {
    /// Exact names, and domains with a leading dot.
    own: BTreeSet<String>,
    /// Returns true if a name appears in the product's records.
    recorded: IsKnown,
}

impl Names {
    /// Returns the names from this host's own configuration files.
    pub(crate) fn of_host() -> Self {
        // A comment may hold any bytes.
        let read = |file: &str| {
            let bytes = fs::read(file).unwrap_or_default();
            String::from_utf8_lossy(&bytes).into_owned()
        };
        let own = of_files(
            &host::hostname(),
            &read("/etc/hosts"),
            &read("/etc/resolv.conf"),
        );
        Self {
            own,
            recorded: Arc::new(|_| false),
        }
    }

    /// Adds a name, or all names below `.domain`.
    pub(super) fn add(&mut self, name: &str) {
        let name = plain(name);
        if !name.is_empty() {
            self.own.insert(name);
        }
    }

    /// Sets the lookup for names in the product's records.
    pub(super) fn record(&mut self, is_known: impl Fn(&str) -> bool + Send + Sync + 'static) {
        self.recorded = Arc::new(is_known);
    }

    /// Returns true if a browser may use this name or address.
    pub(crate) fn may_call(&self, host: &str) -> bool {
        let host = plain(host);
        cannot_be_registered(&host) || self.is_own(&host)
    }

    /// Returns true if the name belongs to the operator. IP addresses and `localhost` do not count,
    /// because other programs on the same host serve pages there.
    pub(crate) fn is_operators(&self, host: &str) -> bool {
        let host = plain(host);
        let is_shared = host.parse::<IpAddr>().is_ok() || host == "localhost";
        !is_shared && self.is_own(&host)
    }

    fn is_own(&self, host: &str) -> bool {
        let above = host.match_indices('.').map(|(at, _)| &host[at..]);
        self.own.contains(host)
            || above.into_iter().any(|domain| self.own.contains(domain))
            || (self.recorded)(host)
    }
}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Names")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

/// Normalizes a name: lower case, without brackets or a trailing dot.
fn plain(name: &str) -> String {
    let name = name.trim();
    let bare = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    let name = bare.unwrap_or(name);
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Returns true if no third party can control the name, on any host.
fn cannot_be_registered(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
        || !host.contains('.')
        || PRIVATE.iter().any(|domain| host.ends_with(domain))
}

/// Collects a host's names from its host name, hosts file and resolver configuration.
fn of_files(hostname: &str, hosts: &str, resolver: &str) -> BTreeSet<String> {
    let hostname = plain(hostname);
    let mut own = BTreeSet::new();
    if !hostname.is_empty() {
        own.extend([format!("{hostname}.local"), hostname.clone()]);
    }
    for line in hosts.lines() {
        let line = line.split('#').next().unwrap_or_default();
        let names = line.split_whitespace().skip(1).map(plain);
        // Other lines may name third parties, as ad-blocking lists do.
        if names.clone().any(|name| name == hostname) {
            own.extend(names);
        }
    }
    for line in resolver.lines() {
        let mut words = line.split_whitespace();
        if matches!(words.next(), Some("search" | "domain")) {
            let domains = words.map(plain).filter(|domain| !domain.is_empty());
            own.extend(domains.map(|domain| format!(".{domain}")));
        }
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let hosts = "127.0.0.1 localhost\n127.0.1.1\tcodis06.prod.example codis06 # us\n\
                     0.0.0.0 ads.example\n10.0.10.20 codis01.prod.example codis01\n";
        let resolver = "nameserver 10.0.0.1\nsearch corp.example. lan .\n";
        Names {
            own: of_files("Codis06", hosts, resolver),
            recorded: Arc::new(|host| host == "db7.records.example"),
        }
    }

    #[test]
    fn third_party_names_are_distinguished_from_others() {
        let names = names();
        for good in [
            "127.0.0.1",
            "10.0.10.25",
            "[::1]",
            "localhost",
            "LOCALHOST.",
            "app.localhost",
            "codis-dashboard",
            "dashboard.default.svc.cluster.local",
            "ip-10-0-0-5.ec2.internal",
            "codis06.prod.example",
            "codis06.local",
            "codis.corp.example",
            "x.lan",
            "db7.records.example",
        ] {
            assert!(names.may_call(good), "{good}");
        }
        for bad in [
            "another.example",
            "ads.example",
            "codis06.another.example",
            "corp.example.another.example",
            "notcorp.example",
            "10.0.10.25.another.example",
            "localhost.another.example",
            "127.1",
            "cluster.local.another.example",
        ] {
            assert!(!names.may_call(bad), "{bad}");
        }
    }

    #[test]
    fn only_the_operators_names_are_his() {
        let mut names = names();
        for foreign in ["10.0.0.9", "localhost", "wiki", "another.example"] {
            assert!(!names.is_operators(foreign), "{foreign}");
        }
        names.add("10.0.10.25");
        names.add("localhost");
        assert!(!names.is_operators("10.0.10.25") && !names.is_operators("localhost"));
        assert!(names.is_operators("codis06") && names.is_operators("codis.corp.example"));
        names.add("Panel.Example.org");
        names.add(".tools.example");
        assert!(names.is_operators("panel.example.org"));
        assert!(names.is_operators("a.tools.example") && !names.is_operators("tools.example"));
    }
}
