//! Decides whether one Redis could have produced the history of a key. Pure.
//!
//! The search is that of Wing, Gong and Lowe, from `todc-utils`; this module has the model. A
//! command with an unknown outcome ends after all others, so it may take effect at any later time,
//! or last, where nothing observes it.
//!
//! The model differs from one Redis in two rules, which both prevent the loss of a job:
//!
//! - A failover may undo a `BLPOP` that overlaps it, because that command delivers its element
//!   without a confirmation. Only later commands show whether it did, so a state is the set of all
//!   contents that the key may have.
//! - After the client of a `BLPOP` has disconnected, the proxy may put its element back.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::time::Instant;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::{Call, Event};

/// Limits the time and the memory of a search: each accepted step may store a state.
const STEPS_MAX: u64 = 300_000;
/// The commands before a violation that are shown.
const SHOWN: usize = 16;

/// The time in which a group lost its master.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failover {
    pub group: u32,
    /// The start of the fault.
    pub from: Instant,
    /// When a sentinel was seen to name another process.
    pub until: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Linearizable,
    /// No order fits. The search did not get beyond the event with the index `reached`.
    Violation {
        reached: usize,
    },
    /// The search has reached its limit.
    Unknown,
}

/// Checks `events`, which are ordered by their start.
pub(crate) fn check(events: &[Event], failovers: &[Failover]) -> Finding {
    check_within(STEPS_MAX, events, failovers)
}

pub(super) fn check_within(steps: u64, events: &[Event], failovers: &[Failover]) -> Finding {
    let search = Search {
        steps_left: Cell::new(steps),
        reached: Cell::new(0),
    };
    let (mut actions, mut turns) = (Vec::new(), 0..);
    for (index, event) in events.iter().enumerate() {
        let is_unknown = event.reply.is_none();
        let is_anonymous = matches!(event.call, Call::Incr | Call::Pop | Call::BlockingPop);
        let operation = Operation {
            index,
            event,
            undo: undo(event, events, failovers),
            turn: (is_unknown && is_anonymous).then(|| turns.next()).flatten(),
            is_put_back: false,
            search: &search,
        };
        actions.push(((false, event.sent), index, Action::Call(operation)));
        actions.push(((is_unknown, event.done), index, Action::Response(operation)));
        if event.call == Call::AbandonedPop {
            let process = events.len() + index;
            let put_back = Operation {
                is_put_back: true,
                ..operation
            };
            actions.push(((false, event.done), process, Action::Call(put_back)));
            actions.push(((true, event.done), process, Action::Response(put_back)));
        }
    }
    actions.sort_by_key(|(at, _, action)| (*at, matches!(action, Action::Response(_))));
    let actions: Vec<_> = actions.into_iter().map(|it| (it.1, it.2)).collect();
    if actions.is_empty() || WGLChecker::<Model>::is_linearizable(History::from_actions(actions)) {
        Finding::Linearizable
    } else if search.steps_left.get() == 0 {
        Finding::Unknown
    } else {
        let reached = search.reached.get();
        Finding::Violation { reached }
    }
}

/// Returns the events that explain a violation: the last ones, and those that were still open.
pub(crate) fn excerpt(events: &[Event], reached: usize) -> impl Iterator<Item = &Event> {
    let first = reached.saturating_sub(SHOWN);
    let is_shown = move |it: &&Event| it.reply.is_none() || it.done >= events[first].sent;
    events[..=reached].iter().filter(is_shown)
}

/// Whether a failover may have undone a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Undo {
    Never,
    /// Its element is still in the queue. It need not be the first: earlier pops were undone too.
    IfQueued,
    /// As well as the push of its element. That push has no reply, and no other client has received
    /// the element. Or it was still in flight, and the proxy has resent it to the new master.
    WithPush,
}

fn undo(event: &Event, events: &[Event], failovers: &[Failover]) -> Undo {
    let overlaps = |it: &Failover| event.sent <= it.until && event.done >= it.from;
    let (Call::BlockingPop, Some(element @ 1..)) = (event.call, event.reply) else {
        return Undo::Never;
    };
    if !failovers.iter().any(overlaps) {
        return Undo::Never;
    }
    let is_unconfirmed_push =
        |it: &Event| it.call == Call::Push(element) && it.reply.is_none() && it.sent < event.done;
    let is_delivery =
        |it: &&Event| matches!(it.call, Call::Pop | Call::BlockingPop) && it.reply == event.reply;
    let is_resent_push = |it: &Event| {
        let has_outlasted = it.sent < event.done && event.done < it.done;
        it.call == Call::Push(element)
            && it.reply.is_some()
            && has_outlasted
            && failovers.iter().any(|one| it.sent <= one.until)
    };
    let is_lost_push =
        events.iter().any(is_unconfirmed_push) && events.iter().filter(is_delivery).count() == 1;
    if is_lost_push || events.iter().any(is_resent_push) {
        Undo::WithPush
    } else {
        Undo::IfQueued
    }
}

#[derive(Debug)]
struct Search {
    steps_left: Cell<u64>,
    reached: Cell<usize>,
}

#[derive(Clone, Copy, Debug)]
struct Operation<'a> {
    index: usize,
    event: &'a Event,
    undo: Undo,
    /// Increments or pops with an unknown outcome are interchangeable, so only the order of their
    /// starts is tried. This is the position in that order.
    turn: Option<u32>,
    /// This is the second step of an abandoned pop.
    is_put_back: bool,
    search: &'a Search,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Content {
    number: u64,
    queue: VecDeque<u64>,
    /// The elements that abandoned pops have taken, by the index of their event.
    abandoned: BTreeMap<usize, u64>,
}

impl Content {
    /// Runs a command, and returns its reply.
    fn run(&mut self, operation: &Operation<'_>) -> u64 {
        match operation.event.call {
            Call::Get => self.number,
            Call::Set(value) => {
                self.number = value;
                0
            }
            Call::Incr => {
                self.number += 1;
                self.number
            }
            Call::Push(element) => {
                self.queue.push_back(element);
                self.queue.len() as u64
            }
            Call::Pop | Call::BlockingPop => self.queue.pop_front().unwrap_or(0),
            Call::AbandonedPop if operation.is_put_back => {
                if let Some(element) = self.abandoned.remove(&operation.index) {
                    self.queue.push_front(element);
                }
                0
            }
            Call::AbandonedPop => {
                if let Some(element) = self.queue.pop_front() {
                    self.abandoned.insert(operation.index, element);
                }
                0
            }
            Call::Len => self.queue.len() as u64,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    contents: BTreeSet<Content>,
    turn: u32,
}

struct Model<'a>(PhantomData<Operation<'a>>);

impl<'a> Specification for Model<'a> {
    type State = State;
    type Operation = Operation<'a>;

    fn init() -> State {
        State {
            contents: BTreeSet::from([Content::default()]),
            turn: 0,
        }
    }

    fn apply(operation: &Operation<'a>, state: &State) -> (bool, State) {
        let Operation { event, search, .. } = operation;
        // The library has no limit of its own. It returns quickly once every step is refused.
        if search.steps_left.get() == 0 || operation.turn.is_some_and(|it| it != state.turn) {
            return (false, State::default());
        }
        search.reached.update(|it| it.max(operation.index));
        let mut contents = BTreeSet::new();
        for before in &state.contents {
            let mut after = before.clone();
            let reply = after.run(operation);
            if event.reply.is_none_or(|it| it == reply) {
                contents.insert(after);
            }
            let may_be_undone = match operation.undo {
                Undo::Never => false,
                Undo::IfQueued => event.reply.is_some_and(|it| before.queue.contains(&it)),
                Undo::WithPush => true,
            };
            contents.extend(may_be_undone.then(|| before.clone()));
        }
        let is_valid = !contents.is_empty();
        search.steps_left.update(|it| it - u64::from(is_valid));
        let turn = state.turn + u32::from(operation.turn.is_some());
        (is_valid, State { contents, turn })
    }
}
