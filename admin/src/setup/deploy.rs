//! `deploy`: brings all hosts to a folder, over `ssh` (docs/design/0058).

mod change;
mod packages;
mod plan;
mod remote;
mod rounds;
mod ssh;

use std::fs;
use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures_util::future::join_all;

use self::packages::Packages;
use self::plan::{HostPlan, Plan};
use self::remote::Remote;
use self::ssh::{Shell, Unreachable};
use super::bundle::Bundle;
use super::content::Content;
use super::folder::Folder;
use super::join::BUSY;
use super::lock::Lock;
use super::restart::decide::View;
use super::running::{self, Running};
use super::secrets::Secret;
use super::{UNCHANGED, refuse};
use crate::apply::cluster::Host;
use crate::apply::plan::Permits;
use crate::apply::step::Step;
use crate::apply::{self, Waiting};
use crate::command::{Common, Deploy, Format};
use crate::dashboard::Dashboard;
use crate::output::{self, Answer, note, printable};

/// How long another run may take to end, or a dashboard to lead, before the first change.
const START_MAX: Duration = Duration::from_secs(25);

struct Run<'a> {
    command: &'a Deploy,
    common: &'a Common,
    folder: Folder,
    content: Content,
    password: String,
    /// `None` until the sentinels run.
    lock: Option<Lock>,
}

pub(crate) async fn run(command: &Deploy, common: &Common) -> anyhow::Result<Answer> {
    let mut run = Run::new(command, common).context(UNCHANGED)?;
    let packages = command
        .packages
        .as_deref()
        .map(Packages::read)
        .transpose()
        .context(UNCHANGED)?;
    let remotes = run.open(packages.as_deref()).await.context(UNCHANGED)?;
    let outcome = async {
        let running = run.ask().await.context(UNCHANGED)?;
        let plan = run
            .plan(&remotes, running.as_ref())
            .await
            .context(UNCHANGED)?;
        if common.output != Format::Json {
            output::print(plan.to_string().as_bytes())?;
        }
        if command.dry_run {
            let notes = apply::note_line(&format!("{UNCHANGED}: this is a dry run"));
            return Answer::lines_and_notes(String::new(), notes, &plan);
        }
        confirm(&plan, command).await?;
        let done = Box::pin(run.change(&remotes, &plan)).await;
        done.context(
            "the change is not complete. See `codis-admin status`, correct this, and repeat the \
             command. If a process does not start with a new setting, undo that in the folder at \
             once, and run `init` first: each host may have it in its files",
        )
    };
    let outcome = outcome.await;
    let is_complete = outcome.is_ok() && !command.dry_run;
    join_all(remotes.iter().map(|it| it.clean_up(is_complete))).await;
    outcome
}

async fn confirm(plan: &Plan, command: &Deploy) -> anyhow::Result<()> {
    if command.yes || plan.is_empty() || !std::io::stdin().is_terminal() {
        return Ok(());
    }
    note("Continue? [y/N] ");
    // The lock must be renewed meanwhile.
    let answer = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?;
    let answer = answer.transpose()?.unwrap_or_default();
    ensure!(
        ["y", "yes"].contains(&&*answer.trim().to_lowercase()),
        UNCHANGED
    );
    Ok(())
}

fn say(host: &str, text: &str) {
    note(&format!("{host}: {}\n", printable(text)));
}

impl<'a> Run<'a> {
    fn new(command: &'a Deploy, common: &'a Common) -> anyhow::Result<Self> {
        let folder = Folder::at(&command.folder);
        ensure!(
            folder.exists()?,
            "there is no folder {}: `init` creates it",
            folder.word()
        );
        if !command.dry_run {
            rounds::repair(&folder)?;
        }
        let content = Content::for_apply(&folder, &folder.layout()?)?;
        ensure!(
            content.with_former_speed().is_none(),
            "this version has slower defaults than the folder: run `codis-admin init {}` first",
            folder.word()
        );
        let cluster = &content.layout.cluster;
        for host in &cluster.hosts {
            let bundle = Bundle::load(&folder.bundle(host));
            let content = Some(&content.state.revision.content);
            ensure!(
                bundle.is_ok_and(|it| it.issue.revision.as_ref().map(|it| &it.content) == content),
                "the bundles are older than the description: run `codis-admin init {}` first",
                folder.word()
            );
        }
        if let Some(name) =
            (command.skip.iter()).find(|it| !cluster.hosts.iter().any(|host| host.is_named(it)))
        {
            bail!("--skip {name} is not one of the hosts");
        }
        Ok(Self {
            command,
            common,
            password: folder.log_in()?,
            folder,
            content,
            lock: None,
        })
    }

    fn is_skipped(&self, host: &Host) -> bool {
        self.command.skip.iter().any(|it| host.is_named(it))
    }

    fn waiting(&self) -> Waiting {
        Waiting::new(Some(Duration::from_secs(self.command.wait)))
    }

    /// Logs in at all hosts.
    async fn open(&self, packages: Option<&'a [Packages]>) -> anyhow::Result<Vec<Remote<'a>>> {
        let hosts = self
            .content
            .layout
            .cluster
            .hosts
            .iter()
            .filter(|it| !self.is_skipped(it));
        let opened = hosts.map(async |host| {
            let opened = Remote::open(Shell::new(host.clone(), self.command), packages).await;
            opened.map_err(|error| match error.is::<Unreachable>() {
                true => format!(
                    "{error}: start it, replace it, or add --skip {}",
                    host.label()
                ),
                false => format!("{error:#}"),
            })
        });
        let opened = join_all(opened).await;
        refuse(&Vec::from_iter(
            opened.iter().filter_map(|it| it.as_ref().err().cloned()),
        ))?;
        Ok(opened.into_iter().flatten().collect())
    }

    async fn take_lock(&mut self) -> anyhow::Result<()> {
        let (wanted, mut waiting) = (&self.content.layout.wanted, Waiting::new(None));
        let sentinels = (
            wanted.all_sentinels(),
            self.content.secrets.require(Secret::Sentinel)?,
        );
        let deadline = waiting.deadline(START_MAX);
        self.lock = Some(Lock::take("deploy", sentinels, deadline, &mut waiting).await?);
        Ok(())
    }

    /// Takes the lock of a cluster that exists, and refuses a folder that has missed a change.
    async fn ask(&mut self) -> anyhow::Result<Option<Running>> {
        if !self.content.state.is_created {
            return Ok(None);
        }
        let (layout, secrets) = (&self.content.layout, &self.content.secrets);
        super::releases::check(layout, secrets, &self.password, self.common).await?;
        self.take_lock().await.context("cannot lock the cluster")?;
        let (mut waiting, cluster) = (Waiting::new(None), self.content.layout.cluster.clone());
        let deadline = waiting.deadline(START_MAX);
        let running = loop {
            match Running::ask(&cluster, &self.password, self.common).await {
                Ok((running, _)) => break running,
                Err(error) => waiting.pause(deadline, &[format!("{error:#}")]).await.context(
                    "this machine must reach a leading dashboard. To repair the cluster without \
                     one, run `join` and `restart --force` on the hosts",
                )?,
            }
        };
        if let Some(stored) = &running.description {
            self.content.follow(&self.folder, &stored.revision)?;
        }
        Ok(Some(running))
    }

    async fn dashboard(&self) -> anyhow::Result<Dashboard> {
        running::connect(&self.content.layout.cluster, &self.password, self.common).await
    }

    fn bundle(&self, host: &Host) -> anyhow::Result<Vec<u8>> {
        let path = self.folder.bundle(host);
        fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    const fn flags(&self) -> &'static [&'static str] {
        if self.content.state.is_created {
            &[]
        } else {
            &["--new"]
        }
    }

    async fn plan(
        &self,
        remotes: &[Remote<'_>],
        running: Option<&Running>,
    ) -> anyhow::Result<Plan> {
        let previews = remotes.iter().map(async |remote| {
            let bundle = self.bundle(&remote.shell.host)?;
            self.step(remote, async || remote.preview(&bundle, self.flags()).await)
                .await
        });
        let (mut plan, mut problems) = (Plan::default(), Vec::new());
        for (remote, preview) in remotes.iter().zip(join_all(previews).await) {
            let (host, installs) = (remote.label(), remote.packages.is_some());
            match preview {
                Ok(join) => {
                    join.warnings().for_each(|it| say(&host, it));
                    problems.extend(join.undone.iter().map(|it| format!("{host}: {it}")));
                    plan.hosts.push(HostPlan {
                        host,
                        installs,
                        join,
                    });
                }
                Err(error) => {
                    problems.push(format!("{error:#}").replace(&format!("{UNCHANGED}: "), ""))
                }
            }
        }
        refuse(&problems)?;
        let layout = &self.content.layout;
        plan.skipped.clone_from(&self.command.skip);
        let Some(running) = running.filter(|it| !it.state.is_new()) else {
            let count = layout.wanted.groups.len();
            plan.records
                .push(format!("create the cluster with {count} groups"));
            return Ok(plan);
        };
        let permits = Permits {
            prune: self.command.prune,
            force: self.command.force,
        };
        let dashboard = self.dashboard().await?;
        let (settings, steps) = apply::preview(&dashboard, (&self.folder, layout), permits).await?;
        let mut unlisted = running
            .state
            .groups
            .keys()
            .filter(|id| layout.wanted.servers(**id).is_empty());
        if let Some(id) = unlisted.find(|id| !steps.contains(&Step::RemoveGroup { group: **id })) {
            bail!("the description lacks group {id}: add it there, or add --prune to remove it");
        }
        plan.records = settings;
        plan.records.extend(self.rounds());
        plan.add_records(layout, &running.state, &steps);
        let view = View::read(&dashboard).await.ok();
        plan.add_restarts(layout, view.as_ref());
        Ok(plan)
    }

    /// Repeats a step while its host is unreachable, or busy with the step of an interrupted run.
    async fn step<T>(
        &self,
        remote: &Remote<'_>,
        step: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (mut waiting, host) = (self.waiting(), remote.label());
        let deadline = waiting.deadline(Duration::ZERO);
        loop {
            let reason = match step().await {
                Err(error) if error.is::<Unreachable>() => format!("{host} is unreachable"),
                Err(error) if error.to_string().contains(BUSY) => format!("{host}: {BUSY}"),
                outcome => return outcome.context(host),
            };
            waiting.pause(deadline, &[reason]).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
