//! What `join` prints: its changes, and what the operator must still do.

use std::path::Path;

use serde::Serialize;

use super::edits::{self, Action};
use super::host::{self, REMOVED};
use super::{ADOPTED, OFFERED, Plan};
use crate::apply::note_line;
use crate::output::Answer;
use crate::setup::UNCHANGED;
use crate::setup::bundle::Bundle;
use crate::setup::files::{FOLLOWER_VARIABLES, File, packaged};
use crate::setup::secrets::Secret;

/// Also the value of `--output json`.
#[derive(Default, Serialize)]
pub struct Report {
    dry_run: bool,
    changes: Vec<String>,
    /// The running units that have not read their files.
    restart: Vec<String>,
    /// The edited files that have a new version beside them.
    merge: Vec<String>,
    notes: Vec<String>,
    /// What to do about each of `merge`.
    #[serde(skip)]
    undone: Vec<String>,
}

impl Report {
    pub fn new(changes: Vec<String>, dry_run: bool) -> Self {
        Self {
            dry_run,
            changes,
            ..Self::default()
        }
    }

    pub fn of(plan: &Plan, dry_run: bool) -> anyhow::Result<Self> {
        let mut report = Self::new(changes(plan), dry_run);
        (plan.installation.files.iter()).for_each(|it| report.add_edits(plan, it));
        let units = plan.installation.units.iter().map(|it| &it.name);
        let is_outdated = |unit: &&String| {
            plan.readings(unit)
                .is_some_and(|it| it.0.is_outdated(&it.1))
        };
        report.restart = units.filter(is_outdated).cloned().collect();
        report.notes.extend(plan.warnings.iter().cloned());
        report.notes.extend(plan.former.waiting.iter().map(|port| {
            format!(
                "the description no longer has the server at port {port}. It runs until `apply` \
                 has removed it, and you have repeated `join` with a current bundle"
            )
        }));
        for path in plan.former.edited(&plan.record)? {
            report.changes.retain(|it| *it != format!("delete {path}"));
            (report.notes).push(format!(
                "{path} is no longer needed, and stays for its edits"
            ));
        }
        report.add_own_files(plan)?;
        Ok(report)
    }

    pub const fn is_done(&self) -> bool {
        self.merge.is_empty()
    }

    fn add_edits(&mut self, plan: &Plan, file: &File) {
        let (path, action) = (&file.path, plan.actions[&file.path]);
        let is_edited = matches!(action, Action::Keep | Action::Offer);
        let Some(present) = plan.present.get(path).filter(|_| is_edited) else {
            return;
        };
        let keys = edits::edited_keys(file, present, &plan.record, &plan.bundle.secrets);
        let advice = Some(edits::advice(path, &keys)).filter(|it| !it.is_empty());
        if action == Action::Offer || Path::new(&format!("{path}{OFFERED}")).exists() {
            let adoption = advice.map(|it| {
                format!(" Or {it}, and then run `init`, and `join` with the new bundle.")
            });
            self.merge.push(path.clone());
            self.undone.push(format!(
                "NOT DONE: you have edited {path}. Copy the changes from {path}{OFFERED} into it, \
                 delete that file, and repeat this command.{}",
                adoption.unwrap_or_default()
            ));
        } else {
            let advice = advice.map(|it| format!(". No other host gets them until you {it}"));
            (self.notes).push(format!(
                "{path} has your edits{}",
                advice.unwrap_or_default()
            ));
        }
    }

    /// Names the files that an operator has added to the host, and the folder lacks.
    fn add_own_files(&mut self, plan: &Plan) -> anyhow::Result<()> {
        let paths = Secret::EXTRAS.map(Secret::on_host).into_iter();
        for path in paths.chain([FOLLOWER_VARIABLES.to_owned()]) {
            let is_known =
                plan.actions.contains_key(&path) || plan.record.files.contains_key(&path);
            let own = host::read(&path)?
                .filter(|it| packaged(&path).is_none_or(|text| text.as_bytes() != it));
            if let Some(bytes) = own.filter(|_| !is_known) {
                let keys = edits::settings(&path, &bytes).into_iter().map(|it| it.key);
                let keys = keys
                    .filter(|it| !it.starts_with("CODIS_"))
                    .map(|it| match &*it {
                        "TARGET" => "`target`, and this host as `host`,".to_owned(),
                        _ => it,
                    });
                let advice = edits::advice(&path, &keys.collect());
                self.notes.extend((!advice.is_empty()).then(|| {
                    format!("the folder lacks {path}. No other host gets it until you {advice}")
                }));
            }
        }
        Ok(())
    }

    pub fn answer(mut self, bundle: &Bundle) -> anyhow::Result<Answer> {
        let mut lines = self.changes.clone();
        let (host, name) = (bundle.host.label(), &bundle.layout.cluster.name);
        match (self.dry_run, bundle.is_last()) {
            (true, _) => self.notes.push(format!("{UNCHANGED}: this is a dry run")),
            (false, true) => lines.push(format!(
                "{host} has left {name}. {REMOVED} may still have old keys: delete it, and any \
                 earlier bundle."
            )),
            (false, false) => lines.push(format!(
                "{host} runs its part of {name}. Once all hosts do, `apply` finishes and verifies \
                 the cluster."
            )),
        }
        lines.extend(self.undone.iter().cloned());
        if !self.restart.is_empty() {
            lines.push(format!(
                "These units have not read their new files. Restart them, one host at a time:\n  \
                 sudo systemctl restart {}",
                self.restart.join(" ")
            ));
        }
        let text = lines.iter().map(|it| format!("{it}\n")).collect();
        let notes = self.notes.iter().map(|it| note_line(it)).collect();
        Ok(Answer::lines_and_notes(text, notes, &self)?.unwell_if(!self.is_done()))
    }
}

fn changes(plan: &Plan) -> Vec<String> {
    let disabled = plan.distribution.to_disable.iter();
    let disabled = disabled.map(|it| format!("stop {it}, which its package has started, unused"));
    let masked = plan.distribution.to_mask.iter();
    let masked = masked.map(|it| format!("mask {it}, so that it cannot take port 6379"));
    let written = plan
        .actions
        .iter()
        .filter_map(|(path, action)| match action {
            Action::Write => Some(format!("write {path}")),
            Action::Adopt => Some(format!(
                "write {path}, whose edits the folder has, and keep the old one as {path}{ADOPTED}"
            )),
            Action::Offer => Some(format!("write {path}{OFFERED}")),
            Action::Same | Action::Keep | Action::Foreign => None,
        });
    let changes = disabled
        .chain(written)
        .chain(masked)
        .chain(plan.former.changes());
    let started = plan.units_to_start().map(|it| format!("start {it}"));
    changes
        .chain(plan.admission.changes())
        .chain(started)
        .collect()
}
