use crate::edit;

use super::*;

fn empty() -> Batch {
    let cluster = Arc::default();
    Batch::over(
        Time::ZERO,
        View {
            revision: 7,
            cluster,
            layout: Arc::default(),
        },
    )
}

fn asked(caller: u64, decide: impl FnOnce(&Cluster) -> crate::Edit + Send + 'static) -> Asked {
    Asked {
        caller: Caller::Ticket(caller),
        audit: Audit::own(format!("call {caller}")),
        decide: Box::new(decide),
    }
}

/// Requests a group with this id.
fn create(batch: &mut Batch, caller: u64, id: i64) -> Option<Result<u64, String>> {
    let ended = batch.add(asked(caller, move |cluster| {
        edit::create_group(cluster, id)
    }));
    ended.map(told)
}

fn told(ended: Ended) -> Result<u64, String> {
    let outcome = ended.outcome;
    outcome
        .map(|view| view.revision)
        .map_err(|error| error.to_string())
}

#[test]
fn those_that_are_stored_together_see_each_other_and_are_answered_together() {
    let mut batch = empty();
    for (caller, id) in [(1, 1), (2, 1), (3, 2)] {
        assert_eq!(create(&mut batch, caller, id), None);
    }
    assert_eq!(batch.changes().len(), 2);
    let (view, recorded, ended) = batch.stored(Time::from_millis(5));
    let known: Vec<u32> = view.cluster.groups().map(|group| group.id).collect();
    assert_eq!((view.revision, known), (8, vec![1, 2]));
    let answers: Vec<_> = ended.into_iter().map(told).collect();
    let refused = Err("group-[1] already exists".to_owned());
    assert_eq!(answers, [Ok(8), refused, Ok(8)]);
    let words = recorded.edits.iter().map(|edit| edit.audit.what.as_str());
    assert_eq!(words.collect::<Vec<_>>(), ["call 1", "call 3"]);
    assert_eq!(recorded.took, std::time::Duration::from_millis(5));
}

/// What was refused for the sake of a change that was not stored is not refused, but failed too.
#[test]
fn a_commit_that_fails_fails_all_that_saw_it() {
    let mut batch = empty();
    create(&mut batch, 1, 1);
    create(&mut batch, 2, 1);
    let failure = StoreFailure {
        text: "store: commit failed".to_owned(),
        cause: "no answer in time".to_owned(),
        is_fenced: false,
    };
    let (recorded, ended) = batch.failed(Time::ZERO, failure);
    let answers: Vec<_> = ended.into_iter().map(told).collect();
    let created = Err("store: create group-[1] failed: no answer in time".to_owned());
    assert_eq!(
        answers,
        [
            created,
            Err("store: commit failed: no answer in time".to_owned())
        ]
    );
    assert_eq!(recorded.edits.len(), 1);
}

/// A store that hangs does not delay a request that changes nothing.
#[test]
fn who_changes_nothing_and_saw_no_change_does_not_wait() {
    let mut batch = empty();
    assert!(create(&mut batch, 1, 0).is_some_and(|refused| refused.is_err()));
    let nothing = batch.add(asked(2, |_| Ok(Vec::new())));
    assert_eq!(nothing.map(told), Some(Ok(7)));
    assert!(batch.is_empty());
}

#[test]
fn changes_of_the_slot_actions_take_one_place_in_a_commit() {
    let mut batch = empty();
    for slot in 0..3 {
        batch.add(asked(1, move |cluster| {
            let actions = Change::PutSlotActions(cluster.slot_actions().clone());
            Ok(vec![Change::PutSlot(cluster.slot(slot)?.clone()), actions])
        }));
    }
    assert_eq!((batch.changes().len(), batch.len()), (6, 4));
}
