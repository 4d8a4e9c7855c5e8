//! `join`: checks a host, writes the files of its bundle, and starts its units.

mod decide;
mod distribution;
mod edits;
mod former;
mod host;
mod peers;
mod programs;
mod record;
mod report;
mod restarts;
mod start;
mod systemd;
mod versions;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};

use self::decide::Admission;
use self::distribution::Distribution;
use self::edits::{Action, Present};
use self::former::{Former, Leave};
use self::host::Accounts;
use self::peers::Peers;
pub use self::record::Record;
use self::report::Report;
use self::restarts::Reading;
use self::systemd::Units;
use super::bundle::Bundle;
use super::files::{self, Installation};
use super::layout::Layout;
use super::running::Running;
use super::secrets::Secret;
use super::{Access, UNCHANGED, refuse, remove_file, write_file};
use crate::apply::cluster::Role;
use crate::command::{Common, Join};
use crate::dashboard::Dashboard;
use crate::output::Answer;

const LOCK: &str = "/run/codis-join.lock";
/// The ending of the newer version of an edited file.
const OFFERED: &str = ".new";
/// The ending of an edited file that `join` has replaced.
const ADOPTED: &str = ".edited";

/// What has passed all checks.
struct Plan {
    bundle: Bundle,
    installation: Installation,
    /// The contents of those files that exist, by path.
    present: BTreeMap<String, Vec<u8>>,
    /// By path.
    actions: BTreeMap<String, Action>,
    record: Record,
    accounts: Accounts,
    units: Units,
    distribution: Distribution,
    peers: Peers,
    admission: Admission,
    former: Former,
    dashboard: Option<Dashboard>,
    warnings: Vec<String>,
}

pub async fn run(command: &Join, common: &Common) -> anyhow::Result<Answer> {
    const REPEAT: &str = "correct this, and repeat the command";
    let bundle = Bundle::load(&command.bundle).context(UNCHANGED)?;
    host::check_address(&bundle).context(UNCHANGED)?;
    let is_root = rustix::process::geteuid().is_root();
    ensure!(
        is_root,
        "{UNCHANGED}: run `join` as root, for example with sudo"
    );
    let lock = File::create(LOCK).context(LOCK)?;
    ensure!(
        lock.try_lock().is_ok(),
        "{UNCHANGED}: another `join` is running"
    );
    if bundle.is_last() {
        let leave = Leave::check(&bundle, common).await.context(UNCHANGED)?;
        if !command.dry_run {
            let left = leave.run(&bundle).await;
            left.with_context(|| format!("the host has not left yet; {REPEAT}"))?;
        }
        return Report::new(leave.changes(), command.dry_run).answer(&bundle);
    }
    let plan = Plan::check(bundle, command, common)
        .await
        .context(UNCHANGED)?;
    let report = Report::of(&plan, command.dry_run)?;
    if !command.dry_run {
        let joined = plan.execute(report.is_done()).await;
        joined.with_context(|| format!("the host has not joined yet; {REPEAT}"))?;
    }
    report.answer(&plan.bundle)
}

/// Loads the record. One of version 0.5 learns its settings from the host's last description.
fn load_record(bundle: &Bundle) -> anyhow::Result<Record> {
    let mut record = Record::load()?;
    let text = host::read(files::DESCRIPTION)?.unwrap_or_default();
    let mut secrets = bundle.secrets.clone();
    secrets.0.retain(|it, _| !Secret::EXTRAS.contains(it));
    if let Ok(layout) = Layout::parse(&String::from_utf8_lossy(&text))
        && let Some(host) = layout.cluster.host(bundle.host.address)
        && let Ok(earlier) = files::render(&layout, host, &secrets)
        && record.settings.is_empty()
    {
        record.learn(&earlier);
    }
    Ok(record)
}

impl Plan {
    async fn check(bundle: Bundle, command: &Join, common: &Common) -> anyhow::Result<Self> {
        let installation = files::render(&bundle.layout, &bundle.host, &bundle.secrets)?;
        let (record, mut present) = (load_record(&bundle)?, BTreeMap::new());
        for file in &installation.files {
            present.extend(host::read(&file.path)?.map(|text| (file.path.clone(), text)));
        }
        refuse(decide::mismatch(&bundle, &installation, &record, &present).as_slice())?;
        if !command.revert {
            decide::check_joined(&bundle, &record)?;
        }
        let units = Units::read(&installation)?;
        refuse(&units.missing(&installation))?;
        let accounts = Accounts::read(bundle.host.has(Role::Etcd))?;
        let actions = BTreeMap::from_iter(installation.files.iter().map(|file| {
            let is_offered = Path::new(&format!("{}{OFFERED}", file.path)).exists();
            let present = present
                .get(&file.path)
                .map(|bytes| Present { bytes, is_offered });
            (
                file.path.clone(),
                edits::action(file, present, &record, &bundle.secrets),
            )
        }));
        let distribution = distribution::examine(&bundle, &record).await?;
        let freed = &distribution.to_disable;
        refuse(
            &[
                distribution.problems.clone(),
                host::foreign_data(&bundle, &record, &actions),
                host::used_ports(&bundle.host, &installation, &units, &record, freed),
                host::unfit_for_servers(&bundle, &actions),
            ]
            .concat(),
        )?;
        let peers = Peers::new(&bundle)?;
        refuse(&programs::check(
            &bundle,
            &installation,
            &actions,
            (&accounts, record.is_complete),
        )?)?;
        let facts = peers.ask(&bundle, &record, command.new).await?;
        let admission = decide::admit(&bundle, &facts)?;
        let (refusals, warnings) = versions::check(&bundle, &facts.monitored).await;
        refuse(&Vec::from_iter(refusals))?;
        let mut plan = Self {
            bundle,
            installation,
            present,
            actions,
            record,
            accounts,
            units,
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
        let (bundle, mut in_use) = (&self.bundle, self.bundle.issue.in_use.clone());
        if let Some(password) = bundle.secrets.get(Secret::Admin).filter(|_| !is_new) {
            if !self.record.files.contains_key(former::PROXY_FILE) {
                peers::check_users(bundle, common).await?;
            }
            if let Ok((running, dashboard)) =
                Running::ask(&bundle.layout.cluster, password, common).await
            {
                decide::check_stored(bundle, &running.description)?;
                (in_use, self.dashboard) = (running.in_use, Some(dashboard));
            }
        }
        self.former = Former::of(
            &self.record,
            &self.installation,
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
        let is_proxy_running = self.units.is_running(files::PROXY_UNIT);
        let names = self.installation.units.iter().map(|it| it.name.as_str());
        names.filter(move |name| {
            (!self.units.is_running(name)
                || self.distribution.to_disable.iter().any(|it| it == name))
                && !(is_proxy_running && name.ends_with(".socket"))
        })
    }

    /// Returns what the running process of a unit has read, and what it would read after this join.
    fn readings(&self, unit: &str) -> Option<(Reading, Reading)> {
        let is_stopped = self.distribution.to_disable.iter().any(|it| it == unit);
        let start = self.units.start_of(unit).filter(|_| !is_stopped)?;
        let present =
            |file: &files::File| self.present.get(&file.path).map_or(&[][..], Vec::as_slice);
        let after = Reading::of(&self.installation, unit, |file| {
            match self.actions[&file.path].writes() {
                true => file.text.as_bytes(),
                false => present(file),
            }
        });
        let recorded = self
            .record
            .readings
            .get(unit)
            .filter(|it| it.start == start);
        let mut read = recorded.cloned().unwrap_or_else(|| {
            let mut read = Reading::of(&self.installation, unit, present);
            let mut files = restarts::files_of(&self.installation, unit);
            // No join has changed these files since that start, but an operator may have.
            if files.any(|it| self.units.is_older_than(unit, &it.path)) {
                read.fixed.clear();
            }
            Reading { start, ..read }
        });
        read.live.extend(after.live.iter().cloned());
        Some((read, after))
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
        host::create_target(&self.bundle, &self.accounts)?;
        self.former
            .stop(&self.bundle, self.dashboard.as_ref())
            .await?;
        let edited = self.former.edited(&self.record)?;
        for path in self.former.files.iter().filter(|_| is_done) {
            if !edited.contains(path) {
                former::delete(path)?;
                record.files.remove(path);
                record.settings.remove(path);
            }
        }
        start::run(self).await?;
        record.is_complete = true;
        record.store()
    }

    /// The record precedes the files, so a repeated run knows them as its own.
    fn write(&self) -> anyhow::Result<Record> {
        let mut record = self.record.clone();
        for file in &self.installation.files {
            let path = &file.path;
            match (self.actions[path], self.present.get(path)) {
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
        let units = self.installation.units.iter().map(|it| &it.name);
        record.readings = units
            .filter_map(|it| Some((it.clone(), self.readings(it)?.0)))
            .collect();
        record
            .masked
            .extend(self.distribution.to_mask.iter().cloned());
        let record = record.before_writing(&self.bundle, &self.installation, &self.actions);
        record.store()?;
        for file in &self.installation.files {
            let action = self.actions[&file.path];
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
