//! The checks that take seconds without optimisation. `make test` runs these.

#[path = "model/checks.rs"]
mod checks;

use checks::{
    CRASH, NO_FAULT, SILENT_START, bound, counterexample, holds, loses, unfenced, without,
};
use codis_model::{Fault, Safeguard};
use codis_sentinel_proto::rules::Condition;

#[test]
fn one_fault_of_any_kind_breaks_no_invariant() {
    holds(bound(2, 1, 1, Fault::ALL), 1);
}

#[test]
fn a_write_is_lost_without_any_one_step_of_the_fence() {
    for rule in Condition::ALL.iter().copied() {
        let (bound, step) = match rule {
            Condition::Marked | Condition::Promised | Condition::OrdersClosed => {
                (NO_FAULT, "R follows M by an order of epoch 1")
            }
            Condition::LaterReport => (bound(2, 2, 0, &[]), "M follows R by an order of epoch 2"),
            Condition::MasterIntact => (SILENT_START, "M is opened"),
            // `tests/model/safeguards.rs` has a bound for each other one.
            _ => continue,
        };
        loses(Safeguard::Rule(rule), bound, step);
    }
}

#[test]
fn a_write_is_lost_if_a_master_does_not_start_parked() {
    let step = "M reaches no sentinel, and starts as master";
    loses(Safeguard::MasterParks, SILENT_START, step);
}

#[test]
fn each_rule_of_proxies_and_servers_is_needed() {
    counterexample(without(Safeguard::ProxyLease, NO_FAULT));
    counterexample(without(Safeguard::ProxyWaits, NO_FAULT));
    counterexample(unfenced(without(Safeguard::ServerWaits, CRASH)));
}

#[test]
fn the_rule_of_the_dashboard_is_needed() {
    counterexample(unfenced(without(
        Safeguard::DashboardCompares,
        SILENT_START,
    )));
}

#[test]
fn a_counterexample_is_printed_as_its_page_shows() {
    let rule = Condition::LeaseAfterVote;
    let found = counterexample(without(Safeguard::Rule(rule), NO_FAULT));
    let page = include_str!("../../../docs/internals/model.md");
    assert!(page.contains(&format!("```\n{found}\n```")));
}

#[test]
fn the_protocol_page_has_each_rule() {
    let page = include_str!("../../../docs/internals/protocol.md");
    for rule in Condition::ALL {
        assert!(page.contains(&format!("| `{rule:?}` |")), "{rule:?}");
    }
}
