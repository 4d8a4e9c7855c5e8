//! Keeps two imports from following one source: the product would run each write twice.
//!
//! An import holds a named connection for each source at a master of the product. It sets the name
//! before it lists the others, so of two that start together at least one sees the other.

use std::time::Duration;

use anyhow::ensure;
use codis_runtime::peer::{Login, Peer};
use redis::Value;
use tokio::task::JoinSet;

use super::Masters;
use super::sources::Source;

const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Shorter than any `timeout` after which a server closes an idle connection.
const PING_EVERY: Duration = Duration::from_millis(500);

/// Another import follows a source.
#[derive(Debug, thiserror::Error)]
#[error("another import of {server} is running, from {client}: finish or stop that one first")]
pub(crate) struct Taken {
    server: String,
    client: String,
}

/// The claim of one import to its sources. It ends when this value is dropped.
pub(crate) struct Claim(JoinSet<()>);

impl Claim {
    /// Claims the sources for the import named `own`. Fails with [`Taken`] if another has one.
    pub(super) async fn take(
        own: &str,
        sources: &[Source],
        (masters, login): (&Masters, &Login),
    ) -> anyhow::Result<Self> {
        let mut held = JoinSet::new();
        let master = masters.by_slot.values().next().map_or("", String::as_str);
        for source in sources.iter().filter(|it| !it.is_file()) {
            let mut peer = Peer::connect_as(master, login, ANSWER_MAX).await?;
            let prefix = format!("codis-import:{}:", source.process());
            let mut name = redis::cmd("CLIENT");
            name.arg("SETNAME").arg(format!("{prefix}{own}"));
            peer.call::<Value>(&name).await?;
            let list: String = peer.call(redis::cmd("CLIENT").arg("LIST")).await?;
            if let Some(client) = other_holder(&list, &prefix, own) {
                let (server, client) = (source.name.clone(), client.to_owned());
                return Err(Taken { server, client }.into());
            }
            held.spawn(async move {
                while peer.ping().await.is_ok() {
                    tokio::time::sleep(PING_EVERY).await;
                }
            });
        }
        Ok(Self(held))
    }

    /// Fails if a connection was lost: another import may have run meanwhile.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        let is_held = self.0.try_join_next().is_none();
        ensure!(is_held, "a connection to this cluster was lost");
        Ok(())
    }
}

/// Returns the address of a connection in `CLIENT LIST` that holds the claim for another import.
fn other_holder<'a>(list: &'a str, prefix: &str, own: &str) -> Option<&'a str> {
    list.lines().find_map(|line| {
        let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name));
        let holder = field("name=")?.strip_prefix(prefix)?;
        field("addr=").filter(|_| holder != own)
    })
}
