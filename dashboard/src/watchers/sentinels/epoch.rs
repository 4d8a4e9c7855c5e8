//! Raising the epoch of a stock sentinel.
//!
//! It has no command for that, but it adopts the epoch of any request for a vote. A vote also keeps
//! it from standing for election about that master for a while, so the request names a master that
//! does not exist: a monitor of group 0, which no product has, at the sentinel's own address. The
//! monitor is removed at once; one that a crash left is removed by the next comparison, like that
//! of any deleted group.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::paths;
use codis_topom::sentinels::watchlist::Order;
use redis::Value;

use super::command::command;
use crate::peers::addresses::resolve_ip;
use crate::peers::orders;
use crate::term::context::Context;
use crate::term::state::Audit;
use codis_runtime::peer::{Error, Peer};

/// The candidate of the vote: an id that no sentinel has.
const NOBODY: &str = "0000000000000000000000000000000000000000";

/// Makes a stock sentinel hold `epoch`, if it holds a lower one.
///
/// # Errors
/// It refused, or did not answer.
pub(crate) async fn raise(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    epoch: Epoch,
) -> Result<Value, Error> {
    let refused = |error: &dyn std::fmt::Display| Error::Refused(error.to_string());
    let own: Addr = peer.addr().parse().map_err(|error| refused(&error))?;
    let ip = resolve_ip(&own).await.map_err(|error| refused(&error))?;
    let name = paths::monitor_name(&context.settings.product_name, 0);
    let (port, quorum) = (own.port(), 1);
    let mut vote = redis::cmd("SENTINEL");
    vote.arg("IS-MASTER-DOWN-BY-ADDR").arg(&ip).arg(port);
    vote.arg(epoch.0).arg(NOBODY);
    let remove = Order::Remove { name: name.clone() };
    let monitor = Order::Monitor {
        name,
        ip,
        port,
        quorum,
    };
    for order in [&remove, &monitor] {
        if let Some(command) = command(order) {
            let told = orders::give::<Value>(context, audit, peer, &command).await;
            // There is none to remove, unless this was cut before.
            if let (Err(error), Order::Monitor { .. }) = (told, order) {
                tracing::warn!(
                    sentinel = peer.addr(),
                    %error,
                    "cannot raise the epoch of a stock sentinel: the proxies may ignore a master \
                     that it elects; allow the dashboard to run SENTINEL MONITOR there"
                );
                return Err(error);
            }
        }
    }
    let voted = orders::give(context, audit, peer, &vote).await;
    if let Some(command) = command(&remove) {
        orders::give::<Value>(context, audit, peer, &command).await?;
    }
    voted
}
