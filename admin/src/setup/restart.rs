//! `restart`: restarts the outdated processes of this host, while the cluster can spare them.

mod back;
mod copies;
pub(crate) mod decide;
mod elements;
mod receipt;

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_runtime::peer::Login;
use codis_runtime::secret;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::back::Expected;
use self::decide::{Member, Redundancy, View};
use super::UNCHANGED;
use super::join::systemd::{self, State, systemctl};
use super::join::{self, Survey, host};
use super::lock::Lock;
use super::running::{self, ANSWER_MAX};
use super::secrets::Secret;
use crate::apply::cluster::{ETCD_PORT, Host, Role};
use crate::apply::{Waiting, note_line};
use crate::command::{Common, Restart};
use crate::dashboard::{Dashboard, LEADS_AFTER};
use crate::output::{Answer, note};
use crate::spare::Kind;

/// The dashboard has polled each process again after this time.
const POLLED_AFTER: Duration = Duration::from_millis(2500);
/// How long an interrupted run still waits for the process that it has stopped.
const GRACE: Duration = Duration::from_secs(30);
const INTERRUPTED: &str = "the command was interrupted";

/// The value of `--output json`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub restarted: Vec<String>,
    /// The units that are still outdated.
    pub outdated: Vec<String>,
    /// This host has completed a round of a rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
}

struct Step<'a> {
    command: &'a Restart,
    common: &'a Common,
    survey: Survey,
    password: String,
    interruption: CancellationToken,
}

pub(crate) async fn run(command: &Restart, common: &Common) -> anyhow::Result<Answer> {
    let _files = join::lock("restart")?;
    let mut step = Step::new(command, common).context(UNCHANGED)?;
    let mut report = Report::default();
    let mut due = step.due().context(UNCHANGED)?;
    if !command.force && !due.is_empty() {
        let bundle = &step.survey.bundle;
        super::releases::check(&bundle.layout, &bundle.secrets, &step.password, common)
            .await
            .context(UNCHANGED)?;
    }
    while !command.dry_run && !due.is_empty() {
        let view = step.view().await.ok();
        let members = due
            .iter()
            .map(|it| Member::of(&step.survey.bundle.host, it, view.as_ref()));
        let Some(next) = decide::first(members, view.as_ref())
            .filter(|it| command.up_to.is_none_or(|last| it.kind <= last))
        else {
            break;
        };
        let restarted = step.restart(&next).await;
        report
            .restarted
            .extend(restarted?.then(|| next.unit.clone()));
        due.retain(|it| *it != next.unit);
    }
    if !command.dry_run {
        step.release().await?;
        report.receipt = receipt::earned(common).await?;
    }
    report.outdated = due;
    let lines = report
        .outdated
        .iter()
        .map(|it| format!("{it} is outdated\n"));
    let mut text = match report.restarted.is_empty() && report.outdated.is_empty() {
        true => "nothing is outdated\n".to_owned(),
        false => lines.collect(),
    };
    text.extend(
        report
            .receipt
            .iter()
            .map(|it| format!("the receipt of this round is {it}\n")),
    );
    Answer::lines(text, &report)
}

/// Returns a token that a signal cancels, or the end of standard input if `is_attached`.
fn interruption(is_attached: bool) -> anyhow::Result<CancellationToken> {
    let (token, mut signals) = (CancellationToken::new(), crate::import::stop_signals()?);
    let (by_signal, by_input) = (token.clone(), token.clone());
    tokio::spawn(async move {
        signals.next().await;
        by_signal.cancel();
    });
    if is_attached {
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            by_input.cancel();
        });
    }
    Ok(token)
}

/// Fails unless the member of etcd on a host has a quorum.
async fn ask_etcd(host: &Host) -> anyhow::Result<()> {
    let [ca, identity] = [Secret::EtcdCa, Secret::EtcdIdentity].map(Secret::on_host);
    let etcd = running::etcd(&[host.addr(ETCD_PORT)], ca.as_ref(), identity.as_ref())?;
    let answer = tokio::time::timeout(ANSWER_MAX, etcd.peers()).await;
    answer.context("etcd has not answered in time")??;
    Ok(())
}

fn say(text: &str) {
    note(&note_line(text));
}

fn state_of(unit: &str) -> anyhow::Result<State> {
    systemd::show(&[unit])?
        .pop()
        .context("systemctl has shown nothing")
}

impl<'a> Step<'a> {
    fn new(command: &'a Restart, common: &'a Common) -> anyhow::Result<Self> {
        let survey = Survey::installed()?;
        if survey.bundle.layout.cluster.uses_tls {
            running::use_tls(
                Secret::TlsCa.on_host().into(),
                Secret::TlsIdentity.on_host().into(),
            )?;
        }
        let password = match survey.bundle.secrets.get(Secret::Admin) {
            Some(own) => Some(own.to_owned()),
            None => secret::Secret::of("CODIS_ADMIN_AUTH").read(common.admin_auth.as_deref())?,
        };
        ensure!(
            password.is_some() || command.dry_run || command.force || survey.due().is_empty(),
            "this host lacks the password of the dashboards: put it into CODIS_ADMIN_AUTH, or name \
             its file in CODIS_ADMIN_AUTH_FILE"
        );
        Ok(Self {
            command,
            common,
            survey,
            password: password.unwrap_or_default(),
            interruption: interruption(command.attached)?,
        })
    }

    /// Returns those of the named services that are outdated or stopped.
    fn due(&self) -> anyhow::Result<Vec<String>> {
        let (survey, named) = (&self.survey, &self.command.units);
        let all = Vec::from_iter(survey.services().cloned());
        let means =
            |name: &String, unit: &String| [name.clone(), format!("{name}.service")].contains(unit);
        if let Some(name) = named
            .iter()
            .find(|name| !all.iter().any(|it| means(name, it)))
        {
            bail!("{name} is not one of this host's units: {}", all.join(" "));
        }
        let mut due = survey.due();
        due.retain(|it| named.is_empty() || named.iter().any(|name| means(name, it)));
        Ok(due)
    }

    async fn dashboard(&self) -> anyhow::Result<Dashboard> {
        running::connect(
            &self.survey.bundle.layout.cluster,
            &self.password,
            self.common,
        )
        .await
    }

    async fn view(&self) -> anyhow::Result<View> {
        View::read(&self.dashboard().await?).await
    }

    fn waiting(&self) -> Waiting {
        Waiting::new(Some(Duration::from_secs(self.command.wait)))
    }

    async fn release(&self) -> anyhow::Result<()> {
        let bundle = &self.survey.bundle;
        let login = Login::with_password(bundle.secrets.get(Secret::Server).unwrap_or_default());
        copies::release(&login).await
    }

    /// Returns false if the unit has needed no restart after all.
    async fn restart(&mut self, member: &Member) -> anyhow::Result<bool> {
        let (unit, interruption) = (&member.unit, self.interruption.clone());
        let prepared = interruption.run_until_cancelled(self.prepare(member)).await;
        let prepared = prepared.filter(|_| !interruption.is_cancelled());
        let (_lock, expected) = match prepared.unwrap_or_else(|| Err(anyhow!(INTERRUPTED))) {
            Ok(Some(prepared)) => prepared,
            Ok(None) => return Ok(false),
            Err(error) => {
                self.release().await?;
                return Err(error.context(format!("{unit} was not restarted")));
            }
        };
        say(&format!("restart {unit}"));
        let old = state_of(unit)?.started;
        systemctl(&["restart", "--no-block", unit])?;
        let returned = tokio::select! {
            returned = self.await_return(member, old, &expected) => returned,
            () = async { interruption.cancelled().await; sleep(GRACE).await } => {
                Err(anyhow!(INTERRUPTED))
            }
        };
        returned.with_context(|| {
            format!("{unit} was restarted, but is not back, so nothing else restarts")
        })?;
        self.release().await?;
        Ok(true)
    }

    /// Returns when the process may stop, or `None` if it is no longer outdated.
    async fn prepare(
        &mut self,
        member: &Member,
    ) -> anyhow::Result<Option<(Option<Lock>, Expected)>> {
        let (unit, mut waiting) = (&member.unit, self.waiting());
        let mut seen = state_of(unit)?;
        if !seen.is_running() || self.command.force {
            return Ok(Some((None, Expected::Running)));
        }
        let (bundle, deadline) = (&self.survey.bundle, waiting.deadline(Duration::ZERO));
        let password = bundle.secrets.require(Secret::Sentinel)?;
        let sentinels = (bundle.layout.wanted.all_sentinels(), password);
        let lock = Lock::take("restart", sentinels, deadline, &mut waiting).await?;
        // The last holder of the lock may have been killed right after it has stopped a process.
        sleep(POLLED_AFTER).await;
        let mut is_scanned = false;
        let (mut has_handed_over, mut before, mut viewed) = (false, None, Instant::now());
        loop {
            let now = state_of(unit)?;
            if std::mem::replace(&mut seen, now).started != seen.started {
                self.survey = Survey::installed()?;
                if !self.due()?.contains(unit) {
                    return Ok(None);
                }
            }
            // This can take seconds, so the view follows it.
            lock.check().await?;
            let view = self.view().await.map_err(|it| format!("{it:#}"));
            let view = view.as_ref().map_err(String::as_str);
            viewed = view.map_or(viewed, |_| Instant::now());
            let member = Member::of(&self.survey.bundle.host, unit, view.ok());
            let verdict = match view {
                _ if member.kind.is_server() && !seen.is_active() => {
                    Err("it is still starting".to_owned())
                }
                Err(error) if viewed.elapsed() < LEADS_AFTER => Err(error.to_owned()),
                _ => decide::permit(&member, view, self.installed_version())?,
            };
            let verdict = match verdict {
                Ok(()) if !is_scanned => {
                    let scanned = self.check_elements(&member).await?;
                    is_scanned = scanned.is_ok();
                    // The scan may have taken long.
                    if is_scanned && viewed.elapsed() > POLLED_AFTER {
                        continue;
                    }
                    scanned
                }
                verdict => verdict,
            };
            let successor = view.ok().and_then(|it| decide::successor(&member, it));
            let reason = match (verdict, successor) {
                (Err(reason), _) => reason,
                (Ok(()), Some((group, successor))) if !has_handed_over => {
                    (has_handed_over, before) = (true, view.ok().map(Redundancy::of));
                    self.hand_over(group, &successor).await;
                    continue;
                }
                (Ok(()), _) => match self.ask_peers(&member, view.ok()).await {
                    Err(error) => format!("{error:#}"),
                    Ok(()) => {
                        let before = before.or(view.ok().map(Redundancy::of));
                        return Ok(Some((Some(lock), Expected::Ready(before))));
                    }
                },
            };
            let reason = format!("{unit} must not stop yet: {reason}");
            waiting.pause(deadline, &[reason]).await?;
        }
    }

    /// Returns why the data of a server cannot be checked yet, and an error if it is unfit.
    async fn check_elements(&self, member: &Member) -> anyhow::Result<Result<(), String>> {
        let bundle = &self.survey.bundle;
        let installed = host::server_program(bundle).and_then(|it| it.1.exact);
        let Some((addr, installed)) = member.addr.as_ref().zip(installed) else {
            return Ok(Ok(()));
        };
        let login = Login::with_password(bundle.secrets.require(Secret::Server)?);
        elements::check(addr, &login, installed).await
    }

    fn installed_version(&self) -> codis_core::applies::Abilities {
        let program = host::server_program(&self.survey.bundle);
        program.map(|it| it.1.abilities()).unwrap_or_default()
    }

    async fn hand_over(&self, group: u32, successor: &str) {
        say(&format!("promote {successor} in group {group}"));
        let promoted = async {
            let dashboard = self.dashboard().await?;
            dashboard
                .put("group/promote", &[&group.to_string(), successor])
                .await
        };
        if let Err(error) = promoted.await {
            say(&format!("{error:#}; the server hands over when it stops"));
        }
        sleep(POLLED_AFTER).await;
    }

    /// The dashboard's polls are seconds old, so the processes that must remain are asked too.
    async fn ask_peers(&self, member: &Member, view: Option<&View>) -> anyhow::Result<()> {
        let bundle = &self.survey.bundle;
        if member.kind == Kind::Etcd {
            let members = Vec::from_iter(bundle.layout.cluster.hosts_with(Role::Etcd));
            let others = members
                .iter()
                .filter(|it| it.address != bundle.host.address);
            let answers = join_all(others.map(|it| ask_etcd(it))).await;
            let count = answers.iter().flatten().count();
            ensure!(
                2 * count > members.len(),
                "only {count} other members of etcd answer"
            );
        } else if let Some(view) = view.filter(|_| member.kind.is_server()) {
            let login = Login::with_password(bundle.secrets.require(Secret::Server)?);
            copies::secure(&decide::other_copies(member, view), &login).await?;
        }
        Ok(())
    }
}
