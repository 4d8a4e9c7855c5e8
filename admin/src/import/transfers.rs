//! Detects keys that move between the sources of an import.
//!
//! Each source has its own copier, so the deletion at the old server can overtake the copy from the
//! new one. The slots of a cluster do not show a move that was reversed, and other servers have no
//! slots. But all servers count the commands that move keys.

use std::collections::BTreeMap;

use anyhow::Context as _;
use codis_runtime::peer::{Login, Peer};

use super::sources::ANSWER_MAX;

/// Redis Cluster moves keys with these commands.
const OF_CLUSTER: [&str; 2] = ["migrate", "restore-asking"];
/// Other servers use these too. At a node of a cluster, only an application sends `RESTORE`.
const OF_OTHERS: [&str; 11] = [
    "restore",
    "slotsrestore",
    "slotsrestore-async",
    "slotsmgrtone",
    "slotsmgrtslot",
    "slotsmgrttagone",
    "slotsmgrttagslot",
    "slotsmgrtone-async",
    "slotsmgrtslot-async",
    "slotsmgrttagone-async",
    "slotsmgrttagslot-async",
];
const ONE_BY_ONE: &str = ". If an application sends that command, import one source at a time";

/// A source has run a command that moves keys.
#[derive(Debug, thiserror::Error)]
#[error(
    "{addr} has run {command}, so keys may have moved between the sources, and their copies may be \
     missing or outdated: wait until the resharding or migration has ended, and import again{}",
    if *.is_node { "" } else { ONE_BY_ONE }
)]
pub(crate) struct Moved {
    addr: String,
    command: String,
    is_node: bool,
}

/// How often a server has run each command that moves keys.
#[derive(Debug)]
pub(crate) struct Transfers {
    /// The server is a node of a Redis Cluster.
    is_node: bool,
    calls: BTreeMap<&'static str, u64>,
}

impl Transfers {
    /// Reads the counters. Fails if the server does not show them.
    pub(super) async fn read((addr, login): (&str, &Login), is_node: bool) -> anyhow::Result<Self> {
        let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
        let answer = peer.call(redis::cmd("INFO").arg("commandstats")).await;
        let text: String = match answer.map_err(|it| codis_transfer::Error::of_peer(addr, it)) {
            Err(error) if error.is_unsupported() => String::new(),
            answer => answer?,
        };
        Self::parse(&text, is_node).with_context(|| {
            let otherwise = if is_node {
                ""
            } else {
                ", or import one source at a time"
            };
            format!(
                "{addr} does not answer INFO commandstats, which shows whether keys move between \
                 the sources: allow that command{otherwise}"
            )
        })
    }

    fn parse(text: &str, is_node: bool) -> Option<Self> {
        let text = text.strip_prefix("# Commandstats")?;
        let counter = |line: &str| {
            let (name, figures) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
            let mut commands = (OF_CLUSTER.iter()).chain(OF_OTHERS.iter().filter(|_| !is_node));
            let command = commands.find(|it| it.eq_ignore_ascii_case(name))?;
            Some((*command, figures.split(',').next()?.parse().ok()?))
        };
        let calls = text.lines().filter_map(counter).collect();
        Some(Self { is_node, calls })
    }

    /// Fails with [`Moved`] if the server has run one of the commands since.
    pub(super) async fn check(&self, server: (&str, &Login)) -> anyhow::Result<()> {
        let now = Self::read(server, self.is_node).await?;
        let Some(command) = now.run_since(self) else {
            return Ok(());
        };
        anyhow::bail!(Moved {
            addr: server.0.to_owned(),
            command: command.to_uppercase(),
            is_node: self.is_node,
        })
    }

    /// After `CONFIG RESETSTAT`, a lower number is a new call too.
    fn run_since(&self, before: &Self) -> Option<&'static str> {
        let mut calls = self.calls.iter();
        let changed = calls.find(|(name, count)| before.calls.get(*name) != Some(count));
        changed.map(|(name, _)| *name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_section_is_not_taken_for_no_calls() {
        for text in ["", "# Server\r\nredis_version:7.0.15\r\n"] {
            assert!(Transfers::parse(text, false).is_none(), "{text}");
        }
    }

    #[test]
    fn only_new_calls_that_move_keys_count() {
        let read = |counters: &str, is_node| {
            let line = |it: &str| format!("cmdstat_{},usec=9\r\n", it.replace('=', ":calls="));
            let lines: String = counters.split(' ').map(line).collect();
            Transfers::parse(&format!("# Commandstats\r\n{lines}"), is_node).unwrap()
        };
        for (now, is_node, expected) in [
            ("get=8 migrate=5", true, None),
            ("get=1", true, None),
            ("migrate=6", true, Some("migrate")),
            ("migrate=1", true, Some("migrate")),
            ("migrate=5 restore-asking=1", true, Some("restore-asking")),
            ("migrate=5 restore=1", true, None),
            ("migrate=5 restore=1", false, Some("restore")),
            ("slotsmgrttagone=1", false, Some("slotsmgrttagone")),
            ("slotsmgrt-async-status=1", false, None),
        ] {
            let before = read("get=7 migrate=5", is_node);
            assert_eq!(read(now, is_node).run_since(&before), expected, "{now}");
        }
    }
}
