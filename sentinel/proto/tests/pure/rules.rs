//! Each condition of each safety rule, on both sides of its boundary.
//!
//! The model checker cannot replace these tables. It always has three sentinels, omits some fields
//! of a report, and accepts a rule that is too strict.

mod copies;
mod epochs;
mod fence;
mod policy;
mod sets;

use codis_sentinel_proto::rules::epochs::{CastVote, may_release};
use codis_sentinel_proto::rules::{Condition, Objections};

/// Asserts that exactly these conditions are broken, in the order of [`Condition::ALL`].
#[track_caller]
fn check(objections: Objections, expected: &[Condition]) {
    let found = Condition::ALL
        .iter()
        .copied()
        .filter(|it| objections.has(*it));
    assert_eq!(Vec::from_iter(found), expected);
    assert_eq!(objections.is_empty(), expected.is_empty());
}

#[test]
fn leaving_out_a_rule_keeps_the_other_objections() {
    let both = may_release(CastVote {
        is_stored: false,
        has_older_lease: true,
        may_have_forgotten_lease: false,
    });
    check(
        both.except(Condition::VoteOnDisk),
        &[Condition::VoteAfterLeases],
    );
    assert_eq!(both.except(Condition::Floor), both);
}
