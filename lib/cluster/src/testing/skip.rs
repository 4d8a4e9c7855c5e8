//! Skips tests that cannot run on this machine, and says so.
//!
//! Rust's test harness cannot skip a test that has started, but often only a helper knows which
//! program a test needs. So [`test()`] unwinds with a marker, which `#[codis_bed::test]` catches.

use std::any::Any;
use std::io::Write as _;
use std::panic;

/// The payload of the unwinding.
struct Skipped;

/// Reports that a part of the test cannot run.
///
/// # Panics
/// `CODIS_TEST_NO_SKIPS` is 1.
pub fn part(reason: &str) {
    let is_forbidden = std::env::var_os("CODIS_TEST_NO_SKIPS").is_some_and(|value| value == "1");
    assert!(
        !is_forbidden,
        "CODIS_TEST_NO_SKIPS forbids a skip: {reason}"
    );
    let thread = std::thread::current();
    let line = format!("\nSKIPPED: {reason} [{}]\n", thread.name().unwrap_or("?"));
    // Unlike `eprintln!`, this is not captured.
    let written = std::io::stderr().write_all(line.as_bytes());
    written.expect("report the skip");
}

/// Reports that the test cannot run, and ends it. Call it on the test's own thread.
pub fn test(reason: &str) -> ! {
    part(reason);
    panic::resume_unwind(Box::new(Skipped))
}

/// Skips the test, because it needs `what`, which `command` installs.
pub fn missing(what: impl std::fmt::Display, command: &str) -> ! {
    test(&format!("{what} is missing: run `{command}`"))
}

/// Continues the unwinding, unless [`test()`] has started it.
pub fn resume_failure(payload: Box<dyn Any + Send>) {
    if !payload.is::<Skipped>() {
        panic::resume_unwind(payload);
    }
}
