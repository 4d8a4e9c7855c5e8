//! Asks the servers of a promotion what they are.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_runtime::peer::{Error, Fields, Peer, master_of};
use codis_topom::groups::inquiry::{Follows, ServerInfo, ServerState};
use tokio::time::Instant;

use crate::peers::servers::{ANSWER_MAX, info, knock};
use crate::term::context::Context;

/// How long the connection to a server that answered is kept for the next question: while a
/// candidate catches up both are asked every few milliseconds.
const KEPT_FOR: Duration = Duration::from_millis(500);

/// Connections to servers that answered, by address.
#[derive(Debug, Default)]
pub(crate) struct Inspected(Mutex<BTreeMap<String, Kept>>);

struct Kept {
    peer: Peer,
    used: Instant,
}

impl std::fmt::Debug for Kept {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Kept").field("used", &self.used).finish()
    }
}

impl Inspected {
    /// Asks a server what it is; `master` is the one of its group.
    pub(crate) async fn inspect(&self, context: &Context, addr: &str, master: &str) -> ServerState {
        let asked = match self.take(addr) {
            Some(peer) => Some(ask(peer).await),
            None => None,
        };
        let asked = match asked {
            // A promotion cuts all connections of a server, so a lost one says nothing about it.
            None | Some(Err(Error::Broken { .. })) => {
                if let answer @ (ServerState::Gone | ServerState::Unknown(_)) = knock(addr).await {
                    return answer;
                }
                match context.connect(addr, ANSWER_MAX).await {
                    Ok(peer) => ask(peer).await,
                    Err(error) => Err(error),
                }
            }
            Some(asked) => asked,
        };
        match asked {
            Ok((peer, info)) => {
                self.keep(addr, peer);
                ServerState::Info(Asker { context, master }.told(&info).await)
            }
            Err(error) => ServerState::Unknown(error.to_string()),
        }
    }

    fn take(&self, addr: &str) -> Option<Peer> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|_, kept| kept.used.elapsed() < KEPT_FOR);
        kept.remove(addr).map(|kept| kept.peer)
    }

    fn keep(&self, addr: &str, peer: Peer) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let used = Instant::now();
        kept.insert(addr.to_owned(), Kept { peer, used });
    }
}

async fn ask(mut peer: Peer) -> Result<(Peer, Fields), Error> {
    let info = peer.info().await?;
    Ok((peer, info))
}

/// Compares what a server says with the master of its group.
struct Asker<'a> {
    context: &'a Context,
    master: &'a str,
}

impl Asker<'_> {
    /// Whether the server at an address is the master; a replica may know it by another name.
    async fn is_master(&self, addr: &str) -> bool {
        let known = self.context.polls.on_record(addr);
        known.is_some_and(|server| server == self.master)
            || same_address(addr, self.master).await
            || self.same_process(addr).await
    }

    async fn same_process(&self, addr: &str) -> bool {
        let told = tokio::join!(info(self.context, addr), info(self.context, self.master));
        let (Ok(one), Ok(other)) = told else {
            return false;
        };
        let run_id = one.get("run_id");
        run_id.is_some() && run_id == other.get("run_id")
    }

    async fn told(&self, info: &Fields) -> ServerInfo {
        let is = |field: &str, value: &str| info.get(field).is_some_and(|it| it == value);
        let number = |field: &str| info.get(field).and_then(|it| it.parse::<u64>().ok());
        let follows = match master_of(info) {
            None => Follows::Nobody,
            Some(followed) if self.is_master(&followed).await => Follows::Master,
            Some(followed) => Follows::Other(followed),
        };
        ServerInfo {
            follows,
            linked: is("master_link_status", "up"),
            loading: info.get("loading").is_some_and(|loading| loading != "0"),
            // That of a replica is where it is; the other one it shows is for its own replicas.
            offset: number("slave_repl_offset").or_else(|| number("master_repl_offset")),
        }
    }
}

/// Whether two addresses lead to the same place.
async fn same_address(one: &str, other: &str) -> bool {
    if one == other {
        return true;
    }
    let (Ok(one), Ok(other)) = (one.parse::<Addr>(), other.parse::<Addr>()) else {
        return false;
    };
    let resolve = |addr: Addr| async move {
        let found = tokio::net::lookup_host((addr.host().to_owned(), addr.port())).await;
        found.map(|all| all.collect::<Vec<_>>()).unwrap_or_default()
    };
    let both = async { (resolve(one).await, resolve(other).await) };
    let found = tokio::time::timeout(ANSWER_MAX, both).await;
    found.is_ok_and(|(one, other)| one.iter().any(|addr| other.contains(addr)))
}
