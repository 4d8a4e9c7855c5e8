//! The cursor of `HSCAN`, `SSCAN` and `ZSCAN`.
//!
//! A server's cursor is valid in one process only, because each process seeds its hash tables. So
//! a client's cursor also names the process. It has 53 bits, which JavaScript keeps in a number.

/// A server's cursor is the number of a bucket, and a collection has fewer than 2^32 elements.
const SERVER_BITS: u32 = 32;
const PROCESS_BITS: u32 = 21;

/// Identifies a server process in a cursor. It is never 0, so a server's own cursor names none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process(u64);

impl Process {
    /// Every proxy computes the same value for a run id.
    pub fn of_run_id(run_id: &[u8]) -> Self {
        let hash = u64::from(crc32fast::hash(run_id));
        Self(1 + hash % ((1 << PROCESS_BITS) - 1))
    }

    /// Returns the cursor for this server. That of another process restarts the scan.
    ///
    /// A cursor that names no process comes from a proxy of Codis 3.2, and is passed on. Otherwise
    /// a scan that alternates between both kinds of proxies would never end.
    pub const fn server_cursor(self, of_client: u64) -> u64 {
        if of_client >> SERVER_BITS == self.0 || fits(of_client) {
            of_client as u32 as u64
        } else {
            0
        }
    }

    /// Returns the cursor for the client. That of the server must [fit](fits).
    pub const fn client_cursor(self, of_server: u64) -> u64 {
        match of_server {
            0 => 0,
            _ => self.0 << SERVER_BITS | of_server as u32 as u64,
        }
    }
}

/// Returns true if a server's cursor can be passed on to a client.
pub const fn fits(of_server: u64) -> bool {
    of_server >> SERVER_BITS == 0
}
