//! Makes sure that each proxy has the scripts that a client has loaded through any of them.
//!
//! A server does not return the text of a script. So without a proxy that has it, a server that is
//! added or restarted would never get it. Proxies exchange only names here. They fetch the texts
//! through pub/sub, which orders them with `SCRIPT FLUSH`.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::Proxies;
use crate::control::Control;
use crate::data::shared::inquiries::Peer;
use crate::data::shared::scripts::Name;

/// The pause before each round.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The new scripts of one round. Some applications load one for each call.
const ROUND_MAX: usize = 100;

fn texts(names: impl IntoIterator<Item = Name>) -> Vec<String> {
    let text = |name: Name| String::from_utf8_lossy(&name).into_owned();
    names.into_iter().map(text).collect()
}

impl Control {
    /// Accepts the names of another proxy's scripts, and returns those of this proxy.
    pub(in crate::control) fn exchange_scripts(&self, names: &[String]) -> Vec<String> {
        self.shared.scripts.offer(names);
        texts(self.shared.scripts.names())
    }
}

impl Proxies {
    /// Offers new scripts to all other proxies, and all scripts to each new one. A proxy that is
    /// down asks for them when it starts.
    pub(super) async fn share_scripts(self) {
        let scripts = &self.control.shared.scripts;
        let (mut changes, mut members) = (
            scripts.wanted.subscribe(),
            self.control.membership.subscribe(),
        );
        let (mut met, mut shared) = (BTreeSet::<Peer>::new(), 0);
        loop {
            sleep(ROUND_PAUSE).await;
            if !self.control.is_online() {
                continue;
            }
            let mut new = scripts.own_after(shared);
            new.truncate(ROUND_MAX);
            shared = new.last().map_or(shared, |it| it.0);
            let (new, all) = (texts(new.iter().map(|it| it.1)), texts(scripts.names()));
            let peers = BTreeSet::from_iter(self.peers());
            let exchanges = peers.iter().filter_map(|peer| match met.contains(peer) {
                true => (!new.is_empty()).then(|| self.exchange_scripts(peer, &new)),
                false => Some(self.exchange_scripts(peer, &all)),
            });
            join_all(exchanges).await;
            met = peers;
            if new.len() < ROUND_MAX {
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = members.changed() => {}
                }
            }
        }
    }

    async fn exchange_scripts(&self, peer: &Peer, names: &[String]) {
        match self.ask::<Vec<String>>(peer, "scripts", &names).await {
            Ok(names) => self
                .control
                .shared
                .scripts
                .offer(&names.unwrap_or_default()),
            Err(reason) => tracing::debug!(reason, "cannot exchange the names of scripts"),
        }
    }
}
