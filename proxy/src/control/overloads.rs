//! Reports overloads. They do not affect readiness: all proxies share the same servers.

use codis_core::api::{ClientPorts, Overload, ProxyStats};
use codis_core::guard::Reads;

use super::Control;

impl Control {
    /// Returns the servers at which clients of this proxy delay others, or are delayed.
    fn overloads(&self) -> Vec<Overload> {
        let (table, now) = (self.shared.table.load(), self.uptime());
        let describe = |server: &str| {
            let episode = self.shared.overloads.at(server, now)?;
            let mut overload = Overload::default();
            server.clone_into(&mut overload.server);
            if let Some(load) = episode.load {
                (overload.client, overload.command) = (load.client, load.command);
            }
            overload.waited_ms = episode.longest_wait.unwrap_or_default().as_millis() as u64;
            Some(overload)
        };
        table
            .addresses
            .iter()
            .filter_map(|server| describe(server))
            .collect()
    }

    /// Counts the servers at which clients of this proxy delay each other.
    pub(super) fn overloaded_servers(&self) -> usize {
        let is_whole = |overload: &&Overload| overload.waited_ms > 0 && !overload.client.is_empty();
        self.overloads().iter().filter(is_whole).count()
    }

    /// Returns the statistics for a dashboard, which include addresses of clients.
    pub(super) fn stats_for_dashboard(&self, flags: i64) -> ProxyStats {
        let (reads, digest) = (self.settings().reads(), self.shared.users.digest.load());
        ProxyStats {
            overloads: self.shared.has_window().then(|| self.overloads()),
            failed_probes: Some(self.prober.failures()),
            leases_reads: Some(reads.promise(true) != Reads::Unleased),
            reads: Some(reads),
            client_ports: Some(ClientPorts {
                url: self.discovery.url(),
                sentinel_refusals: self.discovery.seats.recent_refusals(),
            }),
            users_digest: Some(digest.as_deref().cloned().unwrap_or_default()),
            version: Some(codis_runtime::build::version()),
            ..self.stats(flags)
        }
    }
}
