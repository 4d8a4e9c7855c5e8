//! Subscribers and their messages, for `/metrics`.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;

use super::gauge;
use crate::control::Control;

pub(super) fn encode(control: &Control, out: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let totals = control.shared.pubsub.totals();
    let help = "Clients with a subscription";
    put(out, "pubsub_clients", help, &gauge(totals.clients as u64))?;
    let topics = totals.channels + totals.patterns + totals.shard_channels;
    let help = "Channels, patterns and shard channels with a subscriber";
    put(out, "pubsub_topics", help, &gauge(topics as u64))?;
    let help = "Messages passed to subscribers";
    put(
        out,
        "pubsub_messages",
        help,
        &ConstCounter::new(totals.delivered),
    )?;
    let help = "Times that all subscribers were closed because messages may be missing";
    put(out, "pubsub_gaps", help, &ConstCounter::new(totals.gaps))
}
