//! What `join` prints: its changes, and what the operator must still do.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::edits::{self, Action};
use super::host::{self, REMOVED};
use super::{ADOPTED, OFFERED, Plan, Survey};
use crate::apply::note_line;
use crate::output::Answer;
use crate::setup::UNCHANGED;
use crate::setup::bundle::Bundle;
use crate::setup::files::{FOLLOWER_VARIABLES, File, packaged};
use crate::setup::secrets::Secret;

const FORMER_SERVER: &str = "the description no longer has the server at port";

/// Also the value of `--output json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    dry_run: bool,
    /// A join had completed here before this one.
    pub has_joined: bool,
    pub changes: Vec<String>,
    /// The running units that have older files or programs.
    pub restart: Vec<String>,
    /// The edited files that have a new version beside them.
    merge: Vec<String>,
    /// What to do about each of them.
    pub undone: Vec<String>,
    /// The ports of the servers that a later join ends.
    pub former_servers: Vec<u16>,
    pub notes: Vec<String>,
}

impl Report {
    pub(crate) fn new(changes: Vec<String>, dry_run: bool) -> Self {
        Self {
            dry_run,
            changes,
            ..Self::default()
        }
    }

    /// Returns a report that considers only the files.
    pub(super) fn of_files(survey: &Survey, dry_run: bool) -> anyhow::Result<Self> {
        let mut report = Self::new(written(survey).collect(), dry_run);
        (survey.installation.files.iter()).for_each(|it| report.add_edits(survey, it));
        (report.has_joined, report.restart) = (survey.record.is_complete, survey.outdated());
        report.add_own_files(survey)?;
        Ok(report)
    }

    pub(super) fn of(plan: &Plan, dry_run: bool) -> anyhow::Result<Self> {
        let mut report = Self {
            changes: changes(plan),
            former_servers: plan.former.waiting.clone(),
            ..Self::of_files(&plan.survey, dry_run)?
        };
        report.notes.extend(plan.warnings.iter().cloned());
        report.notes.extend(plan.former.waiting.iter().map(|port| {
            format!(
                "{FORMER_SERVER} {port}. It runs until `apply` has removed it, and you have \
                 repeated `join` with a current bundle"
            )
        }));
        for path in plan.former.edited(&plan.survey.record)? {
            report.changes.retain(|it| *it != format!("delete {path}"));
            (report.notes).push(format!(
                "{path} is no longer needed, and stays for its edits"
            ));
        }
        Ok(report)
    }

    /// Iterates over the notes that are not about the steps which `deploy` takes itself.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &String> {
        let is_step = |it: &&String| it.starts_with(UNCHANGED) || it.starts_with(FORMER_SERVER);
        self.notes.iter().filter(move |it| !is_step(it))
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.merge.is_empty()
    }

    fn add_edits(&mut self, survey: &Survey, file: &File) {
        let (path, action) = (&file.path, survey.actions[&file.path]);
        let is_edited = matches!(action, Action::Keep | Action::Offer);
        let Some(present) = survey.present.get(path).filter(|_| is_edited) else {
            return;
        };
        let keys = edits::edited_keys(file, present, &survey.record);
        let advice = Some(edits::advice(path, &keys)).filter(|it| !it.is_empty());
        let is_offered = Path::new(&format!("{path}{OFFERED}")).exists();
        if action == Action::Offer && self.dry_run && !is_offered {
            let adoption = advice.map(|it| format!(" Or {it}, and then run `init`."));
            self.merge.push(path.clone());
            self.undone.push(format!(
                "you have edited {path}, so it cannot get its changes. Undo your edits there.{}",
                adoption.unwrap_or_default()
            ));
        } else if action == Action::Offer || is_offered {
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
    fn add_own_files(&mut self, survey: &Survey) -> anyhow::Result<()> {
        let paths = Secret::EXTRAS.map(Secret::on_host).into_iter();
        for path in paths.chain([FOLLOWER_VARIABLES.to_owned()]) {
            let is_known =
                survey.actions.contains_key(&path) || survey.record.files.contains_key(&path);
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

    pub(crate) fn answer(mut self, bundle: &Bundle) -> anyhow::Result<Answer> {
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
        if self.restart.is_empty() && bundle.issue.needs_receipt && !self.dry_run {
            lines
                .push("For the receipt of this round, run:\n  sudo codis-admin restart".to_owned());
        } else if !self.restart.is_empty() {
            lines.push(format!(
                "These units have older files or programs: {}\nRestart them with:\n  \
                 sudo codis-admin restart",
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
    let changes = disabled
        .chain(written(&plan.survey))
        .chain(masked)
        .chain(plan.former.changes());
    let started = plan.units_to_start().map(|it| format!("start {it}"));
    changes
        .chain(plan.admission.changes())
        .chain(started)
        .collect()
}

fn written(survey: &Survey) -> impl Iterator<Item = String> {
    survey
        .actions
        .iter()
        .filter_map(|(path, action)| match action {
            Action::Write => Some(format!("write {path}")),
            Action::Adopt => Some(format!(
                "write {path}, whose edits the folder has, and keep the old one as {path}{ADOPTED}"
            )),
            Action::Offer => Some(format!("write {path}{OFFERED}")),
            Action::Same | Action::Keep | Action::Foreign => None,
        })
}
