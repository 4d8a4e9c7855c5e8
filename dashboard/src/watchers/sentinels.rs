//! The sentinels: their reports about masters, and the configuration of their monitors.

mod command;
mod control;
mod ensure;
mod epoch;
mod failovers;
mod listen;
mod sync;
mod wanted;

pub(crate) use control::{add, quiet, remove, resync_all};
pub(crate) use ensure::forget;
pub(crate) use failovers::failovers;
pub(crate) use listen::listen_all;
pub(crate) use sync::Reconciler;

use codis_runtime::peer::{Error, Peer};

/// Returns the id of a sentinel; `None` if it does not show it.
pub(crate) async fn id_of(peer: &mut Peer) -> Result<Option<String>, Error> {
    match peer.call(redis::cmd("SENTINEL").arg("MYID")).await {
        Err(error) if error.is_refusal() => Ok(None),
        id => id,
    }
}
