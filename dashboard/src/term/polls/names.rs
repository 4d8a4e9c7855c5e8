//! By which other addresses sentinels and replicas know the servers on record; see
//! [`codis_topom::records::aliases`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use codis_core::addr::Addr;
use codis_core::api::{MasterFields, SentinelStats, ServerStats};
use codis_core::time::Time;
use codis_runtime::peer::{Fields, Info};
use codis_topom::records::aliases::{Aliases, Listed};
use tokio::time::Instant;

use super::{Polls, held};

/// What was learned so far.
#[derive(Debug)]
pub(crate) struct Names {
    origin: Instant,
    aliases: Mutex<Aliases>,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
            aliases: Mutex::default(),
        }
    }
}

impl Names {
    /// Forgets servers that are no longer on record.
    pub(crate) fn retain(&self, is_on_record: impl Fn(&str) -> bool) {
        held(&self.aliases).retain(is_on_record);
    }
}

impl Polls {
    /// The server on record that is at an address, however it is written.
    pub(crate) fn on_record(&self, addr: &str) -> Option<String> {
        if held(&self.servers).knows(addr) {
            return Some(addr.to_owned());
        }
        let aliases = held(&self.names.aliases);
        aliases.server_at(addr).map(str::to_owned)
    }

    /// Replaces the master's address in a server's statistics with the one in the records.
    pub(super) fn name_master(&self, figures: &mut ServerStats) {
        if let Some(master) = figures.stats.get_mut("master_addr")
            && let Some(known) = self.on_record(master)
        {
            *master = known;
        }
        if let Some(last) = &mut figures.last {
            self.name_master(last);
        }
    }

    /// All that is known.
    pub(crate) fn aliases(&self) -> Aliases {
        held(&self.names.aliases).clone()
    }

    /// The other addresses of a server on record, as far as they are known.
    pub(crate) fn other_addrs(&self, server: &str) -> BTreeSet<String> {
        held(&self.names.aliases).of(server)
    }

    /// The address of the master that a sentinel watches under a name.
    pub(crate) fn watched(&self, sentinel: &str, name: &str) -> Option<String> {
        let sentinels = held(&self.sentinels);
        let monitored = sentinels.newest(sentinel)?.sentinel.get(name)?;
        addr_of(&monitored.master)
    }

    /// Whether what a sentinel shows of a master or a replica is about this server on record.
    pub(crate) fn is_about(&self, fields: &MasterFields, server: &str) -> bool {
        let run_id = fields.get("runid").filter(|run_id| !run_id.is_empty());
        let is_known = || addr_of(fields).and_then(|addr| self.on_record(&addr));
        (run_id.is_some() && self.run_id(server).as_ref() == run_id)
            || is_known().is_some_and(|known| known == server)
    }

    /// Learns from what a sentinel lists.
    pub(super) fn learn(&self, stats: &SentinelStats) {
        let monitored = stats.sentinel.values();
        let listed = monitored.flat_map(|one| std::iter::once(&one.master).chain(&one.slaves));
        let listed = listed.filter_map(|fields| {
            let run_id = fields.get("runid").cloned().unwrap_or_default();
            let addr = addr_of(fields)?;
            Some(Listed { addr, run_id })
        });
        self.learn_all(listed.collect());
    }

    /// Learns which address the name of a server on record stands for.
    pub(crate) fn learn_resolved(&self, addr: &str, server: &str) {
        if addr != server && self.on_record(addr).is_none() {
            held(&self.names.aliases).insert(addr, server);
        }
    }

    /// Learns that a server has shown its id at `addr`, which another one may have had before.
    pub(crate) fn learn_verified(&self, addr: &str, server: &str) {
        if addr != server {
            held(&self.names.aliases).insert(addr, server);
        }
    }

    /// Learns that the process with this run id is at `addr`.
    pub(crate) fn learn_one(&self, addr: &str, info: &Fields) {
        let run_id = info.get("run_id").cloned().unwrap_or_default();
        let addr = addr.to_owned();
        self.learn_all(vec![Listed { addr, run_id }]);
    }

    fn learn_all(&self, mut listed: Vec<Listed>) {
        let run_ids: BTreeMap<String, String> = {
            let servers = held(&self.servers);
            // As a rule all are listed as they are on record, and there is nothing to learn.
            listed.retain(|one| !servers.knows(&one.addr));
            if listed.is_empty() {
                return;
            }
            let run_id = |(addr, info): (&String, &Info)| {
                Some((info.field("run_id")?.to_owned(), addr.clone()))
            };
            servers.good().filter_map(run_id).collect()
        };
        let now = Time::from_origin(self.names.origin.elapsed());
        let mut aliases = held(&self.names.aliases);
        for one in listed {
            aliases.handle_listed(now, one, &run_ids);
        }
    }
}

/// `host:port` of a master or a replica, as a sentinel shows it.
pub(crate) fn addr_of(fields: &MasterFields) -> Option<String> {
    let port = fields.get("port")?.parse().ok()?;
    Some(Addr::new(fields.get("ip")?.as_str(), port).to_string())
}
