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
use codis_sentinel_proto::rules::{AnyRule, Objections, Rule};

/// Asserts that exactly these rules object, in the order of [`Rule::all`].
#[track_caller]
fn check(objections: Objections, expected: &[Rule]) {
    let expected = expected.iter().copied().map(AnyRule::Base);
    check_any(objections, &Vec::from_iter(expected));
}

#[track_caller]
fn check_any(objections: Objections, expected: &[AnyRule]) {
    let found = AnyRule::all().filter(|it| objections.contains_any(*it));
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
    check(both.without(Rule::VoteOnDisk), &[Rule::VoteAfterLeases]);
    assert_eq!(both.without(Rule::Floor), both);
}
