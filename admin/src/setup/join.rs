//! `join`: checks a host, writes the files of its bundle, and starts its units.

mod decide;
mod distribution;
mod edits;
mod executables;
mod former;
pub(crate) mod host;
mod passwords;
mod peers;
mod programs;
mod record;
mod report;
mod restarts;
mod start;
mod survey;
pub(crate) mod systemd;
mod versions;

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};

use self::decide::Admission;
use self::distribution::Distribution;
use self::edits::Action;
use self::former::{Former, Leave};
use self::host::Accounts;
use self::peers::Peers;
pub(crate) use self::record::{FILE as JOINED, Record};
pub(crate) use self::report::Report;
pub(crate) use self::start::retry;
pub(crate) use self::survey::Survey;
use super::bundle::Bundle;
use super::running::Running;
use super::secrets::Secret;
use super::{Access, UNCHANGED, refuse, remove_file, write_file};
use super::{files, rotation};
use crate::apply::cluster::Role;
use crate::command::{Common, Join};
use crate::dashboard::Dashboard;
use crate::output::Answer;

pub(crate) const BUSY: &str = "another `join` or `restart` is running on this host";
pub(crate) const REPEAT: &str = "correct this, and repeat the command";
const LOCK: &str = "/run/codis-join.lock";
/// The ending of the newer version of an edited file.
const OFFERED: &str = ".new";
/// The ending of an edited file that `join` has replaced.
const ADOPTED: &str = ".edited";

/// What has passed all checks.
struct Plan {
    survey: Survey,
    accounts: Accounts,
    distribution: Distribution,
    peers: Peers,
    admission: Admission,
    former: Former,
    dashboard: Option<Dashboard>,
    warnings: Vec<String>,
}

pub(crate) async fn run(command: &Join, common: &Common) -> anyhow::Result<Answer> {
    let bundle = Bundle::load(&command.bundle).context(UNCHANGED)?;
    host::check_address(&bundle).context(UNCHANGED)?;
    let _lock = lock("join")?;
    if bundle.is_last() {
        let leave = Leave::check(&bundle, common).await.context(UNCHANGED)?;
        if !command.dry_run {
            let left = leave.run(&bundle).await;
            left.with_context(|| format!("the host has not left yet; {REPEAT}"))?;
        }
        return Report::new(leave.changes(), command.dry_run).answer(&bundle);
    }
    if command.inspect {
        let survey = Survey::of(bundle, command.revert).context(UNCHANGED)?;
        let Survey {
            bundle,
            record,
            actions,
            ..
        } = &survey;
        refuse(&host::foreign_data(bundle, record, actions)).context(UNCHANGED)?;
        return Report::of_files(&survey, true)?.answer(bundle);
    }
    let plan = Plan::check(bundle, command, common)
        .await
        .context(UNCHANGED)?;
    let report = Report::of(&plan, command.dry_run)?;
    if !command.dry_run {
        let joined = plan.execute(report.is_done()).await;
        joined.with_context(|| format!("the host does not run its part yet; {REPEAT}"))?;
    }
    report.answer(&plan.survey.bundle)
}

/// Keeps other runs from this host's files and units, until the result is dropped.
pub(crate) fn lock(command: &str) -> anyhow::Result<File> {
    let is_root = rustix::process::geteuid().is_root();
    ensure!(
        is_root,
        "{UNCHANGED}: run `{command}` as root, for example with sudo"
    );
    let lock = File::create(LOCK).context(LOCK)?;
    ensure!(lock.try_lock().is_ok(), "{UNCHANGED}: {BUSY}");
    Ok(lock)
}

impl Plan {
    async fn check(bundle: Bundle, command: &Join, common: &Common) -> anyhow::Result<Self> {
        let survey = Survey::of(bundle, command.revert)?;
        let Survey {
            bundle,
            installation,
            actions,
            record,
            units,
            ..
        } = &survey;
        refuse(&units.missing(installation))?;
        refuse(&passwords::unmerged(&survey))?;
        let accounts = Accounts::read(bundle.host.has(Role::Etcd))?;
        let distribution = distribution::examine(bundle, record).await?;
        let freed = &distribution.to_disable;
        refuse(
            &[
                distribution.problems.clone(),
                host::foreign_data(bundle, record, actions),
                host::used_ports(&bundle.host, installation, units, record, freed),
                host::unfit_for_servers(bundle, actions),
            ]
            .concat(),
        )?;
        let peers = Peers::new(bundle)?;
        if !command.new {
            let password = bundle.secrets.get(Secret::Admin).unwrap_or_default();
            super::releases::check(&bundle.layout, &bundle.secrets, password, common).await?;
        }
        refuse(&programs::check(
            bundle,
            installation,
            actions,
            (&accounts, record.is_complete),
        )?)?;
        let facts = peers.ask(bundle, record, command.new).await?;
        let admission = decide::admit(bundle, &facts)?;
        let (refusals, warnings) = versions::check(bundle, &facts.monitored).await;
        refuse(&Vec::from_iter(refusals))?;
        let mut plan = Self {
            survey,
            accounts,
            distribution,
            peers,
            admission,
            former: Former::default(),
            dashboard: None,
            warnings: Vec::from_iter(warnings),
        };
        plan.ask_dashboards(command.new, common).await?;
        Ok(plan)
    }

    /// Their silence prevents no join, because it may be needed to bring them back.
    async fn ask_dashboards(&mut self, is_new: bool, common: &Common) -> anyhow::Result<()> {
        let (bundle, mut in_use) = (&self.survey.bundle, self.survey.bundle.issue.in_use.clone());
        if let Some(password) = bundle.secrets.get(Secret::Admin).filter(|_| !is_new) {
            if !self.survey.record.files.contains_key(former::PROXY_FILE) {
                peers::check_users(bundle, common).await?;
            }
            let asked = Running::ask(&bundle.layout.cluster, password, common).await;
            if let Ok((running, dashboard)) = asked {
                decide::check_stored(bundle, running.description.as_deref())?;
                (in_use, self.dashboard) = (running.in_use, Some(dashboard));
            }
        }
        self.former = Former::of(
            &self.survey.record,
            &self.survey.installation,
            &bundle.host,
            in_use.as_ref(),
        )
        .narrow()?;
        if self.former.has_proxy() && self.dashboard.is_none() {
            self.warnings.push(format!(
                "warning: the proxy's record remains: run `codis-admin proxy remove {} --force`",
                bundle.host.addr(crate::apply::cluster::PROXY_ADMIN_PORT)
            ));
        }
        Ok(())
    }

    fn units_to_start(&self) -> impl Iterator<Item = &str> {
        // systemd refuses to start the socket of a running service. Its restart does that.
        let is_proxy_running = self.survey.units.is_running(files::PROXY_UNIT);
        let names = self
            .survey
            .installation
            .units
            .iter()
            .map(|it| it.name.as_str());
        names.filter(move |name| {
            (!self.survey.units.is_running(name)
                || self.distribution.to_disable.iter().any(|it| it == name))
                && !(is_proxy_running && name.ends_with(".socket"))
        })
    }

    /// `is_done` means that no edited file must be merged. Such a file may name a former one.
    async fn execute(&self, is_done: bool) -> anyhow::Result<()> {
        // Once etcd has our files, the running one would count as ours.
        for unit in &self.distribution.to_disable {
            systemd::systemctl(&["disable", "--now", unit])?;
        }
        let mut record = self.write()?;
        for unit in &self.distribution.to_mask {
            systemd::systemctl(&["mask", unit])?;
        }
        host::create_target(&self.survey.bundle, &self.accounts)?;
        self.former
            .stop(&self.survey.bundle, self.dashboard.as_ref())
            .await?;
        let edited = self.former.edited(&self.survey.record)?;
        for path in self.former.files.iter().filter(|_| is_done) {
            if !edited.contains(path) {
                former::delete(path)?;
                record.files.remove(path);
                record.settings.remove(path);
            }
        }
        start::run(self).await?;
        let bundle = &self.survey.bundle;
        // `--revert` can take a host back to before its first rotation.
        let had_rotated = (self.survey.record.extras).contains_key(Secret::Sentinel.file_name());
        if is_done && (bundle.issue.has_rotated() || had_rotated) {
            passwords::set(&self.survey).await?;
            let revision = bundle
                .issue
                .revision
                .as_ref()
                .filter(|_| bundle.issue.needs_receipt);
            record.receipt = revision.map(|it| rotation::receipt(it, bundle.host.address));
        }
        record.is_complete = true;
        record.store()
    }

    /// The record precedes the files, so a repeated run knows them as its own.
    fn write(&self) -> anyhow::Result<Record> {
        let mut record = self.survey.record.clone();
        for file in &self.survey.installation.files {
            let path = &file.path;
            match (self.survey.actions[path], self.survey.present.get(path)) {
                (Action::Offer, _) => self.write_one(&format!("{path}{OFFERED}"), file)?,
                (Action::Adopt, Some(bytes)) => {
                    write_file(
                        Path::new(&format!("{path}{ADOPTED}")),
                        bytes,
                        Access::PRIVATE,
                    )?;
                    record.note_version(path, bytes);
                }
                _ => {}
            }
        }
        let units = self.survey.installation.units.iter().map(|it| &it.name);
        let units = units.filter(|it| !self.distribution.to_disable.contains(it));
        record.readings = units
            .filter_map(|it| Some((it.clone(), self.survey.readings(it)?.0)))
            .collect();
        record
            .masked
            .extend(self.distribution.to_mask.iter().cloned());
        let record = record.before_writing(
            &self.survey.bundle,
            &self.survey.installation,
            &self.survey.actions,
        );
        record.store()?;
        for file in &self.survey.installation.files {
            let action = self.survey.actions[&file.path];
            if action.writes() {
                self.write_one(&file.path, file)?;
            }
            if action.writes() || action == Action::Same {
                remove_file(format!("{}{OFFERED}", file.path))?;
            }
        }
        Ok(record)
    }

    fn write_one(&self, path: &str, file: &files::File) -> anyhow::Result<()> {
        let (path, accounts) = (Path::new(path), &self.accounts);
        if let Some(folder) = path.parent().filter(|it| is_own_folder(it)) {
            // Whatever the umask is, the services must reach their files.
            let mode = fs::Permissions::from_mode(0o755);
            let created =
                fs::create_dir_all(folder).and_then(|()| fs::set_permissions(folder, mode));
            created.with_context(|| format!("cannot create {}", folder.display()))?;
        }
        let user = accounts.etcd.filter(|_| file.is_for_etcd).unwrap_or(0);
        let access = match file.path == files::ETCD_DROP_IN {
            true => Access {
                mode: 0o644,
                owner: None,
            },
            false => Access {
                mode: if user == 0 { 0o640 } else { 0o440 },
                owner: Some((user, accounts.codis_group)),
            },
        };
        write_file(path, file.text.as_bytes(), access)
    }
}

/// Returns true unless a package has created the folder.
fn is_own_folder(folder: &Path) -> bool {
    let packaged = [
        "/etc/codis",
        "/etc/codis/server",
        "/etc/default",
        "/etc/needrestart/conf.d",
    ];
    !folder.exists() || !packaged.iter().any(|it| folder == Path::new(it))
}
