//! Formats wall-clock time. It is only for display: no decision depends on it.

use std::sync::OnceLock;
use std::time::Instant;

use jiff::Timestamp;

/// Returns the current time in UTC with milliseconds: `2026-11-20T10:21:25.216Z`.
pub fn now_rfc3339() -> String {
    Timestamp::now()
        .strftime("%Y-%m-%dT%H:%M:%S.%3fZ")
        .to_string()
}

/// Returns the current time as Codis statistics show it: `2026-11-20 10:21:25.216656057 +0000 UTC`.
pub fn now_text() -> String {
    Timestamp::now()
        .strftime("%Y-%m-%d %H:%M:%S.%9f +0000 UTC")
        .to_string()
}

/// Returns the time of the first call, formatted as a record's `start_time`. Daemons call it at
/// startup.
pub fn start_time_text() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    TEXT.get_or_init(|| {
        let before = Instant::now();
        let text = now_text();
        format!("{text} m=+{:.9}", before.elapsed().as_secs_f64())
    })
}
