//! Preserves the data files of a running server when a full sync replaces them with other data.
//!
//! A master that was frozen or partitioned is reconfigured without a restart. A replica copies a
//! master that has returned with less. Their files may be the only copy of acknowledged writes.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;

use crate::data::DataFiles;
use crate::decide::Role;
use crate::local::Local;
use crate::operator::Operator;
use crate::start::block_on;
use crate::state::State;

/// How often the files are checked.
const PERIOD: Duration = Duration::from_secs(1);

struct Preserver<'a> {
    operator: &'a Operator,
    state_dir: &'a Path,
    /// Returns the server with its present passwords.
    local: &'a dyn Fn() -> anyhow::Result<Local>,
    /// The replication id of the held files, if the server had them as a replica.
    stream: Option<String>,
}

/// Runs until the server exits. `operator` has the settings in force.
pub(crate) fn run(
    operator: &Operator,
    state_dir: &Path,
    local: &dyn Fn() -> anyhow::Result<Local>,
) {
    let begin = || {
        DataFiles::find(operator, state_dir)?.release()?;
        local()
    };
    if let Err(error) = begin() {
        return tracing::warn!("the data files cannot be set aside after a failover: {error:#}");
    }
    let mut preserver = Preserver {
        operator,
        state_dir,
        local,
        stream: None,
    };
    let mut failures = 0_u32;
    loop {
        match preserver.check() {
            Ok(()) => failures = 0,
            Err(error) => {
                failures = failures.saturating_add(1);
                // A single check can fail because the server is replacing a file at that moment.
                if failures == 2 {
                    tracing::warn!(
                        "the data files cannot be set aside after a failover: {error:#}"
                    );
                }
            }
        }
        thread::sleep(PERIOD);
    }
}

impl Preserver<'_> {
    fn is_master(&self) -> bool {
        let saved = State::open(self.state_dir).and_then(|state| state.before(self.operator));
        saved.is_ok_and(|saved| saved.role == Role::Master)
    }

    fn check(&mut self) -> anyhow::Result<()> {
        let files = DataFiles::find(self.operator, self.state_dir)?;
        if self.is_master() {
            self.stream = None;
        }
        if files.are_held() {
            return Ok(());
        }
        let was_master = self.stream.is_none() && files.has_held();
        let held = if self.is_master() || was_master {
            files.hold(|| self.is_master())
        } else {
            // The ids say nothing about the files before a sync has ended.
            let Some([id, before]) = self.synced_ids() else {
                return Ok(());
            };
            let continues = self
                .stream
                .as_ref()
                .is_none_or(|it| *it == id || *it == before);
            let held = files.hold(|| continues);
            if held.is_ok() {
                self.stream = Some(id);
            }
            held
        };
        if let Some(set) = held.context("create hard links")? {
            let (set, role) = (set.display(), if was_master { "master" } else { "replica" });
            tracing::info!("the files that this server had as {role} are kept in {set}");
        }
        Ok(())
    }

    /// Returns the replication id of a replica whose link is up, and the one that it continues.
    fn synced_ids(&self) -> Option<[String; 2]> {
        let (_, mut info) = block_on((self.local)().ok()?.connect(None)).ok()?;
        let ids = ["master_replid", "master_replid2"].map(|it| info.remove(it).unwrap_or_default());
        (info.get("master_link_status")? == "up").then_some(ids)
    }
}
