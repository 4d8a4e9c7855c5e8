//! What a start does with the data files.

use std::env;
use std::fs::File;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::Context as _;
use codis_core::fsync;
use codis_core::identity::{NO_FILES, REWRITTEN_PREFIX, Reached};
use codis_runtime::peer::Login;

use super::STATE_DIRECTORY;
use crate::admit::sets_aside;
use crate::args::Arguments;
use crate::ask::{Settlement, Starting, probe};
use crate::data::{self, DataFiles, Position, RepairOptions};
use crate::decide::Role;
use crate::identity::{Identity, LastRun};
use crate::operator::Operator;
use crate::seal::SealFile;
use crate::state::State;

/// The file in the state directory with the ends of the data files at the last starts.
const STARTS: &str = "starts";
/// The file in the state directory with the bytes that a start has last removed.
const TORN_END: &str = "torn-end";

pub(super) fn last_run(state: &State, files: &DataFiles) -> LastRun {
    let settings = state.last_settings();
    let has = |name: &str, value: &str| {
        let found = settings.as_ref().and_then(|it| it.value(&[name]));
        found.is_some_and(|it| it.eq_ignore_ascii_case(value))
    };
    LastRun {
        written_at: files.written_at(),
        has_synced: has("appendonly", "yes")
            && has(fsync::SETTING, fsync::ALWAYS)
            && !has(fsync::SKIPS_SETTING, "yes"),
    }
}

/// Removes what a crash has left. Returns true if the files are from before the last full sync.
pub(super) fn repair(
    arguments: &Arguments,
    operator: &Operator,
    dir: &Path,
    files: &DataFiles,
) -> anyhow::Result<bool> {
    let is_outdated = files.are_outdated(operator);
    let found = files.position();
    remove_torn(operator, dir, files)?;
    if let Some(identity) = Identity::find(dir)? {
        resume_checkpoints(&identity, files, found);
    }
    if is_outdated {
        tracing::warn!(
            "the server has crashed before it had saved its last full sync. Its files are older, \
             so it counts as without data until its role is decided"
        );
        // The unfinished files are the evidence for the next start.
        return Ok(true);
    }
    // Other servers may use a `dir` that the operator has named.
    let is_private = arguments.state_dir.is_some() || env::var_os(STATE_DIRECTORY).is_some();
    if is_private && operator.data_dir(dir) == dir {
        data::remove_unfinished(dir);
    }
    Ok(false)
}

/// Keeps the checkpoints that the files covered when they ended at `found`, and returns the last.
fn resume_checkpoints(
    identity: &Identity,
    files: &DataFiles,
    found: Option<Position>,
) -> Option<Reached> {
    let (mut file, found) = (identity.checkpoints(), found.unwrap_or_default());
    let reached = file.reached_at(found).filter(|_| files.is_appended());
    let stored = match files.is_appended() {
        true => file.rebase(found, files.position().unwrap_or_default()),
        false => file.turn_off(),
    };
    if let Err(error) = stored {
        tracing::warn!("cannot update the checkpoints of the data files: {error}");
    }
    reached
}

/// Removes torn transactions. Sealed files still have all writes of their run after that.
fn remove_torn(operator: &Operator, dir: &Path, files: &DataFiles) -> anyhow::Result<()> {
    let seal = SealFile::new(dir);
    let seals = seal.read(files);
    let loads_truncated = operator.value(&["aof-load-truncated"]);
    files.repair(RepairOptions {
        repaired_at: data::repaired_at(&dir.join(STARTS)),
        may_truncate: loads_truncated.is_none_or(|it| it.eq_ignore_ascii_case("yes")),
        torn_end: &dir.join(TORN_END),
    })?;
    if seal.read(files).len() < seals.len()
        && let Err(error) = seal.renew(files, &seals)
    {
        tracing::warn!("the data files lose their proof of a clean stop: {error:#}");
    }
    Ok(())
}

/// Returns the name of the directory with the time of the last rewrite, which writes the base file.
pub(super) fn rewritten(files: &DataFiles) -> Option<String> {
    let parts = files.parts().ok().filter(|it| it.len() > 1)?;
    let at = parts[0].metadata().and_then(|it| it.modified()).ok()?;
    let millis = at.duration_since(UNIX_EPOCH).ok()?.as_millis();
    Some(format!("{REWRITTEN_PREFIX}{millis}"))
}

/// Syncs what a crashed process has left in the page cache. The server would count that as synced.
pub(super) fn sync(files: &DataFiles) -> anyhow::Result<()> {
    // The server reports files that it cannot find or read.
    for part in files.parts().unwrap_or_default() {
        if let Ok(file) = File::open(&part) {
            let synced = file.sync_data();
            synced.with_context(|| format!("sync {}: check its disk", part.display()))?;
        }
    }
    Ok(())
}

/// Sets the files aside if a master that may lack some of their data is about to replace them.
pub(super) async fn keep_files(
    files: &DataFiles,
    server: &Starting<'_>,
    settled: &Settlement,
    dir: &Path,
) -> anyhow::Result<()> {
    let role = &settled.role;
    let (Role::ReplicaOf(master), true) = (role, files.has_data()) else {
        return Ok(());
    };
    let probed = match server.before.role == *role {
        true => probe(master, server.login).await,
        false => None,
    };
    if sets_aside(server.before, role, probed.as_ref(), files.age()) {
        let is_sealed = !SealFile::new(dir).read(files).is_empty();
        let set = match is_sealed && server.before.role != Role::Master {
            true => files.set_aside_routinely(),
            false => files.set_aside(),
        };
        let set = set.context(
            "set the data files aside before the master replaces them: free some disk space, or \
             move them away yourself",
        )?;
        let set = set.display();
        tracing::warn!(
            "the master may lack some of this server's data: its files are kept in {set}"
        );
    }
    Ok(())
}

/// Sets damaged files aside if a running master has the data. Otherwise the server tries them,
/// since it accepts some files that its checker rejects.
pub(super) async fn replace_damaged(
    files: &mut DataFiles,
    role: &Role,
    login: &Login,
) -> anyhow::Result<()> {
    let master = match role {
        Role::ReplicaOf(master) => probe(master, login).await,
        Role::Master => None,
    };
    if master.is_none_or(|it| it.loading) {
        tracing::error!(
            "the data files are damaged, and no master can replace them: if the server does not \
             start, follow \"Damaged data files\" in the runbook"
        );
        return Ok(());
    }
    let set = files
        .set_aside()
        .and_then(|set| files.remove().map(|()| set));
    let set = set.context("set the damaged data files aside: move them away yourself")?;
    let set = set.display();
    tracing::warn!("the data files are damaged: they are kept in {set}, and the server syncs");
    Ok(())
}

/// Returns the names of the directories that show the sentinels how recent the files are. A server
/// that `is_deposed` may have writes that its master never had, so its tail shows no order.
pub(super) fn evidence(
    (dir, identity): (&Path, &Identity),
    files: &DataFiles,
    is_deposed: bool,
) -> Vec<String> {
    let reached = resume_checkpoints(identity, files, files.position());
    let tail = files.tail(&dir.join(STARTS));
    let tail = tail.inspect_err(|error| tracing::warn!("cannot sample the data files: {error}"));
    let tail = tail.ok().filter(|_| !is_deposed).unwrap_or_default();
    let seals = SealFile::new(dir).read(files);
    let names = seals.iter().map(ToString::to_string).chain(tail.names());
    let checkpoints = reached.into_iter().flat_map(Reached::names);
    let no_files = files.written_at().is_none().then(|| NO_FILES.to_owned());
    names.chain(checkpoints).chain(no_files).collect()
}
