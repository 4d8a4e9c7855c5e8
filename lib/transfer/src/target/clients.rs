//! What a copy does at a target for the clients of the slots, besides writing keys.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use codis_core::slot::SlotId;

use super::Target;
use crate::error::Error;
use crate::fence::value;
use crate::functions::{self, Library};
use crate::link::broken;
use crate::request::Failure;

/// The name of the connections on which proxies send blocking reads.
const EXCLUSIVE: &str = "codis-proxy-exclusive";
/// Slots that are requested within this time share one recall. A slot that the target owned at the
/// recall cannot return this soon, because its old keys are kept for longer.
const RECALL_COVERS: Duration = Duration::from_secs(1);
/// Proxies deliver the keyspace notifications of a slot from its message on this channel.
const SLOTS_CHANNEL: &str = "codis-transfer:slots";

impl Target {
    /// Unblocks the blocking reads of all proxies. A proxy that was paused while this server lost a
    /// slot may still wait here, and would pop the copied elements. Running proxies send their
    /// commands again.
    pub async fn recall_pops(&mut self) {
        if self.recalled.is_some_and(|at| at.elapsed() < RECALL_COVERS) {
            return;
        }
        self.recalled = Some(Instant::now());
        self.settle().await;
        if self.failure.is_none() {
            let outcome = self.unblock().await;
            self.note(outcome);
        }
    }

    async fn unblock(&mut self) -> Result<(), Error> {
        let list = self.link.call(&["CLIENT", "LIST"]).await?;
        let list = list.as_bytes().map(String::from_utf8_lossy);
        let list = list.ok_or_else(|| broken(self.addr(), &"unexpected reply to CLIENT LIST"))?;
        let ids = blocked(&list);
        for id in &ids {
            self.link.push(&["CLIENT", "UNBLOCK", &id.to_string()]);
        }
        self.link.flush().await?;
        self.link.expect(ids.len()).await
    }

    /// Makes the server have the libraries of the source. Libraries that this connection has loaded
    /// are replaced or deleted for that. With `is_unused` all are: proxies do not update a group
    /// without slots.
    ///
    /// # Errors
    /// The server refuses a library, or the connection fails, which ends its copies.
    pub async fn copy_libraries(
        &mut self,
        wanted: &[Library],
        is_unused: bool,
    ) -> Result<(), Error> {
        self.settle().await;
        if self.failure.is_some() {
            return Ok(());
        }
        if is_unused {
            self.libraries = functions::libraries(&mut self.link).await?;
        }
        let outcome = functions::update(&mut self.link, wanted, &mut self.libraries).await;
        if !matches!(outcome, Err(Error::Stopped(_) | Error::Refused { .. })) {
            self.note(outcome.clone());
        }
        outcome
    }

    /// Publishes that the copy of slots is complete, so that later keyspace notifications are those
    /// of clients. All commands must be answered.
    ///
    /// # Errors
    /// The connection fails. A server may forbid the channel.
    pub async fn announce(&mut self, slots: &[SlotId]) -> Result<(), Failure> {
        let slots: Vec<String> = slots.iter().map(|slot| slot.get().to_string()).collect();
        let message = format!("gained {}", slots.join(","));
        match self.link.call(&["PUBLISH", SLOTS_CHANNEL, &message]).await {
            Ok(_) | Err(Error::Refused { .. }) => {}
            Err(error) => self.note(Err(error)),
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

/// Returns the ids of the proxies' blocked reads in `CLIENT LIST`, the longest wait first.
fn blocked(list: &str) -> Vec<u64> {
    let client = |line| {
        let (name, command) = (value(line, "name")?, value(line, "cmd")?);
        // `WAIT` and a pause of writes set the same flag.
        let is_read = command.starts_with('b') || command.starts_with("xread");
        let is_blocked = is_read && value(line, "flags")?.contains('b');
        let idle: u64 = value(line, "idle")?.parse().ok()?;
        let id: u64 = value(line, "id")?.parse().ok()?;
        (is_blocked && name.starts_with(EXCLUSIVE)).then_some((Reverse(idle), id))
    };
    let mut clients: Vec<_> = list.lines().filter_map(client).collect();
    clients.sort_unstable();
    clients.into_iter().map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_reads_of_proxies_are_recalled_oldest_first() {
        let list = "id=1 name=P idle=2 flags=b cmd=blpop\n\
                    id=2 name=P idle=9 flags=N cmd=blpop\n\
                    id=3 name=worker idle=9 flags=b cmd=blpop\n\
                    id=4 name=P idle=9 flags=b cmd=wait\n\
                    id=5 name=P idle=7 flags=b cmd=xreadgroup\n\
                    id=6 name=P idle=2 flags=b cmd=bzpopmin\n";
        assert_eq!(blocked(&list.replace('P', EXCLUSIVE)), [5, 1, 6]);
    }
}
