//! The ids that this process expects of servers.
//!
//! Like the TLS policy they belong to the process, so that no connection can omit the check.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::sync::{PoisonError, RwLock};

use codis_core::addr::Addr;
use codis_core::identity::{Mismatch, ServerId, Shown};

use crate::peer::Error;
use crate::resolver;

/// The command whose reply has a server's id.
pub const COMMAND: [&str; 2] = ["INFO", "server"];

static EXPECTED: RwLock<BTreeMap<String, ServerId>> = RwLock::new(BTreeMap::new());

/// Replaces the ids, by address, that new connections check.
pub fn expect(ids: BTreeMap<String, ServerId>) {
    let mut expected = EXPECTED.write().unwrap_or_else(PoisonError::into_inner);
    let new = ids.keys().filter(|addr| !expected.contains_key(*addr));
    for addr in new.filter_map(|addr| addr.parse::<Addr>().ok()) {
        // The first connection to a replica may be needed while the resolver is down.
        resolver::prefetch(addr.host());
    }
    *expected = ids;
}

/// Returns the id that the server at `addr` must show, if any.
pub fn expected(addr: &str) -> Option<ServerId> {
    let expected = EXPECTED.read().unwrap_or_else(PoisonError::into_inner);
    expected.get(addr).copied()
}

/// Checks the reply of the process at `addr` to [`COMMAND`].
///
/// # Errors
/// It is not the expected server.
pub fn check(addr: &str, info: &str) -> Result<(), Mismatch> {
    expected(addr).map_or(Ok(()), |id| Mismatch::check(id, Shown::of_info(info).id))
}

/// Like [`check`], with the error of a broken connection.
pub(crate) fn check_peer(addr: &str, info: &str) -> Result<(), Error> {
    check(addr, info).map_err(|mismatch| Error::Broken {
        addr: addr.to_owned(),
        reason: mismatch.to_string(),
    })
}

/// Returns a random number for a new id.
///
/// # Errors
/// The system has no source of randomness.
pub fn random() -> io::Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
