//! Executes decisions through the dashboard.

use codis_runtime::http::{Client, ClientError};

use crate::judge::Act;

/// Asks the dashboard at `addr` for `act`.
///
/// # Errors
/// The dashboard refused or did not answer; in the latter case it may have acted.
pub(crate) async fn carry_out(
    client: &Client,
    addr: &str,
    xauth: &str,
    act: &Act,
) -> Result<(), ClientError> {
    let path = match act {
        // All checks agree that the master is dead. `force` covers a dead host, which does not even
        // refuse connections. A Codis 3.2 dashboard ignores the parameter.
        Act::Promote { group, candidate } => {
            format!("/api/topom/group/promote/{xauth}/{group}/{candidate}?force=1")
        }
        Act::Reattach { server } => format!("/api/topom/group/action/create/{xauth}/{server}"),
    };
    client.put::<String>(addr, &path).await.map(drop)
}
