//! Runs the commands that the status advises, while the faults and the recovery continue.

use std::time::Duration;

use tokio::task::JoinHandle;

use super::{Operator, Stage};

const ROUND_EVERY: Duration = Duration::from_secs(1);
/// The words that an operator must replace before a command can run.
const PLACEHOLDERS: [&str; 5] = ["HOST", "PORT", "BYTES", "COUNT", "GROUP"];

/// One look at the status, with its commands.
pub(crate) type Round = JoinHandle<Vec<Followed>>;

pub(crate) struct Followed {
    line: String,
    /// The groups in which the command accepted a loss that its advice announced.
    accepted: Vec<u32>,
}

/// Returns the arguments of a complete `codis-admin` command that ends by itself.
fn arguments(command: &str) -> Option<Vec<&str>> {
    let mut words = Vec::new();
    for (index, part) in command
        .strip_prefix("codis-admin ")?
        .split('\'')
        .enumerate()
    {
        if index % 2 == 0 {
            words.extend(part.split_whitespace());
        } else {
            words.push(part);
        }
    }
    let is_unfit = |word: &&str| {
        matches!(*word, "--watch" | "--follow")
            || word.split(':').any(|it| PLACEHOLDERS.contains(&it))
    };
    (!words.iter().any(is_unfit)).then_some(words)
}

async fn round(operator: Operator) -> Vec<Followed> {
    tokio::time::sleep(ROUND_EVERY).await;
    let mut followed = Vec::new();
    for finding in operator.findings().await.unwrap_or_default() {
        let Some(words) = arguments(&finding.command) else {
            continue;
        };
        let printed = operator.run_words(&words).await;
        let result = if printed.is_ok { "done" } else { "refused" };
        let (id, command, notes) = (&finding.id, &finding.command, printed.notes.trim());
        let mut said = finding.advice.split(|it: char| !it.is_alphabetic());
        let warns = said.any(|it| matches!(it, "lose" | "loses" | "loss" | "lost"));
        let mut accepted = Vec::new();
        if printed.is_ok && warns && words.contains(&"--force") {
            accepted.clone_from(&finding.groups);
        }
        let line = format!("{id} advises {command}: {result} {notes}");
        followed.push(Followed { line, accepted });
    }
    followed
}

impl Stage<'_> {
    pub(super) fn begin_advice(&mut self) {
        self.older.advice = Some(tokio::spawn(round(self.operator.clone())));
    }

    /// Records the last round, if it has ended, and starts the next one.
    pub(super) async fn poll_advice(&mut self) -> anyhow::Result<()> {
        if let Some(done) = self.older.advice.take_if(|task| task.is_finished()) {
            self.record_advice(done.await?);
            self.begin_advice();
        }
        Ok(())
    }

    /// Follows the advice of the final status. Returns true if any command ran.
    pub(super) async fn end_advice(&mut self) -> anyhow::Result<bool> {
        let Some(task) = self.older.advice.take() else {
            return Ok(false);
        };
        let mut followed = task.await?;
        followed.extend(round(self.operator.clone()).await);
        let has_run = !followed.is_empty();
        self.record_advice(followed);
        Ok(has_run)
    }

    fn record_advice(&mut self, followed: Vec<Followed>) {
        for Followed { line, accepted } in followed {
            self.facts.note(line);
            self.facts.forced.extend(accepted);
        }
    }
}
