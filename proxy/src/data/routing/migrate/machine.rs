//! The state machine of one request for a migrating slot: it returns what to send, and receives the
//! replies.
//!
//! With the sync method each key is migrated to the target, and then the request runs there. With
//! the semi-async method the request runs at the source, wrapped so that the server checks that the
//! key exists and is not migrating; if the key is gone, it runs at the target. The wrapper checks
//! only one key. So for a request with several keys, each is migrated by a `SLOTSMGRTTAGONE` inside
//! a wrapper, and the request then runs at the target. Keys move in one direction, and no proxy
//! creates keys at the source, so a key that is gone there stays gone.
//!
//! A full server refuses the wrapper. A read is then sent unwrapped, followed by `EXISTS`: if the
//! keys still exist after the read, they existed during it. A write only needs to know that none of
//! its keys is at the source.
//!
//! ```text
//! Moving --all gone--> (run at the new owner)        Asking --gone--> (run at the new owner)
//!   |  ^                                                |  ^ \
//!  busy | resume                                       busy | \--ran--> (answer)
//!   v  |                                                v  |
//!  PausedMoving                                        PausedAsking
//!
//! Moving, Asking --full--> Around --none there--> (run at the new owner)
//!                             \---all there-----> (answer of a read; error of a write)
//!                              \--some there----> PausedMoving
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::answer::{self, StepResult};
use crate::route::Method;

/// The pause before a retry, if the source cannot reach the target.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(100);
/// Keys of one request that are being moved at a time.
const MOVES_MAX: usize = 64;
/// Attempts without a pause.
const ATTEMPTS_AT_ONCE: u32 = 5;
/// The first attempt with the longest pause, and that pause in milliseconds.
const PAUSE_MILLIS_MAX: u32 = 20;

/// Something to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// To the source: move key number n.
    Move(u32),
    /// To the source: move key number n, unless it is being moved already.
    MoveWrapped(u32),
    /// To the source: run the request if its key is there.
    Wrap,
    /// To the source: the unwrapped request.
    Plain,
    /// To the source: count the keys that are there.
    Exists,
    /// To the target: the unwrapped request.
    Run,
}

/// What comes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Replies are outstanding.
    Wait,
    /// These are to be sent, in order.
    Send(Vec<Step>),
    /// [`Machine::resume`] is to be called after this time.
    Pause(Duration),
    /// The request is answered.
    Answer(Bytes),
    /// The request failed; the text follows `ERR handle request, `.
    Fail(String),
}

#[derive(Debug)]
enum Phase {
    /// Keys are being moved.
    Moving {
        /// Keys that have not been sent yet.
        todo: VecDeque<u32>,
        /// Outstanding replies.
        open: usize,
        /// Keys to be moved again.
        again: Vec<u32>,
        /// The refusal of a full server.
        full: Option<String>,
        /// The source could not reach the target.
        unreachable: bool,
    },
    /// The wrapped request is in flight.
    Asking,
    /// The source is full; the keys that are there are being counted.
    Around {
        /// Its refusal.
        full: String,
        /// Its reply to the unwrapped request.
        reply: Option<Bytes>,
    },
    /// The wrapped request is to be retried.
    PausedAsking,
    /// These keys are to be moved.
    PausedMoving(VecDeque<u32>),
    /// The request runs at the target, or is over.
    Settled,
}

/// The machine of one request.
#[derive(Debug)]
pub(crate) struct Machine {
    method: Method,
    reads: bool,
    keys: u32,
    attempt: u32,
    hindrance: Option<String>,
    phase: Phase,
}

impl Machine {
    /// Creates the machine of a request with `keys` distinct keys, which only `reads` or may write.
    pub(crate) const fn new(method: Method, reads: bool, keys: u32) -> Self {
        Self {
            method,
            reads,
            keys,
            attempt: 0,
            hindrance: None,
            phase: Phase::Settled,
        }
    }

    /// Returns the first action.
    pub(crate) fn begin(&mut self) -> Next {
        if self.keys == 0 {
            return self.run();
        }
        match (self.method, self.keys) {
            (Method::SemiAsync, 1) => self.ask(),
            (Method::SemiAsync | Method::Sync, _) => self.move_keys((0..self.keys).collect()),
        }
    }

    /// Handles the reply to a step.
    pub(crate) fn handle_reply(&mut self, step: Step, reply: Bytes) -> Next {
        match step {
            Step::Move(key) => self.moved(key, answer::moved(&reply)),
            Step::MoveWrapped(key) => {
                let result = match answer::wrapped(&reply) {
                    StepResult::Ran(at) => answer::moved(&reply[at..]),
                    other => other,
                };
                self.moved(key, result)
            }
            Step::Wrap => self.asked(answer::wrapped(&reply), &reply),
            Step::Plain => {
                if let Phase::Around { reply: kept, .. } = &mut self.phase {
                    *kept = Some(reply);
                }
                Next::Wait
            }
            Step::Exists => self.counted(answer::counted(&reply)),
            Step::Run => self.answer(reply),
        }
    }

    /// Continues after a pause.
    pub(crate) fn resume(&mut self) -> Next {
        match std::mem::replace(&mut self.phase, Phase::Settled) {
            Phase::PausedAsking => self.ask(),
            Phase::PausedMoving(keys) => self.move_keys(keys),
            other @ (Phase::Moving { .. }
            | Phase::Asking
            | Phase::Around { .. }
            | Phase::Settled) => {
                self.phase = other;
                Next::Wait
            }
        }
    }

    /// Returns the last error of the source that made the request wait.
    pub(crate) fn hindrance(&self) -> Option<&str> {
        self.hindrance.as_deref()
    }

    fn ask(&mut self) -> Next {
        self.phase = Phase::Asking;
        Next::Send(vec![Step::Wrap])
    }

    fn move_keys(&mut self, mut todo: VecDeque<u32>) -> Next {
        let first = todo.drain(..todo.len().min(MOVES_MAX));
        let steps: Vec<Step> = first.map(|key| move_step(self.method, key)).collect();
        self.phase = Phase::Moving {
            todo,
            open: steps.len(),
            again: Vec::new(),
            full: None,
            unreachable: false,
        };
        Next::Send(steps)
    }

    fn run(&mut self) -> Next {
        self.phase = Phase::Settled;
        Next::Send(vec![Step::Run])
    }

    fn answer(&mut self, reply: Bytes) -> Next {
        self.phase = Phase::Settled;
        Next::Answer(reply)
    }

    fn fail(&mut self, text: String) -> Next {
        self.phase = Phase::Settled;
        Next::Fail(text)
    }

    /// Continues in the state `paused`, after the pause for this attempt.
    fn retry(&mut self, paused: Phase, at_least: Duration) -> Next {
        let pause = pause(self.attempt).max(at_least);
        self.attempt += 1;
        self.phase = paused;
        if pause.is_zero() {
            self.resume()
        } else {
            Next::Pause(pause)
        }
    }

    fn moved(&mut self, key: u32, result: StepResult) -> Next {
        let Phase::Moving {
            todo,
            open,
            again,
            full,
            unreachable,
        } = &mut self.phase
        else {
            return Next::Wait;
        };
        *open -= 1;
        match result {
            StepResult::Gone => {}
            StepResult::Busy => again.push(key),
            StepResult::Unreachable(text) => {
                self.hindrance = Some(text);
                *unreachable = true;
                again.push(key);
            }
            StepResult::Full(text) => *full = Some(text),
            StepResult::Failed(text) => return self.fail(text),
            StepResult::Ran(_) => return self.fail("bad slotsmgrt resp".to_owned()),
        }
        if full.is_none()
            && let Some(key) = todo.pop_front()
        {
            *open += 1;
            return Next::Send(vec![move_step(self.method, key)]);
        }
        if *open > 0 {
            return Next::Wait;
        }
        if let Some(text) = full.take() {
            return self.around(text);
        }
        let least = if *unreachable {
            UNREACHABLE_PAUSE
        } else {
            Duration::ZERO
        };
        let again = std::mem::take(again);
        if again.is_empty() {
            return self.run();
        }
        self.retry(Phase::PausedMoving(again.into()), least)
    }

    fn asked(&mut self, result: StepResult, reply: &Bytes) -> Next {
        match result {
            StepResult::Gone => self.run(),
            StepResult::Busy => self.retry(Phase::PausedAsking, Duration::ZERO),
            StepResult::Ran(at) => self.answer(reply.slice(at..)),
            StepResult::Full(text) => self.around(text),
            StepResult::Failed(text) | StepResult::Unreachable(text) => self.fail(text),
        }
    }

    fn around(&mut self, full: String) -> Next {
        self.phase = Phase::Around { full, reply: None };
        Next::Send(if self.reads {
            vec![Step::Plain, Step::Exists]
        } else {
            vec![Step::Exists]
        })
    }

    fn counted(&mut self, there: Option<u64>) -> Next {
        let Phase::Around { full, reply } = &mut self.phase else {
            return Next::Wait;
        };
        let (full, reply) = (std::mem::take(full), reply.take());
        let Some(there) = there else {
            return self.fail(full);
        };
        if there == 0 {
            return self.run();
        }
        if there < u64::from(self.keys) {
            self.hindrance = Some(full);
            let all = (0..self.keys).collect();
            return self.retry(Phase::PausedMoving(all), UNREACHABLE_PAUSE);
        }
        match reply {
            Some(reply) => self.answer(reply),
            None => self.fail(full),
        }
    }
}

const fn move_step(method: Method, key: u32) -> Step {
    match method {
        Method::Sync => Step::Move(key),
        Method::SemiAsync => Step::MoveWrapped(key),
    }
}

/// Returns the pause before attempt `n`, which is that of Codis 3.2.
const fn pause(n: u32) -> Duration {
    let millis = if n < ATTEMPTS_AT_ONCE {
        0
    } else if n < PAUSE_MILLIS_MAX {
        n
    } else {
        PAUSE_MILLIS_MAX
    };
    Duration::from_millis(millis as u64)
}

#[cfg(test)]
mod tests;
