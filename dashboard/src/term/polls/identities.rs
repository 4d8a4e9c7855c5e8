//! What the polls show about identities.

use codis_core::identity::{INFO_FIELD, Shown};
use codis_findings::Unbound;
use codis_topom::servers::contents::Serving;

use super::{Polls, held};

/// The facts about a server whose change is a reason to inspect its group.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Polled {
    run_id: String,
    /// It shows an id.
    pub has_id: bool,
    /// It is a master, or its link is up.
    pub is_linked: bool,
}

impl Polls {
    /// Returns `None` unless the last poll of the server has succeeded.
    pub(crate) fn identity_of(&self, addr: &str) -> Option<Polled> {
        let servers = held(&self.servers);
        let info = servers.newest(addr)?;
        Some(Polled {
            run_id: info.field("run_id")?.to_owned(),
            has_id: Shown::of_path(info.field(INFO_FIELD)?).id.is_some(),
            is_linked: info.field("master_link_status") != Some("down"),
        })
    }

    /// Returns `None` unless the last poll of the server has found a master.
    pub(crate) fn serving(&self, addr: &str) -> Option<Serving> {
        Serving::read(held(&self.servers).newest(addr)?.text())
    }

    /// Records the server that keeps a group unbound, with the user that it lacks.
    pub(crate) fn set_unbound(&self, group: u32, obstacle: Option<(String, String)>) {
        let mut all = held(&self.unbound);
        all.retain(|it| it.group != group);
        all.extend(obstacle.map(|(server, user)| Unbound {
            group,
            server,
            user,
        }));
    }

    /// Returns the groups that cannot be bound.
    pub(crate) fn unbound(&self) -> Vec<Unbound> {
        held(&self.unbound).clone()
    }

    /// Returns true if a sentinel is known to lack rosters, and so to refuse names.
    pub(crate) fn has_sentinel_without(&self, field: &str) -> bool {
        let sentinels = held(&self.sentinels);
        let mut monitors = sentinels.good().flat_map(|(_, it)| it.sentinel.values());
        monitors.any(|it| !it.master.contains_key(field))
    }
}
