//! Removes the keys that a user may not see from the listing of one server.

use bytes::Bytes;
use codis_core::command::{Access, Command, Handling, Keyspace, Special};
use codis_core::resp::Value;
use codis_core::slot::SlotId;

use super::{bad_reply, bulk_array, parse};
use crate::data::jobs::{Answer, Task};
use crate::data::reply::Failure;

/// The shape of a reply that names keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    /// An array of keys.
    Keys,
    /// A cursor and an array of keys.
    Page,
    /// A key, or null.
    Key,
}

impl Listing {
    /// Returns `None` for a command that lists no keys.
    pub const fn of(command: Command) -> Option<Self> {
        match command.handling() {
            Handling::Keyspace(Keyspace::Keys) => Some(Self::Keys),
            Handling::Keyspace(Keyspace::Scan) | Handling::Special(Special::SlotsScan) => {
                Some(Self::Page)
            }
            Handling::Keyspace(Keyspace::RandomKey) => Some(Self::Key),
            _ => None,
        }
    }

    /// Sends a request to the master of `slot`, and filters its reply.
    pub async fn forward(self, task: Task, slot: SlotId, raw: Bytes) -> Answer {
        let reply = task.send(slot, Access::ReadMaster, raw).await?;
        self.filter(&task, task.db, reply)
    }

    /// Filters a reply from database `db`.
    pub fn filter(self, task: &Task, db: u16, reply: Bytes) -> Answer {
        if task.session.sees_all_keys(db) {
            return Ok(reply);
        }
        let visible = |key: &Value| match key {
            Value::Bulk(Some(key)) if task.session.sees_key(db, key) => Some(key.clone()),
            _ => None,
        };
        let all_visible = |keys: &Value| -> Result<Value, Failure> {
            let keys = keys.as_array().ok_or_else(bad_reply)?;
            Ok(bulk_array(keys.iter().filter_map(visible).collect()))
        };
        let value = parse(Ok(reply))?;
        let shown = match (self, value.as_array()) {
            (Self::Keys, _) => all_visible(&value)?,
            (Self::Page, Some([cursor, keys])) => {
                Value::array([cursor.clone(), all_visible(keys)?])
            }
            (Self::Page, _) => return Err(bad_reply()),
            (Self::Key, _) => visible(&value).map_or(Value::Null, Value::bulk),
        };
        Ok(shown.to_bytes_as(task.lane.protocol))
    }
}
