//! The protocol holds within the bounds, and needs each of its rules and assumptions.

mod assumptions;
mod bounds;
mod safeguards;

use codis_model::{Bound, Check, Counterexample, Fault};

const fn bound(servers: u8, elections: u8, faults: u8, kinds: &'static [Fault]) -> Bound {
    Bound {
        servers,
        elections,
        faults,
        kinds,
    }
}

/// Returns the same check for a group with older programs, which only timers protect.
const fn unfenced(check: Check) -> Check {
    Check {
        has_fence: false,
        ..check
    }
}

/// Returns and prints a counterexample that is due to what `check` leaves out.
fn counterexample(check: Check) -> Counterexample {
    let found = check.run(1).counterexample;
    let found = found.unwrap_or_else(|| panic!("no counterexample: {check:?}"));
    let safeguard = check.removed.map(|it| format!("{it:?}"));
    let missing = safeguard.or(check.dropped.map(|it| format!("the assumption {it:?}")));
    println!("\nWithout {}:\n{found}", missing.unwrap_or_default());
    assert!(found.is_preventable, "this run has another cause");
    found
}
