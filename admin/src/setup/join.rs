//! `join`: checks a host, writes the files of its bundle, and starts its units.

mod decide;
mod distribution;
mod host;
mod peers;
mod record;
mod start;
mod systemd;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde::Serialize;

use self::decide::{Action, Admission};
use self::host::Accounts;
use self::peers::Peers;
use self::record::Record;
use self::systemd::Units;
use super::bundle::Bundle;
use super::files::{self, Installation};
use super::{Access, UNCHANGED, refuse, write_file};
use crate::apply::cluster::Role;
use crate::apply::note_line;
use crate::command::Join;
use crate::output::Answer;

const LOCK: &str = "/run/codis-join.lock";

/// What has passed all checks.
struct Plan {
    bundle: Bundle,
    installation: Installation,
    /// By path.
    actions: BTreeMap<String, Action>,
    record: Record,
    accounts: Accounts,
    units: Units,
    /// The distribution's unused Redis and etcd.
    to_disable: Vec<String>,
    peers: Peers,
    admission: Admission,
}

/// Also the value of `--output json`.
#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    changes: Vec<String>,
    /// The running units that have not read their files.
    restart: Vec<String>,
    /// The edited files that have a new version beside them.
    merge: Vec<String>,
    notes: Vec<String>,
}

pub async fn run(command: &Join) -> anyhow::Result<Answer> {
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
    let plan = Plan::check(bundle, command.new).await.context(UNCHANGED)?;
    let mut report = Report {
        dry_run: command.dry_run,
        changes: plan.changes(),
        ..Report::default()
    };
    if !command.dry_run {
        let done = async {
            plan.write()?;
            start::run(&plan).await
        };
        done.await
            .context("the host has not joined yet; correct this, and repeat the command")?;
    }
    plan.conclude(&mut report);
    let notes = report.notes.iter().map(|it| note_line(it)).collect();
    let answer = Answer::lines_and_notes(report.text(&plan.bundle), notes, &report)?;
    Ok(answer.unwell_if(!report.merge.is_empty()))
}

impl Plan {
    async fn check(bundle: Bundle, is_new: bool) -> anyhow::Result<Self> {
        let installation = files::render(&bundle.layout, &bundle.host, &bundle.secrets)?;
        let record = Record::load()?;
        let mut present = BTreeMap::new();
        for file in &installation.files {
            present.extend(host::read(&file.path)?.map(|text| (file.path.clone(), text)));
        }
        refuse(decide::mismatch(&bundle, &installation, &record, &present).as_slice())?;
        let units = Units::read(&installation)?;
        refuse(&units.missing(&installation))?;
        let accounts = Accounts::read(bundle.host.has(Role::Etcd))?;
        let action = |it: &files::File| decide::action(it, present.get(&it.path), &record);
        let actions = installation
            .files
            .iter()
            .map(|it| (it.path.clone(), action(it)));
        let actions: BTreeMap<_, _> = actions.collect();
        let (to_disable, mut problems) = distribution::examine(&bundle, &record).await?;
        problems.extend(host::foreign_data(&bundle, &record, &actions));
        problems.extend(host::used_ports(
            &bundle.host,
            &installation,
            &units,
            &record,
            &to_disable,
        ));
        problems.extend(host::unfit_for_servers(&bundle, &actions));
        refuse(&problems)?;
        let peers = Peers::new(&bundle)?;
        let admission = decide::admit(&bundle, &peers.ask(&bundle, &record, is_new).await?)?;
        Ok(Self {
            bundle,
            installation,
            actions,
            record,
            accounts,
            units,
            to_disable,
            peers,
            admission,
        })
    }

    fn changes(&self) -> Vec<String> {
        let disabled = self.to_disable.iter();
        let disabled =
            disabled.map(|it| format!("stop {it}, which its package has started, unused"));
        let written = self
            .actions
            .iter()
            .filter_map(|(path, action)| match action {
                Action::Write => Some(format!("write {path}")),
                Action::Offer => Some(format!("write {path}.new")),
                Action::Same | Action::Keep | Action::Foreign => None,
            });
        let started = self.units_to_start().map(|it| format!("start {it}"));
        let changes = disabled.chain(written).chain(self.admission.changes());
        changes.chain(started).collect()
    }

    fn units_to_start(&self) -> impl Iterator<Item = &str> {
        // systemd refuses to start the socket of a running service. Its restart does that.
        let is_proxy_running = self.units.is_running(files::PROXY_UNIT);
        let names = self.installation.units.iter().map(|it| it.name.as_str());
        names.filter(move |name| {
            (!self.units.is_running(name) || self.to_disable.iter().any(|it| it == name))
                && !(is_proxy_running && name.ends_with(".socket"))
        })
    }

    /// The record precedes the files, so a repeated run knows them as its own.
    fn write(&self) -> anyhow::Result<()> {
        // Once etcd has our files, the running one would count as ours.
        for unit in &self.to_disable {
            systemd::systemctl(&["disable", "--now", unit])?;
        }
        let files = self.installation.files.iter();
        let with = |action| {
            files
                .clone()
                .filter(move |it| self.actions[&it.path] == action)
        };
        for file in with(Action::Offer) {
            self.write_one(&format!("{}.new", file.path), file)?;
        }
        self.record
            .before_writing(&self.bundle, &self.installation)
            .store()?;
        with(Action::Write).try_for_each(|file| self.write_one(&file.path, file))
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

    /// Adds what the operator must still do.
    fn conclude(&self, report: &mut Report) {
        for file in &self.installation.files {
            let action = self.actions[&file.path];
            let is_offered = Path::new(&format!("{}.new", file.path)).exists();
            if action == Action::Offer || (action == Action::Keep && is_offered) {
                report.merge.push(file.path.clone());
            } else if action == Action::Keep {
                report.notes.push(format!("{} has your edits", file.path));
            }
            let is_outdated = |unit: &&String| {
                (action == Action::Write || self.units.is_older_than(unit, &file.path))
                    && self.units.is_running(unit)
                    && !self.to_disable.contains(unit)
                    && !report.restart.contains(unit)
            };
            let outdated = file.unit.as_ref().filter(is_outdated).cloned();
            report.restart.extend(outdated);
        }
        for port in self.record.former_servers(&self.installation) {
            report.notes.push(format!(
                "the description no longer has the server at port {port}. After `apply --prune`, \
                 run: systemctl disable --now codis-server@{port} && rm \
                 /etc/codis/server/{port}.conf"
            ));
        }
        if report.dry_run {
            report.notes.push(format!("{UNCHANGED}: this is a dry run"));
        }
    }
}

/// Returns true unless a package has created the folder.
fn is_own_folder(folder: &Path) -> bool {
    let packaged = ["/etc/codis", "/etc/codis/server", "/etc/default"];
    !folder.exists() || !packaged.iter().any(|it| folder == Path::new(it))
}

impl Report {
    fn text(&self, bundle: &Bundle) -> String {
        let mut lines = self.changes.clone();
        let (host, name) = (bundle.host.label(), &bundle.layout.cluster.name);
        if !self.dry_run {
            lines.push(format!(
                "{host} runs its part of {name}. Once all hosts do, `apply` finishes and verifies \
                 the cluster."
            ));
        }
        lines.extend(self.merge.iter().map(|path| {
            format!(
                "NOT DONE: you have edited {path}. Copy the changes from {path}.new into it, \
                 delete that file, and repeat this command."
            )
        }));
        if !self.restart.is_empty() {
            lines.push(format!(
                "These units have not read their new files. Restart them, one host at a time:\n  \
                 sudo systemctl restart {}",
                self.restart.join(" ")
            ));
        }
        lines.iter().map(|it| format!("{it}\n")).collect()
    }
}
