//! `apply`: makes a product match its description in a file.
//!
//! [`plan`] compares the description with the state of the product, and returns either the steps
//! or the obstacles. No progress is stored: each step leaves a state from which the remaining steps
//! are planned again, so the next run completes an interrupted one.

pub(crate) mod cluster;
mod described;
mod drain;
pub(crate) mod drift;
mod execute;
pub(crate) mod file;
mod finish;
mod hosts;
pub(crate) mod observe;
pub(crate) mod plan;
pub(crate) mod settings;
pub(crate) mod state;
pub(crate) mod step;
mod values;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_runtime::http::ClientError;
use codis_runtime::http::change::Code;
use codis_runtime::peer::Login;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use self::described::Described;
pub(crate) use self::drain::drain;
use self::file::Description;
use self::finish::Entrance;
pub(crate) use self::finish::{check_name, dashboards};
use self::plan::{Permits, Plan};
use self::state::State;
use self::step::Step;
use crate::changes::{Failed, has_code};
use crate::command::{Apply, Common, Format};
use crate::dashboard::{Dashboard, sharding};
use crate::output::{self, Answer, printable};
use crate::setup::{Folder, Layout, Secret};
use crate::verbose_client::{VerboseClient, is_locked};

/// The least time for the first check: the dashboard may not have polled a new server yet.
const CHECK_MIN: Duration = Duration::from_secs(3);
/// The least time for each step, and for the verification.
const STEP_MIN: Duration = Duration::from_secs(30);
/// A longer `--wait` would overflow the clock.
const WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// The pause before a sentinel is removed. Earlier steps cause elections that the dashboard does
/// not report, and the votes for a removed candidate would block the group's slot fence.
const ELECTIONS_END: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(300);
const UNCHANGED: &str = "nothing was changed";

/// One run of the command.
pub(crate) struct Run<'a> {
    pub(crate) dashboard: &'a Dashboard,
    pub(crate) wanted: &'a Description,
    pub(crate) permits: Permits,
    /// The login at servers that the product does not have yet.
    pub(crate) login: Login,
    pub(crate) waiting: Waiting,
}

/// The limit of `--wait`, and the reasons for waiting that have been printed.
#[derive(Clone)]
pub(crate) struct Waiting {
    pub(crate) end: Option<Instant>,
    printed: BTreeSet<String>,
}

/// The value of `--output json`.
#[derive(Serialize)]
struct Report<'a> {
    dry_run: bool,
    changes: Vec<Change<'a>>,
    /// The changes of the servers' settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    settings: Vec<String>,
    notes: &'a [String],
    #[serde(rename = "access", skip_serializing_if = "Option::is_none")]
    entrance: Option<&'a Entrance>,
}

#[derive(Serialize)]
struct Change<'a> {
    #[serde(flatten)]
    step: &'a Step,
    text: String,
}

impl<'a> Change<'a> {
    fn of(step: &'a Step) -> Self {
        let text = step.to_string();
        Self { step, text }
    }
}

/// Checks the file and the product, prints the differences, removes them, and verifies the result.
pub(crate) async fn run(
    client: VerboseClient,
    common: &Common,
    command: &Apply,
) -> anyhow::Result<Answer> {
    run_until(client, common, command, None).await
}

/// What a run verifies at its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    /// Only the records. A replica or a proxy may need a restart before it follows them.
    Records,
    Hosts,
}

/// `step` is the goal of a step of `deploy`, which is silent unless it changes something.
pub(crate) async fn run_until(
    client: VerboseClient,
    common: &Common,
    command: &Apply,
    step: Option<Goal>,
) -> anyhow::Result<Answer> {
    let (as_json, goal) = (common.output == Format::Json, step.unwrap_or(Goal::Hosts));
    let wanted = file::load(&command.file)?;
    let addrs = dashboards(wanted.cluster.as_ref(), common)?;
    let folder = Folder::of_description(&command.file);
    let login = match &folder {
        Some(folder) => folder.login(Secret::Server)?,
        None => Login::from_environment(None)?,
    };
    let client_login = finish::client_login(&wanted, folder.as_ref()).context(UNCHANGED)?;
    let mut waiting = Waiting::new(command.wait.map(Duration::from_secs));
    let dashboard = connect(&client, &addrs, &mut waiting).await?;
    check_name(wanted.cluster.as_ref(), &dashboard).context(UNCHANGED)?;
    let mut run = Run {
        dashboard: &dashboard,
        wanted: &wanted,
        permits: Permits {
            prune: command.prune,
            force: command.force,
        },
        login,
        waiting,
    };
    let mut described = None;
    if let Some(layout) = Layout::unchecked(&wanted) {
        let checked = Described::check(&mut run, layout, folder.as_ref()).await;
        described = Some(checked.context(UNCHANGED)?);
    }
    let plan = run.check().await.context(UNCHANGED)?;
    run.check_sharding(&plan.steps).await.context(UNCHANGED)?;
    let values = described.iter().flat_map(|it| &it.changes);
    let settings = Vec::from_iter(values.map(ToString::to_string));
    let steps = plan.steps.iter().map(ToString::to_string);
    let changes = Vec::from_iter(settings.iter().cloned().chain(steps));
    if !as_json && (step.is_none() || !changes.is_empty()) {
        output::print(lines(&changes).as_bytes())?;
    }
    let mut notes = match command.dry_run {
        true if changes.is_empty() => plan.notes,
        true => [plan.notes, vec![format!("{UNCHANGED}: this is a dry run")]].concat(),
        false => run.change(&plan.steps, described.as_mut(), goal).await?,
    };
    notes.extend(plan.advice);
    notes.extend(described.iter().flat_map(|it| it.notes.clone()));
    let mut entrance = None;
    if let Some(described) = described
        .as_ref()
        .filter(|_| !command.dry_run && goal == Goal::Hosts)
    {
        let cluster = &described.layout.cluster;
        notes.extend(run.await_hosts(described).await?);
        let access = entrance.insert(Entrance::of(&wanted, cluster, folder.as_ref()));
        notes.extend(access.try_login(cluster, client_login.as_ref()).await?);
    }
    let report = Report {
        dry_run: command.dry_run,
        changes: plan.steps.iter().map(Change::of).collect(),
        settings,
        notes: &notes,
        entrance: entrance.as_ref(),
    };
    let notes = notes.iter().map(|it| note_line(it)).collect();
    let text = entrance.as_ref().map(Entrance::to_string);
    Answer::lines_and_notes(text.unwrap_or_default(), notes, &report)
}

/// Returns the changes of settings and the steps for a folder, or what would refuse them. A server
/// that `join` has yet to start counts as empty.
pub(crate) async fn preview(
    dashboard: &Dashboard,
    (folder, layout): (&Folder, &Layout),
    permits: Permits,
) -> anyhow::Result<(Vec<String>, Vec<Step>)> {
    let wanted = file::load(&folder.description().display().to_string())?;
    let mut run = Run {
        dashboard,
        wanted: &wanted,
        permits,
        login: folder.login(Secret::Server)?,
        waiting: Waiting::new(None),
    };
    let described = Described::check(&mut run, layout.clone(), Some(folder)).await?;
    let (_, mut state) = run.plan().await?;
    let future = wanted.after_replacements(&state);
    for addr in future.all_servers() {
        let is_silent = matches!(state.answers.get(addr), Some(state::Answer::Down(_)));
        if is_silent && state.group_of(addr).is_none() {
            let empty = state::Answer::Up(state::Info::default());
            state.answers.insert(addr.clone(), empty);
        }
    }
    let plan = plan::plan(&future, &state, permits);
    ensure!(plan.refusals.is_empty(), list(&plan.refusals));
    run.check_sharding(&plan.steps).await?;
    let settings = described.changes.iter().map(ToString::to_string);
    Ok((settings.collect(), plan.steps))
}

pub(crate) async fn connect(
    client: &VerboseClient,
    addrs: &[String],
    waiting: &mut Waiting,
) -> anyhow::Result<Dashboard> {
    let deadline = waiting.deadline(Duration::ZERO);
    loop {
        match Dashboard::connect(client.clone(), addrs.to_vec()).await {
            Ok(dashboard) => return Ok(dashboard),
            Err(error) if is_permanent(&error) => return Err(error),
            Err(error) => waiting.pause(deadline, &[format!("{error:#}")]).await?,
        }
    }
}

impl Run<'_> {
    /// Makes all changes, verifies the records and the proxies' routes, and returns the notes.
    async fn change(
        &mut self,
        steps: &[Step],
        mut described: Option<&mut Described<'_>>,
        goal: Goal,
    ) -> anyhow::Result<Vec<String>> {
        if let Some(described) = &mut described {
            described.begin(self).await?;
        }
        self.execute_all(steps).await?;
        let notes = self.verify(!steps.is_empty(), goal).await?;
        match self.wanted.write_ack.filter(|mode| mode.replicas() > 0) {
            _ if goal == Goal::Records => {}
            // A run that changes nothing must not hide what an earlier run has left unconfirmed.
            Some(mode) => crate::dashboard::write_ack::check_proxies(self.dashboard, mode).await?,
            None if self.dashboard.client.changes.summary(false).is_warning() => {
                self.dashboard.await_proxies().await?;
            }
            None => {}
        }
        if let Some(described) = described {
            described.finish(self).await?;
        }
        Ok(notes)
    }

    /// Reads the product and its future members, and plans.
    pub(crate) async fn plan(&self) -> anyhow::Result<(Plan, State)> {
        let mut state = self.state().await?;
        let wanted = self.wanted.after_replacements(&state);
        observe::probe_new(&mut state, &wanted, &self.login).await;
        Ok((plan::plan(&wanted, &state, self.permits), state))
    }

    pub(crate) async fn state(&self) -> anyhow::Result<State> {
        Ok(observe::state(&self.dashboard.fresh_stats().await?))
    }

    /// Returns a plan without obstacles.
    pub(crate) async fn check(&mut self) -> anyhow::Result<Plan> {
        let deadline = self.waiting.deadline(CHECK_MIN);
        loop {
            let reasons = match self.plan().await {
                Ok((plan, _)) if !plan.refusals.is_empty() => {
                    bail!(list(&[plan.refusals, plan.waits].concat()));
                }
                Ok((plan, _)) if plan.waits.is_empty() => return Ok(plan),
                Ok((plan, _)) => plan.waits,
                Err(error) if is_permanent(&error) => return Err(error),
                Err(error) => vec![format!("{error:#}")],
            };
            self.waiting.pause(deadline, &reasons).await?;
        }
    }

    /// Shows what would break, if `steps` take slots away from the group that has all of them. A
    /// cluster that `init` has kept unsharded needs a clean check, or `--force`.
    async fn check_sharding(&self, steps: &[Step]) -> anyhow::Result<()> {
        let migrates = |it: &Step| matches!(it, Step::Rebalance { .. } | Step::Drain { .. });
        if !steps.iter().any(migrates) || !self.state().await?.is_on_one_group() {
            return Ok(());
        }
        match self.wanted.cluster.as_ref().and_then(|it| it.unsharded) {
            Some(_) => sharding::require_clean(Ok(self.dashboard), self.permits.force).await?,
            None => sharding::show_risks(self.dashboard).await,
        }
        Ok(())
    }

    pub(crate) async fn execute_all(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        for (done, step) in steps.iter().enumerate() {
            if done > 0 && matches!(step, Step::RemoveSentinel { force: false, .. }) {
                sleep(ELECTIONS_END).await;
            }
            self.execute(step).await.with_context(|| {
                format!(
                    "{done} of {} changes were made, and the next run continues; cannot {step}",
                    steps.len()
                )
            })?;
        }
        Ok(())
    }

    /// Waits until nothing differs, and returns the notes. Without `--wait`, work that the product
    /// completes by itself is a note.
    pub(crate) async fn verify(
        &mut self,
        has_changed: bool,
        goal: Goal,
    ) -> anyhow::Result<Vec<String>> {
        let unverified = match has_changed {
            true => "all changes were made, but the cluster does not match yet",
            false => "no change was needed, but the cluster does not match yet",
        };
        let is_patient = self.waiting.end.is_some();
        let mut deadline = self.waiting.deadline(STEP_MIN);
        loop {
            let reasons = match self.plan().await {
                Ok((_, state)) if !plan::dead_masters(self.wanted, &state).is_empty() => {
                    plan::dead_masters(self.wanted, &state)
                }
                Ok((plan, state)) if plan.is_empty() => {
                    let migrates = self.wanted.rebalance && state.migrations().next().is_some();
                    if migrates && is_patient {
                        self.await_migrations(&state).await.context(unverified)?;
                        deadline = self.waiting.deadline(STEP_MIN);
                        continue;
                    }
                    let pending = plan::pending(&self.wanted.after_replacements(&state), &state);
                    let is_over = !has_changed || Instant::now() >= deadline;
                    if pending.is_empty() || goal == Goal::Records || (is_over && !is_patient) {
                        if pending.is_empty() && !migrates {
                            self.dashboard.client.changes.note_finished();
                        }
                        let migration = migrates.then(|| state.migration_text());
                        return Ok([plan.notes, pending, Vec::from_iter(migration)].concat());
                    }
                    if !is_patient {
                        sleep(POLL).await;
                        continue;
                    }
                    if let Some(cause) = plan::hopeless(self.wanted, &state, &pending) {
                        return Err(anyhow!(cause).context(unverified));
                    }
                    pending
                }
                Ok((plan, _)) => {
                    let steps = plan.steps.iter().map(|it| format!("not in effect: {it}"));
                    [steps.collect(), plan.refusals, plan.waits].concat()
                }
                Err(error) => vec![format!("{error:#}")],
            };
            let paused = self.waiting.pause(deadline, &reasons).await;
            paused.context(unverified)?;
        }
    }
}

impl Waiting {
    pub(crate) fn new(limit: Option<Duration>) -> Self {
        Self {
            end: limit.map(|limit| Instant::now() + limit.min(WAIT_MAX)),
            printed: BTreeSet::new(),
        }
    }

    /// Returns the end of `--wait`, but at least `least` from now.
    pub(crate) fn deadline(&self, least: Duration) -> Instant {
        let least = Instant::now() + least;
        self.end.map_or(least, |end| end.max(least))
    }

    /// Sleeps before a retry, or fails with the reasons after the deadline. With `--wait`, it
    /// prints each reason once.
    pub(crate) async fn pause(
        &mut self,
        deadline: Instant,
        reasons: &[String],
    ) -> anyhow::Result<()> {
        if Instant::now() >= deadline {
            return Err(match self.end {
                Some(_) => anyhow!(list(reasons)).context("the time of --wait is over"),
                None => anyhow!(list(reasons)),
            });
        }
        for reason in reasons {
            if self.end.is_some() && self.printed.insert(reason.clone()) {
                output::note(&note_line(&format!("waiting: {reason}")));
            }
        }
        sleep(POLL).await;
        Ok(())
    }
}

/// Returns true if repeating the call cannot help.
fn is_permanent(error: &anyhow::Error) -> bool {
    let failed = error.downcast_ref::<Failed>().map(|failed| &failed.error);
    let is_misdirected = failed.or(error.downcast_ref()).is_some_and(|error| {
        is_locked(error)
            || matches!(
                error,
                ClientError::Status { code: 404, .. } | ClientError::Url(_)
            )
    });
    is_misdirected || has_code(error, Code::Unfit)
}

pub(crate) fn lines(steps: &[impl std::fmt::Display]) -> String {
    match steps {
        [] => "nothing changes\n".to_owned(),
        steps => steps.iter().map(|step| format!("{step}\n")).collect(),
    }
}

pub(crate) fn note_line(text: &str) -> String {
    format!("codis-admin: {}\n", printable(text))
}

/// Formats one problem, or several on lines of their own.
pub(crate) fn list(problems: &[String]) -> String {
    let problems: Vec<String> = problems.iter().map(|it| printable(it)).collect();
    match problems.as_slice() {
        [only] => only.clone(),
        all => format!("{} problems\n  {}", all.len(), all.join("\n  ")),
    }
}
