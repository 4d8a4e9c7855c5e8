//! What the tests of both sizes assert.

use codis_model::Fault::{self, ServerCrash, SilentStart};
use codis_model::{Bound, Check, Counterexample, Invariant, Safeguard};

pub(crate) const NO_FAULT: Bound = bound(2, 1, 0, &[]);
pub(crate) const CRASH: Bound = bound(2, 1, 1, &[ServerCrash]);
pub(crate) const SILENT_START: Bound = bound(2, 1, 1, &[ServerCrash, SilentStart]);

pub(crate) const fn bound(
    servers: u8,
    elections: u8,
    faults: u8,
    kinds: &'static [Fault],
) -> Bound {
    Bound {
        servers,
        elections,
        faults,
        kinds,
    }
}

/// Returns the same check for a group with older programs, which only timers protect.
pub(crate) const fn unfenced(check: Check) -> Check {
    Check {
        has_fence: false,
        ..check
    }
}

/// Returns and prints a counterexample that is due to what `check` leaves out.
pub(crate) fn counterexample(check: Check) -> Counterexample {
    let found = check.run(1).counterexample;
    let found = found.unwrap_or_else(|| panic!("no counterexample: {check:?}"));
    let safeguard = check.removed.map(|it| format!("{it:?}"));
    let missing = safeguard.or(check.dropped.map(|it| format!("the assumption {it:?}")));
    println!("\nWithout {}:\n{found}", missing.unwrap_or_default());
    assert!(found.is_preventable, "this run has another cause");
    found
}

pub(crate) fn holds(bound: Bound, threads: usize) {
    passes(Check::of(bound), threads);
}

pub(crate) fn passes(check: Check, threads: usize) {
    let outcome = check.run(threads);
    if let Some(found) = outcome.counterexample {
        panic!("{check:?}\n{found}");
    }
    assert!(outcome.has_failover, "no failover fits into {check:?}");
    println!("{} states: {:?}", outcome.states, check.bound);
}

pub(crate) fn without(safeguard: Safeguard, bound: Bound) -> Check {
    Check {
        removed: Some(safeguard),
        ..Check::of(bound)
    }
}

/// Asserts that a run erases the last copy of a write, and has this step.
pub(crate) fn loses(safeguard: Safeguard, bound: Bound, step: &str) {
    let found = counterexample(Check {
        invariants: &[Invariant::LastCopy],
        ..without(safeguard, bound)
    });
    assert!(found.steps.iter().any(|it| it.contains(step)), "{step}");
}
