//! The commands that a promotion needs and a server lacks. Hardening guides recommend renaming
//! them, which has no visible effect until the master dies.

use std::collections::BTreeMap;

use codis_topom::Cluster;
use codis_topom::sentinels::write_ack::ServerKind;

use super::{Polls, held};

/// What one process lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lacking {
    run_id: String,
    commands: Vec<String>,
    kind: ServerKind,
}

impl Polls {
    /// The servers that lack some, with these.
    pub(crate) fn lacks(&self) -> BTreeMap<String, Vec<String>> {
        let lacking = held(&self.lacking);
        let some = lacking.iter().filter(|(_, one)| !one.commands.is_empty());
        some.map(|(addr, one)| (addr.clone(), one.commands.clone()))
            .collect()
    }

    /// Whether the process at `addr` has been asked.
    pub(crate) fn knows_commands(&self, addr: &str, run_id: &str) -> bool {
        let lacking = held(&self.lacking);
        lacking.get(addr).is_some_and(|one| one.run_id == run_id)
    }

    /// The process at `addr` lacks these.
    pub(crate) fn handle_lacking(
        &self,
        addr: &str,
        run_id: String,
        commands: Vec<String>,
        kind: ServerKind,
    ) {
        let lacking = Lacking {
            run_id,
            commands,
            kind,
        };
        held(&self.lacking).insert(addr.to_owned(), lacking);
    }

    /// Returns the kind of each server. One whose present process has not been asked is absent.
    pub(crate) fn server_kinds(&self, cluster: &Cluster) -> BTreeMap<String, ServerKind> {
        let kind_of = |addr: &str| {
            let servers = held(&self.servers);
            let Some(info) = servers.newest(addr) else {
                return servers.knows(addr).then_some(ServerKind::Silent);
            };
            let run_id = info.field("run_id")?.to_owned();
            drop(servers);
            let lacking = held(&self.lacking);
            Some(lacking.get(addr).filter(|it| it.run_id == run_id)?.kind)
        };
        let servers = cluster.groups().flat_map(|it| &it.servers);
        let known = servers.filter_map(|it| Some((it.addr.clone(), kind_of(&it.addr)?)));
        known.collect()
    }
}
