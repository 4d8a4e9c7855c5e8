//! Removes from the reply of one server what a client must not see: keys that its user may not
//! read, and the addresses of other servers of the group.

use bytes::Bytes;
use codis_core::command::{Access, Command, Handling, Keyspace, Special};
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::key_list::{KeyList, split_page};
use super::survey::PATIENCE;
use super::{accepted, bad_reply, parse};
use crate::data::jobs::{Answer, Task};
use crate::data::routing::dispatch::Head;

/// The shape of a reply that names keys or servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    /// An array of keys.
    Keys,
    /// A cursor and an array of keys.
    Page,
    /// A key, or null.
    Key,
    /// The text of `INFO`.
    Info,
    /// The reply to `ROLE`.
    Role,
}

impl Listing {
    /// Returns `None` for a command that lists neither keys nor servers.
    pub(crate) const fn of(command: Command) -> Option<Self> {
        match command.handling() {
            Handling::Keyspace(Keyspace::Keys) => Some(Self::Keys),
            Handling::Keyspace(Keyspace::Scan) | Handling::Special(Special::SlotsScan) => {
                Some(Self::Page)
            }
            Handling::Keyspace(Keyspace::RandomKey) => Some(Self::Key),
            Handling::Special(Special::Info) => Some(Self::Info),
            Handling::Special(Special::Role) => Some(Self::Role),
            _ => None,
        }
    }

    /// Sends a request to the master of `slot`, and filters its reply.
    pub(crate) async fn forward(self, task: Task, slot: SlotId, raw: Bytes) -> Answer {
        let reply = task.send(slot, Access::ReadMaster, raw).await?;
        self.filter(&task, task.db, reply)
    }

    /// Like [`Listing::forward`], to the first master that is reachable.
    pub(crate) async fn forward_to_any(self, task: Task, raw: Bytes) -> Answer {
        let slot = task.router.slot_of_any_master(Head {
            len: raw.len(),
            access: Access::ReadMaster,
            db: task.db,
            lane: task.lane,
        });
        let table = task.table();
        let mut asked = vec![table.route(slot).master];
        let is_new = |slot: &SlotId| {
            let master = table.route(*slot).master;
            let is_new = master.is_some() && !asked.contains(&master);
            asked.extend(is_new.then_some(master));
            is_new
        };
        let ask = |slot| self.forward(task.clone(), slot, raw.clone());
        // A health check of an application must not depend on one group.
        let others = async {
            tokio::time::sleep(PATIENCE).await;
            let answers = FuturesUnordered::from_iter(SlotId::all().filter(is_new).map(ask));
            answers
                .filter(|it| std::future::ready(it.is_ok()))
                .next()
                .await
        };
        tokio::select! {
            answer = ask(slot) => answer,
            Some(answer) = others => answer,
        }
    }

    /// Filters a reply from database `db`.
    pub(crate) fn filter(self, task: &Task, db: u16, reply: Bytes) -> Answer {
        let sees = |key: &[u8]| task.session.sees_key(db, key);
        let mut keys = KeyList::default();
        let shown = match self {
            Self::Keys | Self::Page | Self::Key if task.session.sees_all_keys(db) => {
                return Ok(reply);
            }
            Self::Keys => {
                keys.extend(&accepted(Ok(reply))?, sees)?;
                return Ok(keys.into_array());
            }
            Self::Page => {
                let (cursor, found) = split_page(Ok(reply))?;
                keys.extend(&found, sees)?;
                return Ok(keys.into_page(cursor));
            }
            Self::Key => match parse(Ok(reply))? {
                Value::Bulk(Some(key)) if sees(&key) => Value::bulk(key),
                _ => Value::Null,
            },
            Self::Info => {
                let text = parse(Ok(reply))?;
                let text = String::from_utf8_lossy(text.as_bytes().ok_or_else(bad_reply)?);
                Value::verbatim(without_servers(&text))
            }
            Self::Role => {
                let role = parse(Ok(reply))?;
                let offset = role.as_array().and_then(|it| it.get(1)?.as_int());
                let offset = Value::Integer(offset.unwrap_or_default());
                Value::array([Value::bulk("master"), offset, Value::array([])])
            }
        };
        Ok(shown.to_bytes_as(task.lane.protocol))
    }
}

/// Removes the lines of `INFO` that name a replica or a master. Client libraries would connect to
/// that server, and find only the keys of one group.
pub(super) fn without_servers(info: &str) -> String {
    let names_server = |line: &str| {
        line.split_once(':').is_some_and(|(name, value)| {
            value.starts_with("ip=") || matches!(name, "master_host" | "master_port")
        })
    };
    let lines = info.split_inclusive('\n');
    lines.filter(|line| !names_server(line)).collect()
}
