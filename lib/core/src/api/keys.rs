//! Hot keys, big keys, and single keys. Their names are [escaped](crate::escape::escape).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Which hot keys to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HotQuery {
    /// The length of the period that ends now.
    pub seconds: u64,
    /// The length of each list.
    pub limit: usize,
    /// Only the keys of this group.
    pub group: Option<u32>,
}

impl HotQuery {
    /// The longest period that proxies keep.
    pub const SECONDS_MAX: u64 = 900;
}

impl Default for HotQuery {
    fn default() -> Self {
        Self {
            seconds: 10,
            limit: 20,
            group: None,
        }
    }
}

/// The estimated load of one key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyLoad {
    /// Its database.
    pub db: u16,
    /// Its name, or the start of a long one.
    pub key: String,
    /// The name is longer than `key`.
    pub is_truncated: bool,
    /// Its slot.
    pub slot: u16,
    /// The owner of the slot; 0 in the answer of a proxy.
    pub group: u32,
    /// Requests per second.
    pub requests: f64,
    /// Bytes of requests and replies per second.
    pub bytes: f64,
}

/// The hot keys of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HotKeys {
    /// The keys with the most requests, in descending order.
    pub by_requests: Vec<KeyLoad>,
    /// Those with the most bytes.
    pub by_bytes: Vec<KeyLoad>,
    /// Why proxies are not included, by admin address.
    pub missing: BTreeMap<String, String>,
}

impl HotKeys {
    /// Adds up the loads that several proxies report, and keeps the highest.
    pub fn rank(loads: impl IntoIterator<Item = KeyLoad>, limit: usize) -> Self {
        let mut sums: BTreeMap<_, KeyLoad> = BTreeMap::new();
        for load in loads {
            let id = (load.db, load.slot, load.key.clone(), load.is_truncated);
            let (requests, bytes) = (load.requests, load.bytes);
            sums.entry(id)
                .and_modify(|sum| {
                    sum.requests += requests;
                    sum.bytes += bytes;
                })
                .or_insert(load);
        }
        let highest = |figure: fn(&KeyLoad) -> f64| {
            let mut all: Vec<_> = sums.values().filter(|it| figure(it) > 0.0).collect();
            all.sort_by(|a, b| figure(b).total_cmp(&figure(a)));
            all.into_iter().take(limit).cloned().collect()
        };
        Self {
            by_requests: highest(|it| it.requests),
            by_bytes: highest(|it| it.bytes),
            missing: BTreeMap::new(),
        }
    }
}

/// Which key to look up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyQuery {
    /// Its name.
    pub key: String,
    /// Its database; without one, all are searched.
    pub db: Option<u16>,
}

/// A key at a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyInfo {
    /// Its database.
    pub db: u16,
    /// Its name; in a scan, the start of a long one.
    pub key: String,
    /// The name is longer than `key`.
    pub is_truncated: bool,
    /// Its slot.
    pub slot: u16,
    /// The group of `server`.
    pub group: u32,
    /// The server that was asked.
    pub server: String,
    /// The reply to `TYPE`: `none` if the key does not exist.
    #[serde(rename = "type")]
    pub kind: String,
    /// The reply to `MEMORY USAGE`, if the server has that command.
    pub memory: Option<u64>,
    /// The number of elements of a collection.
    pub elements: Option<u64>,
    /// The milliseconds until it expires, if it does.
    pub ttl_ms: Option<u64>,
}

impl KeyInfo {
    /// Returns true if the server has the key.
    pub fn exists(&self) -> bool {
        self.kind != "none"
    }
}

/// Which servers to scan for big keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanQuery {
    /// Only this group.
    pub group: Option<u32>,
    /// Scan the master of a group that has no usable replica.
    pub masters: bool,
}

/// The progress and the result of the last scan for big keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BigKeys {
    /// What is scanned.
    pub query: ScanQuery,
    /// When it started, in milliseconds since 1970; 0 if the leader has run no scan.
    pub started_ms: i64,
    /// It has not ended yet.
    pub is_running: bool,
    /// The keys that have been read.
    pub scanned: u64,
    /// The keys that the servers had at the start.
    pub total: u64,
    /// The keys with the most memory, in descending order.
    pub by_memory: Vec<KeyInfo>,
    /// The collections with the most elements.
    pub by_elements: Vec<KeyInfo>,
    /// Why groups were not scanned to the end, by id.
    pub incomplete: BTreeMap<u32, String>,
}

impl BigKeys {
    /// The length of each list.
    pub(crate) const KEPT: usize = 100;

    /// Records a key. `SCAN` may return it more than once.
    pub fn note(&mut self, key: &KeyInfo) {
        insert(&mut self.by_memory, key, |it| it.memory);
        insert(&mut self.by_elements, key, |it| it.elements);
    }
}

fn insert(list: &mut Vec<KeyInfo>, key: &KeyInfo, size: fn(&KeyInfo) -> Option<u64>) {
    let place = list.partition_point(|it| size(it) >= size(key));
    let is_same = |it: &KeyInfo| (it.db, it.slot, &it.key) == (key.db, key.slot, &key.key);
    if size(key).is_none() || place >= BigKeys::KEPT || list[..place].iter().any(is_same) {
        return;
    }
    list.retain(|it| !is_same(it));
    list.insert(place, key.clone());
    list.truncate(BigKeys::KEPT);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loads_of_proxies_are_added_up() {
        let load = |key: &str, requests, bytes| KeyLoad {
            key: key.to_owned(),
            requests,
            bytes,
            ..KeyLoad::default()
        };
        let loads = [load("a", 3., 1.), load("b", 4., 9.), load("a", 2., 1.)];
        let hot = HotKeys::rank(loads, 1);
        assert_eq!(hot.by_requests, [load("a", 5., 2.)]);
        assert_eq!(hot.by_bytes, [load("b", 4., 9.)]);
    }

    #[test]
    fn a_key_that_is_scanned_twice_is_listed_once() {
        let mut big = BigKeys::default();
        for (name, memory) in (0..300).chain([299, 7]).zip(0..) {
            big.note(&KeyInfo {
                key: name.to_string(),
                memory: Some(memory),
                ..KeyInfo::default()
            });
        }
        let names: Vec<&str> = big.by_memory.iter().map(|it| &*it.key).collect();
        assert_eq!(names[..3], ["7", "299", "298"]);
        assert_eq!((names.len(), big.by_elements.len()), (BigKeys::KEPT, 0));
    }
}
