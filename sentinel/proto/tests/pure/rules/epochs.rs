//! Votes, configurations, leases and demotions.

use codis_core::epoch::Epoch;
use codis_sentinel_proto::rules::Condition::*;
use codis_sentinel_proto::rules::epochs::*;

use super::check;

const SETTLED: Voter = voter(5, 5);
/// It did not vote in the election of its configuration.
const BYSTANDER: Voter = voter(3, 3);
const OPEN_VOTE: Voter = voter(7, 7);
const WITHDRAWN: Voter = voter(7, 5);
const ABSTAINING: Voter = Voter {
    is_abstaining: true,
    ..SETTLED
};

/// Returns a voter with the config epoch 5.
const fn voter(voted: u64, binding: u64) -> Voter {
    Voter {
        config: Epoch(5),
        voted: Epoch(voted),
        binding: Epoch(binding),
        is_abstaining: false,
    }
}

const fn with_set(epoch: u64) -> Known {
    Known {
        epoch: Epoch(epoch),
        has_set: true,
    }
}

const fn no_set(epoch: u64) -> Known {
    Known {
        epoch: Epoch(epoch),
        has_set: false,
    }
}

#[test]
fn a_vote_is_above_the_last_vote_and_the_configuration() {
    for (voter, last) in [(BYSTANDER, 5), (OPEN_VOTE, 7), (WITHDRAWN, 7)] {
        check(may_vote(voter, Epoch(last - 1)), &[OneVote]);
        check(may_vote(voter, Epoch(last)), &[OneVote]);
        check(may_vote(voter, Epoch(last + 1)), &[]);
    }
    check(may_vote(ABSTAINING, Epoch(6)), &[Abstain]);
}

#[test]
fn a_vote_waits_for_the_disk_and_all_leases() {
    let release = |is_stored, has_older_lease, may_have_forgotten_lease| {
        may_release(CastVote {
            is_stored,
            has_older_lease,
            may_have_forgotten_lease,
        })
    };
    check(release(true, false, false), &[]);
    check(release(false, false, false), &[VoteOnDisk]);
    check(release(true, true, false), &[VoteAfterLeases]);
    check(release(true, false, true), &[VoteAfterRestart]);
}

#[test]
fn a_vote_counts_unless_the_voter_may_know_more() {
    check(may_count(with_set(5), Some(with_set(4))), &[]);
    check(may_count(with_set(5), Some(with_set(5))), &[]);
    check(may_count(with_set(5), Some(with_set(6))), &[VotersSet]);
    check(may_count(no_set(5), Some(with_set(5))), &[VotersSet]);
    check(may_count(with_set(5), None), &[VotersSet]);
    check(may_count(no_set(5), None), &[]);
}

#[test]
fn a_leader_has_a_majority_and_the_quorum() {
    assert_eq!([1, 2, 3, 4, 5, 6].map(majority), [1, 2, 2, 3, 3, 4]);
    for (voters, quorum, needed) in [(3, 1, 2), (4, 2, 3), (5, 4, 4)] {
        check(may_lead(needed - 1, voters, quorum), &[Majority]);
        check(may_lead(needed, voters, quorum), &[]);
        check(may_lead(voters, voters, quorum), &[]);
    }
}

#[test]
fn only_a_losers_own_vote_is_withdrawn() {
    check(may_withdraw(true, false), &[]);
    check(may_withdraw(true, true), &[Withdraw]);
    check(may_withdraw(false, false), &[Withdraw]);
    check(may_withdraw(false, true), &[Withdraw]);
}

#[test]
fn a_sentinel_rejoins_with_a_hello_from_every_possible_majority() {
    for (voters, quorum, needed) in [(1, 2, 1), (2, 1, 1), (3, 1, 2), (5, 2, 3), (5, 4, 2)] {
        for hellos in 0..needed {
            check(may_rejoin(hellos, voters, quorum), &[Rejoin]);
        }
        check(may_rejoin(needed, voters, quorum), &[]);
    }
    check(may_rejoin(0, 1, 1), &[]);
}

#[test]
fn a_configuration_is_adopted_if_it_is_newer_or_adds_the_set() {
    check(may_adopt(with_set(5), no_set(6), false), &[]);
    check(may_adopt(no_set(5), with_set(5), true), &[]);
    check(may_adopt(no_set(5), with_set(5), false), &[HigherEpoch]);
    check(may_adopt(no_set(5), with_set(4), true), &[HigherEpoch]);
    check(may_adopt(no_set(5), no_set(5), true), &[HigherEpoch]);
    check(may_adopt(with_set(5), with_set(5), true), &[HigherEpoch]);
}

#[test]
fn only_an_operators_master_follows_the_floor() {
    check(may_follow_floor(true), &[]);
    check(may_follow_floor(false), &[Floor]);
}

#[test]
fn a_lease_needs_a_stored_configuration_without_an_open_vote() {
    let grant = |voter, change: fn(&mut LeaseRequest)| {
        let mut request = LeaseRequest {
            epoch: Epoch(5),
            wants_set: true,
            has_set: true,
            is_stored: true,
        };
        change(&mut request);
        may_grant(voter, request)
    };
    for voter in [SETTLED, BYSTANDER, WITHDRAWN] {
        check(grant(voter, |_| {}), &[]);
    }
    check(grant(OPEN_VOTE, |_| {}), &[LeaseAfterVote]);
    check(grant(ABSTAINING, |_| {}), &[Abstain]);
    check(grant(SETTLED, |it| it.epoch = Epoch(4)), &[LeaseEpoch]);
    check(grant(SETTLED, |it| it.epoch = Epoch(6)), &[LeaseEpoch]);
    check(grant(SETTLED, |it| it.is_stored = false), &[LeaseOnDisk]);
    check(grant(SETTLED, |it| it.has_set = false), &[LeaseWithSet]);
    check(grant(SETTLED, |it| it.wants_set = false), &[]);
    let unwanted = grant(SETTLED, |it| (it.has_set, it.wants_set) = (false, false));
    check(unwanted, &[]);
}

#[test]
fn a_demotion_needs_a_majority_and_no_later_vote() {
    check(may_demote(SETTLED, 2, 5), &[]);
    check(may_demote(BYSTANDER, 4, 5), &[]);
    check(may_demote(SETTLED, 1, 5), &[Demote]);
    check(may_demote(OPEN_VOTE, 2, 5), &[Demote]);
    check(may_demote(WITHDRAWN, 2, 5), &[Demote]);
    check(may_demote(ABSTAINING, 2, 5), &[Testify]);
}

#[test]
fn a_former_master_is_demoted_despite_a_vote_unless_it_may_be_newer() {
    check(may_demote_former(SETTLED, 2, 5, false, false), &[]);
    check(may_demote_former(OPEN_VOTE, 4, 5, false, false), &[]);
    check(may_demote_former(SETTLED, 1, 5, false, false), &[Demote]);
    check(may_demote_former(SETTLED, 2, 5, true, false), &[Demote]);
    check(may_demote_former(SETTLED, 2, 5, false, true), &[Demote]);
    check(
        may_demote_former(ABSTAINING, 2, 5, false, false),
        &[Testify],
    );
}

#[test]
fn a_leader_redirects_only_in_its_time() {
    check(may_redirect(true), &[]);
    check(may_redirect(false), &[Demote]);
}
