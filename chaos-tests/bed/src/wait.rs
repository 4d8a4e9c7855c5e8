//! Waiting for conditions instead of times.

use std::future::Future;
use std::time::{Duration, Instant};

pub use codis_cluster::testing::WAIT_MAX;

/// The shortest and longest pause between two checks. An expensive check, such as reading the whole
/// state of a dashboard, is repeated less often: it takes CPU time from what is tested.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Waits for a condition; returns how long that took.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> bool) -> Duration {
    until_within(WAIT_MAX, what, condition).await
}

/// The same as [`until`], with another limit.
pub async fn until_within(
    limit: Duration,
    what: &str,
    mut condition: impl AsyncFnMut() -> bool,
) -> Duration {
    let begun = Instant::now();
    loop {
        let check = Instant::now();
        if condition().await {
            return begun.elapsed();
        }
        assert!(begun.elapsed() < limit, "not within {limit:?}: {what}");
        let pause = (check.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX);
        tokio::time::sleep(pause).await;
    }
}

/// Waits until `condition` returns a value.
pub async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) -> T {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(
            Instant::now() < deadline,
            "{what} did not happen within {WAIT_MAX:?}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
