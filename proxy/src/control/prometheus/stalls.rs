//! Metrics of the stall fence, and of calls from former leaders.

use std::fmt;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;

use crate::control::Control;

pub(super) fn encode(
    control: &Control,
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let fence = &control.shared.fence;
    let counters: [(&str, &str, u64); 4] = [
        (
            "stalls",
            "Pauses of a worker thread of 2.5 s or longer",
            fence.stalls(),
        ),
        (
            "stall_fences",
            "Pauses after which the worker held its requests until a dashboard confirms the routes",
            fence.raised(),
        ),
        (
            "stall_fences_expired",
            "Pauses after which the worker continued without that confirmation",
            fence.expired(),
        ),
        (
            "stale_dashboard_calls",
            "Calls refused because they came from a dashboard that is no longer the leader",
            control.stale_calls(),
        ),
    ];
    for (name, help, value) in counters {
        put(encoder, name, help, &ConstCounter::new(value))?;
    }
    let help = "Total time that workers held requests after pauses";
    let held = ConstCounter::new(fence.held().as_secs_f64());
    put(encoder, "stall_fence_held_seconds", help, &held)
}
