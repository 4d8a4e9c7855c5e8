//! Finds keys that several servers have under the same name. A copy of all would keep one value.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use codis_runtime::peer::Login;

use crate::error::Error;
use crate::link::Link;
use crate::scan::Page;
use crate::sweep::databases;

const SCAN_COUNT: &str = "1000";
/// Keys that are listed by name.
const NAMED_MAX: usize = 10;

/// The keys that more than one server has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Duplicates {
    /// Their number.
    pub count: usize,
    /// Examples, each with its database and two of its servers.
    pub named: Vec<String>,
}

/// Scans all servers, and keeps an 8-byte hash of each key meanwhile.
///
/// # Errors
/// A server cannot be scanned.
pub async fn duplicates(servers: &[(&str, &Login)]) -> Result<Duplicates, Error> {
    if servers.len() < 2 {
        return Ok(Duplicates::default());
    }
    let hasher = RandomState::new();
    let mut earlier: Vec<(&str, HashSet<u64>)> = Vec::new();
    let (mut counted, mut named) = (HashSet::new(), Vec::new());
    for (number, (addr, login)) in servers.iter().enumerate() {
        let mut link = Link::open(addr, login).await?;
        let mut own = HashSet::new();
        for (db, _) in databases(&mut link).await? {
            link.call(&["SELECT", &db.to_string()]).await?;
            let mut cursor = "0".to_owned();
            loop {
                let page = Page::call(&mut link, (&cursor, SCAN_COUNT), |_| true).await?;
                for key in &page.keys {
                    let hash = hasher.hash_one((db, key));
                    if let Some((other, _)) = earlier.iter().find(|(_, it)| it.contains(&hash)) {
                        if counted.insert(hash) && named.len() < NAMED_MAX {
                            let key = key.escape_ascii();
                            named.push(format!("{key} (database {db}) is at {other} and {addr}"));
                        }
                    } else if number + 1 < servers.len() {
                        own.insert(hash);
                    }
                }
                cursor = page.cursor;
                if cursor == "0" {
                    break;
                }
            }
        }
        earlier.push((addr, own));
    }
    let count = counted.len();
    Ok(Duplicates { count, named })
}
