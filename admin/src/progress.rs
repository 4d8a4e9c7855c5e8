//! Progress of long work: how far, how fast, how long still. It goes to stderr, and only when that
//! is a terminal, so that scripts and logs see nothing of it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// How often the clock of a bar moves on when nothing else happens.
const TICK: Duration = Duration::from_millis(200);
/// Work that has not advanced for this long is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(10);
const TEMPLATE_COUNT: &str = "{prefix} [{bar:32}] {pos}/{len} {wide_msg}";
const TEMPLATE_STALLED: &str = "{prefix} [{bar:32}] {pos}/{len} stalled {wide_msg}";
const TEMPLATE: &str = "{prefix} [{bar:32}] {pos}/{len} {per_sec} {eta} left {wide_msg}";
const TEMPLATE_WITH_STATUS: &str = "{prefix} [{bar:32}] {pos}/{len}\n{msg}";

/// A bar that goes away when it is dropped.
pub struct Bar {
    bar: ProgressBar,
    /// When the work last advanced; `None` before its first step.
    advanced: Mutex<Option<Instant>>,
}

impl Bar {
    /// A bar for `len` steps of `what`.
    pub fn new(what: &str, len: usize) -> Self {
        let bar = ProgressBar::new(len as u64);
        set_template(&bar, TEMPLATE_COUNT);
        bar.set_prefix(what.to_owned());
        if !bar.is_hidden() {
            bar.enable_steady_tick(TICK);
        }
        Self {
            bar,
            advanced: Mutex::default(),
        }
    }

    fn advanced(&self) -> MutexGuard<'_, Option<Instant>> {
        self.advanced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether anybody sees it.
    pub fn is_seen(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// So many steps are done. The time left is shown only while this number grows.
    pub fn at(&self, done: usize) {
        let mut advanced = self.advanced();
        // The length may be an estimate.
        let done = done as u64;
        let len = self.bar.length().unwrap_or(0).max(done);
        if done != self.bar.position() {
            *advanced = Some(Instant::now());
        }
        let idle = advanced.filter(|_| done < len).map(|at| at.elapsed());
        set_template(&self.bar, template(idle));
        self.bar.set_length(len);
        self.bar.set_position(done);
    }

    /// Like [`Self::at`], with a text that has the rate and the time left, or the reason why there
    /// is none. The text gets a line of its own, and the bar shows no estimate.
    pub fn at_with_status(&self, done: usize, status: &str) {
        set_template(&self.bar, TEMPLATE_WITH_STATUS);
        self.bar.set_position(done as u64);
        self.tell(status);
    }

    /// One more step is done.
    pub fn step(&self) {
        set_template(&self.bar, TEMPLATE);
        self.bar.inc(1);
    }

    /// What is going on, beside the figures. A new text counts as progress within a step.
    pub fn tell(&self, text: &str) {
        if let Some(at) = self
            .advanced()
            .as_mut()
            .filter(|_| text != self.bar.message())
        {
            *at = Instant::now();
        }
        self.bar.set_message(text.to_owned());
    }

    /// A line for stderr that stays, above the bar.
    pub fn note(&self, text: &str) {
        let line = format!("codis-admin: {text}\n");
        self.bar.suspend(|| crate::output::note(&line));
    }

    /// Does something to the terminal while the bar is out of the way.
    pub fn aside<T>(&self, action: impl FnOnce() -> T) -> T {
        self.bar.suspend(action)
    }
}

/// Returns the template for work that last advanced `idle` ago; `None` at its start and its end.
fn template(idle: Option<Duration>) -> &'static str {
    match idle {
        None => TEMPLATE_COUNT,
        Some(idle) if idle >= STALLED_AFTER => TEMPLATE_STALLED,
        Some(_) => TEMPLATE,
    }
}

fn set_template(bar: &ProgressBar, template: &str) {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> "));
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_shown_only_while_the_work_advances() {
        let shown = |idle| ["{eta}", "stalled"].map(|part| template(idle).contains(part));
        assert_eq!(shown(None), [false, false]);
        assert_eq!(shown(Some(Duration::ZERO)), [true, false]);
        assert_eq!(shown(Some(STALLED_AFTER)), [false, true]);
    }
}
