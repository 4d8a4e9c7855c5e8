//! The records in the format of `codis-admin --config-dump`.

use codis_topom::{Change, Cluster};
use serde_json::{Map, Value, json};

use super::{Store, value};

impl Store {
    /// Returns the dump of these records.
    pub(crate) fn dump(&self, cluster: &Cluster) -> Value {
        let (mut slots, mut group, mut proxy) = (Vec::new(), Vec::new(), Vec::new());
        let (mut sentinel, mut ha) = (Value::Null, Map::new());
        for change in cluster.to_changes() {
            let record = value(&change).and_then(|it| serde_json::from_slice(&it).ok());
            let Some((path, record)) = self.path(&change).zip(record) else {
                continue;
            };
            match change {
                Change::PutSlot(_) => slots.push(record),
                Change::PutGroup(_) => group.push(record),
                Change::PutProxy(_) => proxy.push(record),
                Change::PutSentinel(_) => sentinel = record,
                _ => ha.extend(
                    path.rsplit('/')
                        .next()
                        .map(|name| (name.to_owned(), record)),
                ),
            }
        }
        if let Some(record) = self.description().record.as_deref() {
            ha.insert("description".to_owned(), json!(record));
        }
        json!({"slots": slots, "group": group, "proxy": proxy, "sentinel": sentinel, "ha": ha})
    }
}
