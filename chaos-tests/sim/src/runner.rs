//! Runs seeds, one or many, on one thread or many.

use std::any::Any;
use std::cell::Cell;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use crate::check::{Rule, Violation};
use crate::moment::Moment;
use crate::outcome::{Outcome, Stats};
use crate::plan::Plan;
use crate::profile::Profile;
use crate::sabotage::Sabotage;
use crate::trace::Sink;
use crate::world::World;

/// Runs one seed. A machine that panics has broken a rule.
pub fn run(seed: u64, profile: Profile) -> Outcome {
    run_with(seed, profile, Sabotage::None, Sink::Counted)
}

/// Runs one seed with a part that is broken, or with its trace hashed or written out.
pub fn run_with(seed: u64, profile: Profile, sabotage: Sabotage, sink: Sink) -> Outcome {
    let work = AssertUnwindSafe(|| World::run(Plan::draw(seed, profile), sabotage, sink));
    panic::catch_unwind(work).unwrap_or_else(|cause| Outcome {
        seed,
        profile,
        sabotage,
        digest: None,
        stats: Stats::default(),
        violation: Some(Violation {
            at: Moment::default(),
            rule: Rule::Panic,
            text: text_of(&cause),
        }),
    })
}

/// Runs one seed, and returns whether a line of its trace contains `text`.
pub fn search(seed: u64, profile: Profile, sabotage: Sabotage, text: &str) -> (Outcome, bool) {
    let is_found = Rc::new(Cell::new(false));
    let sink = Sink::Written(Box::new(Search(text.to_owned(), Rc::clone(&is_found))));
    (run_with(seed, profile, sabotage, sink), is_found.get())
}

/// Notes whether a text occurs in a trace, which writes one line at a time.
struct Search(String, Rc<Cell<bool>>);

impl io::Write for Search {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if str::from_utf8(line).is_ok_and(|it| it.contains(&self.0)) {
            self.1.set(true);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Calls `run` for `seeds` seeds from `start` on `jobs` threads, and passes every outcome to `each`
/// in no particular order.
pub fn run_many(
    (start, seeds): (u64, u64),
    jobs: usize,
    run: impl Fn(u64) -> Outcome + Sync,
    each: impl FnMut(Outcome) + Send,
) {
    let next = AtomicU64::new(start);
    let each = Mutex::new(each);
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= start.saturating_add(seeds) {
                        break;
                    }
                    let outcome = run(seed);
                    let mut each = each.lock().unwrap_or_else(|broken| broken.into_inner());
                    each(outcome);
                }
            });
        }
    });
}

/// Returns the message of a panic.
fn text_of(cause: &Box<dyn Any + Send>) -> String {
    let text = cause.downcast_ref::<String>().cloned();
    let text = text.or_else(|| cause.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    text.unwrap_or_else(|| "no message".to_owned())
}
