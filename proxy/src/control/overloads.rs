//! Reports overloads. They do not affect readiness: all proxies share the same servers.

use codis_core::api::{ClientPorts, FullProxyStats, Overload};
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
    pub(super) fn full_stats(&self, flags: i64) -> FullProxyStats {
        let mut full = FullProxyStats::default();
        full.stats = self.stats(flags);
        full.overloads = self.shared.has_window().then(|| self.overloads());
        full.failed_probes = Some(self.prober.failures());
        let reads = full.reads.insert(self.settings().reads());
        full.leases_reads = Some(reads.promise(true) != Reads::Unleased);
        let ports = full.client_ports.insert(ClientPorts::default());
        ports.url = self.discovery.url();
        ports.sentinel_refusals = self.discovery.seats.recent_refusals();
        let digest = self.shared.users.digest.load();
        full.users_digest = Some(digest.as_deref().cloned().unwrap_or_default());
        full.version = Some(codis_runtime::build::version());
        full
    }
}
