//! What a proxy reports about clients that delay each other.

use serde::{Deserialize, Serialize};

/// A server at which the backlog of one client keeps delaying others. If those clients use
/// different proxies, each proxy reports only its own half.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overload {
    /// The address of the server.
    pub server: String,
    /// The address of the client with the most waiting work; empty if none has a backlog.
    pub client: String,
    /// The name of its command, without arguments.
    pub command: String,
    /// The longest wait of another client; 0 if none is delayed.
    pub waited_ms: u64,
}
