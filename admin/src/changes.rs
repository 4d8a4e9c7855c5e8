//! What a command has changed. Each call adds its outcome, and the command's end reports them.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use codis_runtime::http::ClientError;
use codis_runtime::http::change::{Change, Code, Outcome, ProxyBehind};
use serde::Serialize;

use crate::command::{Command, DashboardCommand, DbCheck, DbCommand, RecordsCommand, ZoneCommand};
use crate::output::printable;

/// The error of one change.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct Failed {
    pub outcome: Outcome,
    pub code: Option<Code>,
    pub error: ClientError,
}

/// Returns true if an error is that of a change with this code.
pub(crate) fn has_code(error: &anyhow::Error, code: Code) -> bool {
    error
        .downcast_ref::<Failed>()
        .is_some_and(|failed| failed.code == Some(code))
}

/// Returns a function that names the `action` in its error. It says "cannot" only of a refusal.
pub(crate) fn failed_to(action: impl fmt::Display) -> impl FnOnce(anyhow::Error) -> anyhow::Error {
    move |error| match error.downcast_ref::<Failed>().map(|failed| failed.outcome) {
        None | Some(Outcome::Refused) => error.context(format!("cannot {action}")),
        Some(_) => error.context(action.to_string()),
    }
}

/// The calls of a command so far. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes(Rc<RefCell<Calls>>);

#[derive(Clone, Debug, Default, Serialize)]
struct Calls {
    stored: Vec<String>,
    unknown: Vec<String>,
    /// The proxies that the last unconfirmed call has waited for in vain.
    behind: Vec<ProxyBehind>,
    #[serde(skip)]
    awaits_proxies: bool,
    /// The dashboard has work left for some call.
    #[serde(skip)]
    is_queued: bool,
    #[serde(skip)]
    count: usize,
    #[serde(skip)]
    in_flight: Option<String>,
}

impl Changes {
    /// Names the call that awaits its answer. It is unknown if the command is interrupted.
    pub(crate) fn set_in_flight(&self, what: Option<String>) {
        self.0.borrow_mut().in_flight = what;
    }

    /// Returns true if the command has begun to send a change.
    pub(crate) fn have_begun(&self) -> bool {
        let calls = self.0.borrow();
        calls.count > 0 || calls.in_flight.is_some()
    }

    /// Records the end of the call `what`.
    pub(crate) fn add(&self, what: String, change: &Change) {
        let calls = &mut *self.0.borrow_mut();
        calls.count += 1;
        if change.outcome == Outcome::Refused {
            return;
        }
        calls.unknown.retain(|earlier| *earlier != what);
        if !matches!(change.outcome, Outcome::Stored | Outcome::Confirmed) {
            return calls.unknown.push(what);
        }
        if calls.stored.last() != Some(&what) {
            calls.stored.push(what);
        }
        if change.code == Some(Code::ProxiesBehind) || !change.behind.is_empty() {
            calls.awaits_proxies = true;
            calls.behind.clone_from(&change.behind);
        } else {
            calls.is_queued |= change.outcome == Outcome::Stored;
        }
    }

    /// Records that the records show the effect of all calls so far.
    pub(crate) fn note_stored(&self) {
        let calls = &mut *self.0.borrow_mut();
        calls.is_queued |= !calls.unknown.is_empty();
        calls.stored.append(&mut calls.unknown);
    }

    /// Records that the command has seen the end of the work that its calls have queued.
    pub(crate) fn note_finished(&self) {
        self.0.borrow_mut().is_queued = false;
    }

    /// Replaces the proxies that are behind.
    pub(crate) fn set_behind(&self, behind: Vec<ProxyBehind>) {
        let calls = &mut *self.0.borrow_mut();
        (calls.awaits_proxies, calls.behind) = (!behind.is_empty(), behind);
    }

    /// Returns what the command has done.
    pub(crate) fn summary(&self, has_failed: bool) -> Summary {
        let mut calls = self.0.borrow().clone();
        calls.unknown.extend(calls.in_flight.take());
        let outcome = if !calls.unknown.is_empty() {
            Outcome::Unknown
        } else if calls.stored.is_empty() {
            Outcome::Refused
        } else if has_failed || calls.awaits_proxies || calls.is_queued {
            Outcome::Stored
        } else {
            Outcome::Confirmed
        };
        Summary { outcome, calls }
    }
}

/// What a command has done.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    pub outcome: Outcome,
    #[serde(flatten)]
    calls: Calls,
}

impl Summary {
    /// Returns true if the command has sent a change.
    pub(crate) const fn has_calls(&self) -> bool {
        self.calls.count > 0 || !self.calls.unknown.is_empty()
    }

    /// Returns true if even a command that has succeeded must show it.
    pub(crate) const fn is_warning(&self) -> bool {
        self.calls.awaits_proxies || !self.calls.unknown.is_empty()
    }

    /// Returns the lines for stderr.
    pub(crate) fn lines(&self) -> String {
        let (calls, mut lines) = (&self.calls, Vec::new());
        if self.outcome == Outcome::Refused {
            lines.push("refused: nothing was changed".to_owned());
        }
        if !calls.stored.is_empty() {
            lines.push(format!("stored: {}", calls.stored.join(", ")));
        }
        if calls.awaits_proxies {
            let names = Vec::from_iter(calls.behind.iter().map(ToString::to_string));
            let names = match names.is_empty() {
                true => "some proxies may be behind".to_owned(),
                false => names.join(", "),
            };
            lines.push(format!(
                "not confirmed: {names}; the dashboard keeps trying (codis-admin status)"
            ));
        }
        if !calls.unknown.is_empty() {
            let unknown = calls.unknown.join(", ");
            lines.push(format!(
                "unknown: {unknown}; check its effect before you repeat that"
            ));
        }
        lines
            .iter()
            .map(|line| format!("codis-admin: {}\n", printable(line)))
            .collect()
    }
}

impl Command {
    /// Returns true if it changes the cluster, and only by calls of a dashboard.
    pub(crate) const fn has_outcome(&self) -> bool {
        use DashboardCommand as Cmd;
        let Self::Dashboard(command) = self else {
            return false;
        };
        let has_other_effects =
            matches!(command, Cmd::Backup(_) | Cmd::Import(_) | Cmd::RollOut(_));
        let only_reads = matches!(
            command,
            Cmd::Keys(_)
                | Cmd::Listing(_)
                | Cmd::Monitor(_)
                | Cmd::Overview(_)
                | Cmd::Db(DbCommand::Check(DbCheck { reset: false }))
                | Cmd::Zone(
                    ZoneCommand::Takeover { confirm: false, .. }
                        | ZoneCommand::Continue { confirm: false, .. }
                )
        );
        !(has_other_effects || only_reads || self.can_be_watched())
    }

    /// Returns true if its JSON has fixed keys, so that a further one misleads no program.
    pub(crate) const fn prints_outcome(&self) -> bool {
        use DashboardCommand as Cmd;
        matches!(
            self,
            Self::Dashboard(
                Cmd::Apply(_)
                    | Cmd::Records(
                        RecordsCommand::Recover { confirm: true, .. } | RecordsCommand::Keep { .. }
                    )
                    | Cmd::WriteAck { .. }
            )
        )
    }
}
