//! What a host has of the files and the processes of a bundle.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use codis_runtime::config::read_text;

use super::edits::{self, Action, Present};
use super::record::Record;
use super::restarts::{self, Reading};
use super::systemd::Units;
use super::{OFFERED, decide, executables, host};
use crate::setup::bundle::{Bundle, Issue};
use crate::setup::files::{self, Installation};
use crate::setup::layout::Layout;
use crate::setup::refuse;
use crate::setup::secrets::{Secret, Secrets, digest};

pub(crate) struct Survey {
    pub bundle: Bundle,
    pub installation: Installation,
    /// The contents of those files that exist, by path.
    pub(super) present: BTreeMap<String, Vec<u8>>,
    /// By path.
    pub(super) actions: BTreeMap<String, Action>,
    pub record: Record,
    pub units: Units,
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

impl Survey {
    /// Refuses a bundle that does not fit what the host has joined.
    pub(super) fn of(bundle: Bundle, may_revert: bool) -> anyhow::Result<Self> {
        let mut survey = Self::read(load_record(&bundle)?, bundle)?;
        let Self {
            bundle,
            installation,
            record,
            present,
            actions,
            ..
        } = &mut survey;
        refuse(decide::mismatch(bundle, installation, record, present).as_slice())?;
        if !may_revert {
            decide::check_joined(bundle, record)?;
        }
        for file in &installation.files {
            let is_offered = Path::new(&format!("{}{OFFERED}", file.path)).exists();
            let present = present
                .get(&file.path)
                .map(|bytes| Present { bytes, is_offered });
            actions.insert(file.path.clone(), edits::action(file, present, record));
        }
        Ok(survey)
    }

    /// Reads what the last `join` has left. No file is to change.
    pub(crate) fn installed() -> anyhow::Result<Self> {
        const NEVER: &str = "this host has not joined a cluster of `init`";
        let record = Record::load()?;
        let address = record.address.context(NEVER)?;
        let layout = Layout::parse(&read_text(files::DESCRIPTION).context(NEVER)?)?;
        let host = layout.cluster.host(address).context(NEVER)?.clone();
        let mut secrets = Secrets::default();
        for secret in Secret::all().filter(|it| record.files.contains_key(&it.on_host())) {
            let path = secret.on_host();
            secrets.insert(secret, &read_text(&path).context(path)?)?;
        }
        let issue = Issue::default();
        Self::read(
            record,
            Bundle {
                layout,
                host,
                secrets,
                issue,
            },
        )
    }

    fn read(record: Record, bundle: Bundle) -> anyhow::Result<Self> {
        let installation = files::render(&bundle.layout, &bundle.host, &bundle.secrets)?;
        let mut present = BTreeMap::new();
        for file in &installation.files {
            present.extend(host::read(&file.path)?.map(|text| (file.path.clone(), text)));
        }
        Ok(Self {
            actions: installation
                .files
                .iter()
                .map(|it| (it.path.clone(), Action::Keep))
                .collect(),
            units: Units::read(&installation)?,
            bundle,
            installation,
            present,
            record,
        })
    }

    /// Returns what the running process of a unit has read, and what it would read afterwards.
    pub(super) fn readings(&self, unit: &str) -> Option<(Reading, Reading)> {
        let start = self.units.start_of(unit)?;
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
            // Only an operator or a `join` of version 0.5 may have changed a file since then.
            let is_known = |file: &files::File| {
                let written = self.record.files.get(&file.path).and_then(|it| it.last());
                self.record.revision.is_some() && written == Some(&digest(present(file)))
            };
            if files.any(|it| !is_known(it) && self.units.is_older_than(unit, &it.path)) {
                read.fixed.clear();
            }
            Reading { start, ..read }
        });
        read.live.extend(after.live.iter().cloned());
        Some((read, after))
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &String> {
        let names = self.installation.units.iter().map(|it| &it.name);
        names.filter(|it| it.ends_with(".service"))
    }

    /// Returns the services that are outdated or stopped.
    pub(crate) fn due(&self) -> Vec<String> {
        let outdated = self.outdated();
        let is_due = |it: &&String| outdated.contains(it) || !self.units.is_running(it);
        self.services().filter(is_due).cloned().collect()
    }

    /// Returns the running units that have other settings or programs than the host.
    pub(crate) fn outdated(&self) -> Vec<String> {
        let (mut compared, program) = (
            executables::Compared::default(),
            host::server_program(&self.bundle),
        );
        let units = self.installation.units.iter().map(|it| &it.name);
        let outdated = units.filter(|_| self.record.name.is_some()).filter(|unit| {
            let program = program
                .as_ref()
                .filter(|_| unit.starts_with("codis-server@"));
            self.readings(unit).is_some_and(|(read, files)| {
                read.is_outdated(&files)
                    || compared.is_replaced(self.units.pid(unit), program.map(|it| it.0.as_str()))
            })
        });
        outdated.cloned().collect()
    }
}
