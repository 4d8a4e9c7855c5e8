//! Recalls the blocking reads that proxies of version 0.1 have at a server.
//!
//! A proxy that was paused while a server lost a slot may still wait there. A copy would feed its
//! pop, and a sweep would end its `XREADGROUP` with an error. After a recall each proxy sends its
//! command again, to the current owner.

use std::cmp::Reverse;

use crate::error::Error;
use crate::fence::value;
use crate::link::{Link, broken};

/// The name of the connections on which proxies send blocking reads.
const EXCLUSIVE: &str = "codis-proxy-exclusive";

/// Unblocks the blocking reads of all proxies.
///
/// # Errors
/// The connection fails, or the server refuses a command, after which the link is still usable.
pub async fn recall(link: &mut Link) -> Result<(), Error> {
    let list = link.call(&["CLIENT", "LIST"]).await?;
    let list = list.as_bytes().map(String::from_utf8_lossy);
    let list = list.ok_or_else(|| broken(link.addr(), &"unexpected reply to CLIENT LIST"))?;
    let ids = blocked(&list);
    for id in &ids {
        link.push(&["CLIENT", "UNBLOCK", &id.to_string()]);
    }
    link.flush().await?;
    let mut outcome = Ok(());
    for _ in ids {
        let reply = link.receive().await?;
        if let Some(error) = reply.as_error() {
            outcome = Err(link.refused("CLIENT UNBLOCK", &error));
        }
    }
    outcome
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
