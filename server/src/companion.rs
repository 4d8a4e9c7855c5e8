//! The small process that runs beside the server. It preserves the data files, keeps a reserve
//! of disk space, stores checkpoints, reports the free memory and the state of the disk, loads
//! renewed certificates, and carries out a stop.

use std::convert::Infallible;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context as _, ensure};
use codis_core::buffers::{MIB, Memory, Report};
use codis_core::server_settings::NOTE_SETTING;
use codis_core::sickness::Sickness;
use codis_runtime::peer::Peer;
use codis_runtime::{telemetry, tls, usage};
use nix::sys::signal::{SigSet, Signal::SIGHUP};
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::time::sleep;

use crate::checkpoints::Keeper;
use crate::data::{self, DataFiles};
use crate::identity::Identity;
use crate::local::Local;
use crate::memory;
use crate::operator::Operator;
use crate::reserve::Guard;
use crate::seal::SealFile;
use crate::start::{SENTINELS, block_on, stop_wait, tls_options, variable};
use crate::state::State;
use crate::stopper::{self, Stopper};
use crate::tls::Directives;
use crate::waits::Waits;
use crate::{preserver, renewal};

/// The first argument of the companion. The server's process id and state directory follow.
pub(crate) const FLAG: &str = "--keep-files-of";
/// The variable that is set if the operator's file had `appendonly yes` when the server started.
const FILE_APPENDED: &str = "CODIS_FILE_APPENDED";
/// With less free space, a disk may be too small for a sync.
const DISK_LOW: u64 = 1024 * MIB;
/// So many servers of this size may share the disk.
const DISK_SHARERS: u64 = 16;
/// How often the state of the server is read between two measurements.
const LOOKS: u32 = 4;
/// How often the memory is measured.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Starts the companion of the server that this process is about to execute.
///
/// It holds the locks while the server runs. If the server held them, a child that is still saving
/// after the server has crashed would prevent the restart.
pub(crate) fn spawn(
    operator: &Operator,
    state_dir: &Path,
    (lock, data_lock): (File, Option<File>),
) -> anyhow::Result<()> {
    let start = || {
        let mut command = Command::new(env::current_exe()?);
        command.arg(FLAG).arg(std::process::id().to_string());
        let is_needed = |name: &str| {
            let others = ["CODIS_STOP_WAIT", SENTINELS, memory::BUDGET];
            name.starts_with("CODIS_TLS_") || others.contains(&name)
        };
        let variables = env::vars_os().filter(|it| it.0.to_str().is_some_and(is_needed));
        command.arg(state_dir).env_clear().envs(variables);
        // The companion may first read the file after an edit, and would then miss that change.
        if Operator::read(&operator.file, "").is_ok_and(|it| appends(&it)) {
            command.env(FILE_APPENDED, "yes");
        }
        let unused_output = data_lock.map_or_else(Stdio::null, Stdio::from);
        command.stdin(lock).stdout(unused_output).spawn()
    };
    let companion = start().context("start the companion process")?;
    // It exits with this process.
    drop(companion);
    Ok(())
}

/// Runs until the server exits. No error ends it afterwards, because the server needs it to stop.
pub(crate) fn run(server: &str, state_dir: &Path) -> anyhow::Result<Infallible> {
    // The server ignores it too. The threads below inherit the mask.
    SigSet::from(SIGHUP)
        .thread_block()
        .context("block SIGHUP")?;
    let log = telemetry::init(telemetry::Options::default())?;
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let pid = std::os::unix::process::parent_id();
    ensure!(pid.to_string() == server, "the server has exited");
    let settings = Settings::read(state_dir);
    let settings = settings
        .inspect_err(|error| tracing::warn!("{error:#}"))
        .ok();
    thread::scope(|scope| {
        let tasks = || -> std::io::Result<()> {
            let Some(settings) = &settings else {
                return Ok(());
            };
            let preserve = || preserver::run(&settings.in_force, state_dir, &|| settings.local());
            thread::Builder::new().spawn_scoped(scope, preserve)?;
            thread::Builder::new()
                .spawn_scoped(scope, || block_on(settings.report_resources(pid)))?;
            thread::Builder::new().spawn_scoped(scope, || block_on(settings.guard_disk(pid)))?;
            thread::Builder::new()
                .spawn_scoped(scope, || block_on(settings.keep_checkpoints(pid)))?;
            let renew = async {
                renewal::run(|| settings.tls_files()).await;
                Ok(())
            };
            thread::Builder::new().spawn_scoped(scope, || block_on(renew))?;
            Ok(())
        };
        if let Err(error) = tasks() {
            tracing::warn!("the data files cannot be set aside after a failover: {error}");
        }
        if stopper::is_deferred() {
            let seal = SealFile::new(state_dir);
            let mut is_sealed = seal.exists();
            stopper::await_signal(pid, || {
                if is_sealed && !settings.as_ref().is_some_and(Settings::is_parked) {
                    is_sealed = seal.remove().is_err() && seal.exists();
                }
            });
            if let Ok(Some(identity)) = Identity::find(state_dir) {
                identity.set_running(false);
            }
            if let Err(error) = stop(pid, settings.as_ref(), seal, &log) {
                tracing::error!("cannot stop the server, so send it SIGINT: {error:#}");
            }
        }
        // The locks are held until the server exits.
        loop {
            thread::park();
        }
    })
}

fn stop(
    pid: u32,
    settings: Option<&Settings>,
    seal: SealFile,
    log: &telemetry::Handle,
) -> anyhow::Result<()> {
    let stopper = Stopper {
        pid,
        log,
        local: settings.and_then(|it| it.local().ok()),
        patience: stop_wait()?,
        needs_snapshot: &|has_keys| settings.is_some_and(|it| it.needs_snapshot(has_keys)),
        files: &|| settings?.appended_files(),
        seal,
        has_appended: settings.is_some_and(|it| appends(&it.in_force)),
    };
    block_on(async {
        stopper.run().await;
        Ok(())
    })
}

/// The settings at the start of the server.
struct Settings {
    state_dir: PathBuf,
    in_force: Operator,
    /// The operator's file alone.
    file: Operator,
    /// The disk has only its reserve left.
    is_disk_full: AtomicBool,
}

impl Settings {
    fn read(state_dir: &Path) -> anyhow::Result<Self> {
        let state = State::open(state_dir)?;
        let in_force = state
            .last_settings()
            .context("read the settings of the server")?;
        let file = Operator::read(&in_force.file, "")?;
        let mut options = tls_options(&Directives::new(&in_force, state_dir))?;
        // The certificate need not name the address that the server is bound to.
        options.verify_name = false;
        if in_force.value(&["tls-port"]).is_some() {
            options.redis = tls::Mode::Mixed;
        }
        if let Err(error) = options.install(tls::Role::Client) {
            tracing::warn!("the companion cannot use TLS to the server: {error}");
        }
        Ok(Self {
            state_dir: state_dir.to_owned(),
            in_force,
            file,
            is_disk_full: AtomicBool::new(false),
        })
    }

    /// The passwords are read again, since they can change while the server runs.
    fn local(&self) -> anyhow::Result<Local> {
        let in_force = State::open(&self.state_dir)?.last_settings();
        let file = Operator::read(&self.file.file, "");
        let in_force = in_force.as_ref().unwrap_or(&self.in_force);
        Local::new(
            &self.state_dir,
            in_force,
            file.as_ref().unwrap_or(&self.file),
        )
    }

    /// A server that was converted to TLS at run time may have those only in the operator's file.
    fn tls_files(&self) -> Option<(tls::Settings, Local)> {
        let saved = State::open(&self.state_dir).ok()?.last_settings()?;
        let file = Operator::read(&self.file.file, "").ok();
        let file = file.as_ref().unwrap_or(&self.file);
        [&saved, file].into_iter().find_map(|operator| {
            let files = Directives::new(operator, &self.state_dir).files()?;
            Some((files, Local::new(&self.state_dir, operator, file).ok()?))
        })
    }

    fn appended_files(&self) -> Option<DataFiles> {
        DataFiles::of_form(&self.in_force, &self.state_dir, true).ok()
    }

    /// Returns true if the role that the server has saved is that of a parked one.
    fn is_parked(&self) -> bool {
        State::open(&self.state_dir).is_ok_and(|it| it.is_parked())
    }

    /// Returns true if the append-only files are gone, or the next start will have `appendonly no`:
    /// the operator has turned it off, or a change at run time was not saved.
    fn needs_snapshot(&self, has_keys: bool) -> bool {
        let exist = |it: DataFiles| it.has_data() || (!has_keys && it.written_at().is_some());
        if !self.appended_files().is_some_and(exist) {
            return true;
        }
        let now = Operator::read(&self.file.file, "");
        let saved = State::open(&self.state_dir)
            .ok()
            .and_then(|it| it.last_settings());
        let appended = env::var_os(FILE_APPENDED).is_some();
        match now.is_ok_and(|it| appends(&it) != appended) {
            true => appended,
            false => !saved.is_some_and(|it| appends(&it)),
        }
    }

    /// Reports the free memory and disk space, once they differ from what the note implies.
    async fn report_resources(&self, pid: u32) -> anyhow::Result<()> {
        let note = self.in_force.value(&[NOTE_SETTING]).unwrap_or_default();
        let noted = Memory::read(note).context("the memory is unknown")?;
        let local = Local::new(&self.state_dir, &self.in_force, &self.file)?;
        let budget = memory::budget()?;
        let (mut is_needed, mut server) = (false, None);
        usage::probe_disk(local.dir().to_owned());
        let (mut waits, mut is_ambiguous) = (Waits::default(), true);
        loop {
            for _ in 0..LOOKS {
                sleep(MEASURE_EVERY / LOOKS).await;
                waits.look(pid).await;
            }
            let Some((memory, free)) = memory::measure(pid, budget) else {
                continue;
            };
            let disk = usage::disk(local.dir());
            is_ambiguous = is_ambiguous && data::has_ambiguous_set(local.dir());
            let report = Report {
                memory,
                disk: disk.map(|it| it.free()),
                disk_size: disk.map(|it| it.limit),
                sickness: self.sickness(waits),
                is_ambiguous,
            };
            is_needed |= report.sickness.is_some()
                || is_ambiguous
                || is_news(noted, (memory, free), report.disk);
            if is_needed && self.report(pid, &mut server, report).await.is_err() {
                sleep(MEASURE_EVERY * 2).await;
            }
        }
    }

    /// Returns what is wrong with the disk. A slow `fsync` in the background delays no client.
    fn sickness(&self, waits: Waits) -> Option<Sickness> {
        let is_full = self.is_disk_full.load(Ordering::Relaxed);
        let is_slow = waits.are_slow(|| self.syncs_each_write());
        usage::disk_sickness()
            .filter(|it| it.disables())
            .or(is_full.then_some(Sickness::DiskFull))
            .or(is_slow.then_some(Sickness::DiskSlow))
    }

    /// Returns true if the server may have `appendfsync always`. One that has started with it can
    /// get it back at any time, without saving that.
    fn syncs_each_write(&self) -> bool {
        let syncs = |it: &Operator| {
            let value = it.value(&["appendfsync"]);
            appends(it) && value.is_some_and(|it| it.eq_ignore_ascii_case("always"))
        };
        let saved = || State::open(&self.state_dir).ok()?.last_settings();
        syncs(&self.in_force) || saved().is_some_and(|it| syncs(&it))
    }

    async fn guard_disk(&self, pid: u32) -> anyhow::Result<()> {
        let guard = Guard {
            pid,
            dir: self.in_force.data_dir(&self.state_dir),
            syncs_each_write: &|| self.syncs_each_write(),
            files: &|| self.appended_files(),
            local: &|| self.local(),
            is_full: &self.is_disk_full,
        };
        guard.run().await
    }

    /// Only sentinels compare the copies of a group, so a server without them needs no checkpoints.
    async fn keep_checkpoints(&self, pid: u32) -> anyhow::Result<()> {
        let (Some(identity), Some(_)) = (Identity::find(&self.state_dir)?, variable(SENTINELS)?)
        else {
            return Ok(());
        };
        let keeper = Keeper {
            pid,
            id: identity.id,
            file: identity.checkpoints(),
            position: &|| self.appended_files()?.position(),
            local: &|| self.local(),
        };
        keeper.run().await
    }

    /// Names a connection after the report. Every user may do that with `HELLO`.
    async fn report(
        &self,
        pid: u32,
        server: &mut Option<Peer>,
        report: Report,
    ) -> anyhow::Result<()> {
        let mut peer = match server.take() {
            Some(peer) => peer,
            None => self.local()?.connect(Some(pid)).await?.0,
        };
        let hello = ["2", "SETNAME", &report.to_string()];
        peer.call::<redis::Value>(redis::cmd("HELLO").arg(&hello))
            .await?;
        *server = Some(peer);
        Ok(())
    }
}

/// Returns true if the disk may be too full, or the memory has changed enough to matter.
fn is_news(noted: Memory, (now, free): (Memory, u64), disk: Option<u64>) -> bool {
    let limit = |it: Memory| it.container.map(|(_, limit)| limit / MIB);
    limit(noted) != limit(now)
        || noted.available.abs_diff(now.available) > (free / 8).max(16 * MIB)
        || disk.is_some_and(|it| it <= DISK_LOW + now.available.saturating_sub(free) * DISK_SHARERS)
}

fn appends(settings: &Operator) -> bool {
    let value = settings.value(&["appendonly"]);
    value.is_some_and(|it| it.eq_ignore_ascii_case("yes"))
}
