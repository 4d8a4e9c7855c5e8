//! Counts the requests that may depend on one group, so that an operator can judge whether a
//! database can be sharded (`docs/design/0056-starting-unsharded.md`).

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::api::{Risk, RiskyRequests};

/// From this many rows on, new ones omit the name of their client.
const NAMED_ROWS_MAX: usize = 256;
/// From this many rows on, new ones only have their command, of which there are few.
const ROWS_MAX: usize = 512;
const NAME_BYTES_MAX: usize = 40;

/// The first different commands of a transaction. Unused places are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Contents([&'static str; 3]);

impl Contents {
    pub(crate) fn add(&mut self, command: &'static str) {
        if let Some(place) = self
            .0
            .iter_mut()
            .find(|it| it.is_empty() || **it == command)
        {
            *place = command;
        }
    }
}

/// What a request is, apart from its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Kind {
    pub risk: Risk,
    pub db: u16,
    pub command: &'static str,
    pub contents: Contents,
}

/// The host of a client, and the start of its name. It takes no allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    host: Option<IpAddr>,
    name: [u8; NAME_BYTES_MAX],
    name_len: usize,
}

impl Client {
    pub(crate) fn new(host: Option<IpAddr>, text: &[u8]) -> Self {
        let (mut name, name_len) = ([0; NAME_BYTES_MAX], text.len().min(NAME_BYTES_MAX));
        name[..name_len].copy_from_slice(&text[..name_len]);
        Self {
            host,
            name,
            name_len,
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            Some(host) => write!(f, "{host}")?,
            None => f.write_str("unix")?,
        }
        match &self.name[..self.name_len] {
            [] => Ok(()),
            name => write!(f, " {}", name.escape_ascii()),
        }
    }
}

/// The counts by kind and client; the client is `None` for those that had no room.
type Counts = HashMap<(Kind, Option<Client>), u64>;

/// The counts of one worker.
#[derive(Debug, Default)]
pub(crate) struct RiskCensus(Mutex<Counts>);

impl RiskCensus {
    pub(crate) fn add(&self, kind: Kind, client: Client) {
        let mut counts = self.counts();
        if let Some(count) = counts.get_mut(&(kind, Some(client))) {
            *count += 1;
            return;
        }
        let unnamed = (kind, Some(Client::new(client.host, &[])));
        let key = if counts.len() < NAMED_ROWS_MAX {
            (kind, Some(client))
        } else if counts.len() < ROWS_MAX || counts.contains_key(&unnamed) {
            unnamed
        } else {
            let contents = Contents::default();
            (Kind { contents, ..kind }, None)
        };
        *counts.entry(key).or_default() += 1;
    }

    pub(crate) fn rows(&self) -> Vec<RiskyRequests> {
        let describe = |((kind, client), count): ((Kind, Option<Client>), u64)| {
            let contents = Vec::from_iter(kind.contents.0.into_iter().filter(|it| !it.is_empty()));
            let command = match contents.is_empty() {
                true => kind.command.to_owned(),
                false => format!("{} ({})", kind.command, contents.join(", ")),
            };
            let client = client.map_or("others".to_owned(), |it| it.to_string());
            RiskyRequests::new(kind.risk, kind.db, command, client, count)
        };
        let copy = self.counts().clone();
        copy.into_iter().map(describe).collect()
    }

    pub(crate) fn clear(&self) {
        self.counts().clear();
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_lose_no_command_and_no_count() {
        let census = RiskCensus::default();
        let kind = |command| Kind {
            risk: Risk::Fails,
            db: 0,
            command,
            contents: Contents::default(),
        };
        for n in 0..5000_u32 {
            let host = IpAddr::from(n.to_be_bytes());
            census.add(kind("RENAME"), Client::new(Some(host), b"worker"));
        }
        census.add(kind("SMOVE"), Client::new(None, b""));
        let rows = census.rows();
        assert_eq!(rows.len(), ROWS_MAX + 2);
        assert_eq!(rows.iter().map(|it| it.count).sum::<u64>(), 5001);
        assert!(rows.iter().any(|it| it.command == "SMOVE"));
    }
}
