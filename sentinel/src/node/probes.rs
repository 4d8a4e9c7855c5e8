//! Tries new connections beside the links. The machine never sees the result.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::identity::Shown;
use codis_core::probes::Fault;
use codis_core::time::Time;
use codis_runtime::peer::Login;
use codis_runtime::probes::{self, Prober};
use codis_sentinel_proto::ids::LinkId;
use codis_sentinel_proto::{Auth, Channel};
use tokio::sync::{mpsc, oneshot};

use super::Node;
use crate::links::connect::{self, Target};

/// A link without a connection still exists if it has tried to connect within this time.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(10);

/// The probes of this process.
pub(crate) static PROBER: LazyLock<Prober> = LazyLock::new(Prober::default);

/// How to connect and how to log in, by the address of a server or the id of a sentinel.
pub(super) type Targets = BTreeMap<String, (Target, probes::Target)>;

/// The last command connection that the machine has requested for a link.
#[derive(Debug)]
pub(super) struct Requested {
    pub addr: Addr,
    pub at: Time,
}

/// Probes the targets that the event loop names, until that has ended.
pub(super) async fn run(node: mpsc::Sender<oneshot::Sender<Targets>>) -> Option<()> {
    loop {
        Prober::tick().await;
        let (answer, targets) = oneshot::channel();
        node.send(answer).await.ok()?;
        PROBER.round(targets.await.ok()?, |_| false, probe).await;
    }
}

async fn probe((route, target): (Target, probes::Target)) -> Result<(), Fault> {
    let stream = connect::dial(&route).await;
    let stream = stream.map_err(|error| probes::dial_fault(&error))?;
    target.log_in(stream).await.map(drop)
}

impl Node {
    /// Describes the connection that each link would open now.
    pub(super) fn probe_targets(&mut self) -> Targets {
        let (now, links) = (self.now(), &self.links);
        self.requested.retain(|link, requested| {
            links.addr_of(*link).is_some() || now.since(requested.at) < RECONNECTS_WITHIN
        });
        let all = self.requested.iter();
        all.filter_map(|(link, requested)| self.probe_target(*link, &requested.addr))
            .collect()
    }

    fn probe_target(
        &self,
        link: LinkId,
        addr: &Addr,
    ) -> Option<(String, (Target, probes::Target))> {
        let shown = self.machine.shown(addr);
        let (name, auth) = match self.machine.settings_behind(link) {
            Some(settings) => {
                let (user, pass) = (settings.auth_user.clone(), settings.auth_pass.clone());
                (shown.to_string(), Auth::Data { user, pass })
            }
            // The dashboard may know a sentinel by another address.
            None => (self.peer_at(&shown)?, Auth::Sentinel),
        };
        let route = self.target(link, addr.clone(), auth, Channel::Command);
        let login = route.credentials.clone().map(|(user, password)| Login {
            user: user.unwrap_or_default(),
            password,
        });
        let id = self
            .infos
            .get(&shown)
            .and_then(|(_, info)| Shown::of_info(info).id);
        let mut target = probes::Target::server(&name, &login.unwrap_or_default(), id);
        // A link ignores the reply to AUTH too.
        target.is_login_optional = true;
        target.renames.clone_from(&route.renames);
        Some((name, (route, target)))
    }

    /// Returns the id of the other sentinel at this address.
    pub(super) fn peer_at(&self, addr: &Addr) -> Option<String> {
        let names = self.machine.master_names().into_iter();
        let peers = names.filter_map(|name| self.machine.sentinels(self.now(), &name));
        let mut peers = peers.flatten().map(|peer| peer.instance);
        Some(peers.find(|peer| peer.addr == *addr)?.run_id)
    }
}
