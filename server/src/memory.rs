//! The memory that the server may plan with.

use std::path::Path;

use anyhow::Context as _;
use codis_core::buffers::Memory;
use codis_core::units::ByteSize;
use codis_runtime::{host, usage};

use crate::start::variable;

/// Names a limit that the kernel does not enforce, such as the memory request of a pod.
pub(crate) const BUDGET: &str = "CODIS_SERVER_MEMORY";

/// Returns the value of [`BUDGET`] in bytes. Kubernetes passes 0 for a pod without a request.
pub(crate) fn budget() -> anyhow::Result<Option<u64>> {
    let Some(text) = variable(BUDGET)? else {
        return Ok(None);
    };
    let bytes = text
        .parse::<ByteSize>()
        .ok()
        .and_then(|it| u64::try_from(it.bytes()).ok());
    let bytes = bytes.with_context(|| format!("{BUDGET}={text}: expected a size such as 2gb"))?;
    Ok((bytes > 0).then_some(bytes))
}

/// Returns the memory of the server `pid`, and how much of it is free.
pub(crate) fn measure(pid: u32, budget: Option<u64>) -> Option<(Memory, u64)> {
    let measured = usage::measure_memory(Path::new("/"), pid)?;
    Some(budget.map_or(measured, |it| within(measured, pool_id(pid), it)))
}

/// No other server shares a budget. Servers in containers differ only in their host names.
fn pool_id(pid: u32) -> u32 {
    crc32fast::hash(format!("{} {pid}", host::hostname()).as_bytes())
}

fn within((memory, free): (Memory, u64), id: u32, budget: u64) -> (Memory, u64) {
    // The data alone exceed the budget. Without room for a buffer, no full sync would end.
    if memory.available.saturating_sub(free) > budget {
        return (memory, free);
    }
    let available = memory.available.min(budget);
    let enforced = memory.container.filter(|(_, limit)| *limit <= budget);
    let limited = Memory {
        available,
        container: enforced.or(Some((id, budget))),
        ..memory
    };
    (limited, free.saturating_sub(memory.available - available))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_counts_like_a_limit_unless_a_lower_one_is_enforced() {
        // The server uses 10 bytes.
        let limited = |available, container, budget| {
            let memory = Memory {
                host: 1,
                available,
                container,
            };
            let (memory, free) = within((memory, available - 10), 7, budget);
            (memory.available, memory.container, free)
        };
        assert_eq!(limited(900, None, 50), (50, Some((7, 50)), 40));
        assert_eq!(limited(900, None, 5), (900, None, 890));
        assert_eq!(limited(30, None, 50), (30, Some((7, 50)), 20));
        assert_eq!(limited(80, Some((2, 80)), 50), (50, Some((7, 50)), 40));
        assert_eq!(limited(40, Some((2, 40)), 50), (40, Some((2, 40)), 30));
    }
}
