//! Publishes markers that show proxies which keyspace notifications come from clients, and which
//! from a copy or a sweep.

use codis_core::slot::SlotId;

use crate::error::Error;
use crate::link::Link;

/// Proxies deliver the notifications of a slot from `gained` until `lost` on this channel.
const CHANNEL: &str = "codis-transfer:slots";

/// Publishes a change of slots. A server may forbid the channel, which is no error.
pub(crate) async fn publish<'a>(
    link: &mut Link,
    change: &str,
    slots: impl IntoIterator<Item = &'a SlotId>,
) -> Result<(), Error> {
    let slots: Vec<String> = slots.into_iter().map(SlotId::to_string).collect();
    let message = format!("{change} {}", slots.join(","));
    match link.call(&["PUBLISH", CHANNEL, &message]).await {
        Err(error) if error.is_unsupported() => Ok(()),
        outcome => outcome.map(drop),
    }
}
