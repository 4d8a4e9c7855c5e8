//! A progress bar with the count, the rate and the remaining time. It is drawn on stderr, and only
//! on a terminal, so that it does not appear in scripts and logs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// How often a bar is redrawn when nothing changes.
const TICK: Duration = Duration::from_millis(200);
/// Work that has not advanced for this long is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(10);
const TEMPLATE_COUNT: &str = "{prefix} [{bar:32}] {pos}/{len} {wide_msg}";
const TEMPLATE_STALLED: &str = "{prefix} [{bar:32}] {pos}/{len} stalled {wide_msg}";
const TEMPLATE: &str = "{prefix} [{bar:32}] {pos}/{len} {per_sec} {eta} left {wide_msg}";
const TEMPLATE_WITH_STATUS: &str = "{prefix} [{bar:32}] {pos}/{len}\n{msg}";

/// A bar that is cleared when it is dropped.
pub(crate) struct Bar {
    bar: ProgressBar,
    /// When the work last advanced; `None` before its first step.
    advanced: Mutex<Option<Instant>>,
}

impl Bar {
    /// A bar for `len` steps of `what`.
    pub(crate) fn new(what: &str, len: usize) -> Self {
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

    /// Returns true if the bar is visible.
    pub(crate) fn is_seen(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// Sets the number of finished steps. The time left is shown only while this number grows.
    pub(crate) fn at(&self, done: usize) {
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
    pub(crate) fn at_with_status(&self, done: usize, status: &str) {
        set_template(&self.bar, TEMPLATE_WITH_STATUS);
        self.bar.set_position(done as u64);
        self.tell(status);
    }

    /// Advances the bar by one step.
    pub(crate) fn step(&self) {
        set_template(&self.bar, TEMPLATE);
        self.bar.inc(1);
    }

    /// Sets the status text next to the count. A new text counts as progress within a step.
    pub(crate) fn tell(&self, text: &str) {
        if let Some(at) = self
            .advanced()
            .as_mut()
            .filter(|_| text != self.bar.message())
        {
            *at = Instant::now();
        }
        self.bar.set_message(text.to_owned());
    }

    /// Prints a permanent line to stderr, above the bar.
    pub(crate) fn note(&self, text: &str) {
        let line = format!("codis-admin: {text}\n");
        self.bar.suspend(|| crate::output::note(&line));
    }

    /// Runs `action` while the bar is hidden.
    pub(crate) fn aside<T>(&self, action: impl FnOnce() -> T) -> T {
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
