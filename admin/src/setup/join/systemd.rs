//! Calls `systemctl`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::time::{ClockId, clock_gettime};

use crate::setup::files::Installation;

const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,SubState,UnitFileState,MainPID,\
                          DropInPaths,ExecMainStartTimestampMonotonic,Environment,\
                          EnvironmentFiles,ExecStart";

/// What systemd shows of a unit.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    /// Differs from the name if that is an alias.
    pub id: String,
    pub load: String,
    active: String,
    sub: String,
    pub is_enabled: bool,
    pub pid: u32,
    /// An operator has changed it.
    pub has_own_drop_ins: bool,
    /// Its variables, and the flags of its command.
    pub words: Vec<String>,
    /// The files of its variables.
    pub variable_files: Vec<String>,
    /// The start of its process, on the monotonic clock.
    pub started: Duration,
}

/// The units of an installation before `join` has changed anything, by name.
pub(crate) struct Units(BTreeMap<String, State>);

pub(crate) fn systemctl(arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("systemctl").args(arguments).output();
    let output = output.context("cannot run systemctl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    let line = arguments.join(" ");
    ensure!(
        output.status.success(),
        "`systemctl {line}` has failed: {}",
        error.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the states in the order of the names.
pub(crate) fn show(names: &[&str]) -> anyhow::Result<Vec<State>> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let text = systemctl(&[&["show", PROPERTIES], names].concat())?;
    let states: Vec<State> = text.trim().split("\n\n").map(State::parse).collect();
    ensure!(
        states.len() == names.len(),
        "`systemctl show` has omitted a unit"
    );
    Ok(states)
}

impl State {
    fn parse(text: &str) -> Self {
        let fields = BTreeMap::from_iter(text.lines().filter_map(|it| it.split_once('=')));
        let field = |name: &str| fields.get(name).copied().unwrap_or_default();
        let is_own =
            |path: &str| path.starts_with(&format!("/etc/systemd/system/{}.d/", field("Id")));
        let flags = field("ExecStart")
            .split(' ')
            .filter(|it| it.starts_with("--"));
        let files = text
            .lines()
            .filter_map(|it| it.strip_prefix("EnvironmentFiles="));
        Self {
            words: field("Environment")
                .split(' ')
                .chain(flags)
                .map(str::to_owned)
                .collect(),
            variable_files: files
                .filter_map(|it| Some(it.rsplit_once(" (")?.0.to_owned()))
                .collect(),
            id: field("Id").to_owned(),
            load: field("LoadState").to_owned(),
            active: field("ActiveState").to_owned(),
            sub: field("SubState").to_owned(),
            is_enabled: field("UnitFileState") == "enabled",
            pid: field("MainPID").parse().unwrap_or_default(),
            has_own_drop_ins: field("DropInPaths").split(' ').any(is_own),
            started: Duration::from_micros(
                field("ExecMainStartTimestampMonotonic")
                    .parse()
                    .unwrap_or_default(),
            ),
        }
    }

    /// Also true while it starts, or waits for its restart.
    pub(crate) fn is_running(&self) -> bool {
        !["inactive", "failed"].contains(&&*self.active)
    }

    /// Returns true once it has started. A server has loaded its data then.
    pub(crate) fn is_active(&self) -> bool {
        self.active == "active"
    }

    /// Returns true if its process exists, its socket listens, or its timer waits.
    pub(crate) fn is_alive(&self) -> bool {
        self.is_running()
            && (self.pid != 0 || ["listening", "running", "waiting"].contains(&&*self.sub))
    }
}

impl Units {
    pub(crate) fn read(installation: &Installation) -> anyhow::Result<Self> {
        ensure!(
            Path::new("/run/systemd/system").exists(),
            "this host does not run systemd: for containers, see docs/containers.md"
        );
        let names = Vec::from_iter(installation.units.iter().map(|it| it.name.as_str()));
        let states = show(&names)?;
        Ok(Self(
            names.into_iter().map(str::to_owned).zip(states).collect(),
        ))
    }

    pub(crate) fn is_running(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(State::is_running)
    }

    pub(crate) fn pid(&self, name: &str) -> u32 {
        self.0.get(name).map_or(0, |it| it.pid)
    }

    /// Identifies the process of a unit, if it has one.
    pub(crate) fn start_of(&self, name: &str) -> Option<String> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let unit = self.0.get(name).filter(|it| it.pid != 0)?;
        Some(format!("{} {}", boot.trim(), unit.started.as_micros()))
    }

    /// Returns true if the process of a unit has started before the last change of a file.
    pub(crate) fn is_older_than(&self, name: &str, path: &str) -> bool {
        let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
        let age = fs::metadata(path)
            .ok()
            .and_then(|it| it.modified().ok()?.elapsed().ok());
        let unit = self.0.get(name).filter(|it| it.pid != 0);
        unit.zip(age)
            .is_some_and(|(unit, age)| age < now.saturating_sub(unit.started))
    }

    /// Describes the units that cannot start.
    pub(crate) fn missing(&self, installation: &Installation) -> Vec<String> {
        let (mut problems, mut packages) = (Vec::new(), BTreeSet::new());
        for unit in &installation.units {
            let name = &unit.name;
            match self.0.get(name).map(|it| it.load.as_str()) {
                Some("loaded") => {}
                Some("masked") => {
                    problems.push(format!("{name} is masked: run `systemctl unmask {name}`"))
                }
                _ => drop(packages.insert(unit.package)),
            }
        }
        let packages = Vec::from_iter(packages).join(" ");
        let absent = format!("this host lacks packages: install {packages}");
        problems.extend((!packages.is_empty()).then_some(absent));
        problems
    }
}
