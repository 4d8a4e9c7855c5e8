//! Carries out a stop in the companion process. [`crate::stop`] decides.
//!
//! The server runs with SIGTERM blocked. So the signal stays pending, where `/proc` shows it.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_runtime::peer::{Error, Peer};
use codis_runtime::telemetry;
use nix::sys::signal::{SigSet, Signal::SIGTERM};
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::data::DataFiles;
use crate::local::{Local, Log, REWRITE_PREFIX};
use crate::operator::Operator;
use crate::seal::{self, SealFile};
use crate::stop::{Seen, Step, Stop};

const UNSEALED: &str = "the data files get no proof of a clean stop";
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// How long a stop waits for its own log lines to be written.
const LOG_MAX: Duration = Duration::from_secs(5);

/// Blocks SIGTERM in the programs that this thread starts, unless the operator has decided what a
/// signal does, or the companion could not see it.
pub(crate) fn defer_signal(operator: &Operator) -> anyhow::Result<()> {
    let is_decided = operator
        .value(&["shutdown-on-sigterm", "shutdown-on-sigint"])
        .is_some();
    let own = fs::read_link("/proc/self").ok();
    let pid = std::process::id();
    if is_decided || own != Some(pid.to_string().into()) || is_pending(pid).is_none() {
        return Ok(());
    }
    let blocked = SigSet::from(SIGTERM).thread_block();
    blocked.context("block SIGTERM")
}

/// Returns true if this process was started with SIGTERM blocked, and so was its server.
pub(crate) fn is_deferred() -> bool {
    SigSet::thread_get_mask().is_ok_and(|it| it.contains(SIGTERM))
}

/// Returns once the process has received SIGTERM, and calls `tick` until then.
pub(crate) fn await_signal(pid: u32, mut tick: impl FnMut()) {
    while is_pending(pid) != Some(true) {
        tick();
        std::thread::sleep(CHECK_EVERY);
    }
}

fn is_pending(pid: u32) -> Option<bool> {
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let mask = status.lines().find_map(|it| it.strip_prefix("ShdPnd:"))?;
    let mask = u64::from_str_radix(mask.trim(), 16).ok()?;
    Some(mask & 1 << (SIGTERM as i32 - 1) != 0)
}

/// A server that must stop.
pub(crate) struct Stopper<'a> {
    pub(crate) pid: u32,
    /// The server's exit kills this process, so a line is written before the step that it explains.
    pub(crate) log: &'a telemetry::Handle,
    /// `None` if its settings cannot be read.
    pub(crate) local: Option<Local>,
    /// `CODIS_STOP_WAIT`.
    pub(crate) patience: Duration,
    /// Returns true if the next start will not load the append-only files. The argument says
    /// whether the server may have keys.
    pub(crate) needs_snapshot: &'a dyn Fn(bool) -> bool,
    /// It was started with `appendonly yes`, so it may have no points for snapshots.
    pub(crate) has_appended: bool,
    /// Finds the append-only files.
    pub(crate) files: &'a dyn Fn() -> Option<DataFiles>,
    pub(crate) seal: SealFile,
}

impl Stopper<'_> {
    /// Stops the server. This process is killed when that exits.
    pub(crate) async fn run(&self) {
        let (began, mut stop, mut last) = (Instant::now(), Stop::new(self.patience), None);
        let mut has_asked = false;
        loop {
            let (seen, mut answer) = self.look().await;
            if seen == Seen::Writing && last != Some(seen) {
                tracing::warn!("the server stops once it has written its first append-only file");
            }
            last = Some(seen);
            let sizes = [REWRITE_PREFIX, &format!("temp-{}.rdb", self.pid)].map(|name| {
                let local = self.local.as_ref();
                local.map_or(0, |it| it.growing(name, began.elapsed()))
            });
            match stop.next(began.elapsed(), seen, sizes) {
                Step::Wait => {}
                Step::Request => {
                    if std::mem::replace(&mut has_asked, true) {
                        tracing::error!("the server has not stopped, and may exit without saving");
                    }
                    self.request(answer).await;
                }
                Step::Force(why) => {
                    tracing::error!(
                        "the server is ended by force, because {why}. Its files may lack recent \
                         writes: check its log and its disk before the next start"
                    );
                    self.log.wait_written(LOG_MAX);
                    if let Some((peer, _)) = &mut answer {
                        shut_down(peer, &["NOSAVE", "NOW", "FORCE"]).await;
                    }
                    return self.kill().await;
                }
            }
            sleep(CHECK_EVERY).await;
        }
    }

    async fn look(&self) -> (Seen, Option<(Peer, Log)>) {
        let Some(local) = &self.local else {
            return (Seen::Silent, None);
        };
        let Ok((peer, info)) = local.connect(Some(self.pid)).await else {
            return (Seen::Silent, None);
        };
        let log = local.log(&info);
        let seen = match log {
            _ if info.contains_key("shutdown_in_milliseconds") => Seen::Stopping,
            Log::Writing => Seen::Writing,
            Log::Off | Log::Failed | Log::Complete => Seen::Running,
        };
        (seen, Some((peer, log)))
    }

    async fn request(&self, answer: Option<(Peer, Log)>) {
        let Some((mut peer, log)) = answer else {
            if let Some(local) = &self.local {
                if self.has_appended
                    && let Err(error) = local.connect(Some(self.pid)).await
                {
                    let reason = local.refusal().await.unwrap_or(format!("{error:#}"));
                    tracing::warn!("{UNSEALED}: {reason}");
                }
                local.end_script().await;
            }
            return self.interrupt();
        };
        let saves = match log {
            Log::Off if !self.has_appended => return self.interrupt(),
            Log::Complete => {
                let text = peer.info_text().await;
                (self.needs_snapshot)(text.ok().is_none_or(|it| it.contains(":keys=")))
            }
            Log::Off | Log::Writing | Log::Failed => true,
        };
        if log == Log::Failed {
            tracing::error!("the append-only file lacks writes, because writing to it has failed");
        }
        if !saves {
            match self.pause_and_seal(&mut peer).await {
                Ok(true) => return self.interrupt(),
                Ok(false) => tracing::warn!("{UNSEALED}: allow CLIENT PAUSE for its masteruser"),
                Err(error) => {
                    tracing::warn!("{UNSEALED}: {error:#}");
                    return self.interrupt();
                }
            }
        }
        self.log.wait_written(LOG_MAX);
        if !shut_down(&mut peer, &[if saves { "SAVE" } else { "NOSAVE" }]).await {
            if saves {
                tracing::warn!("SHUTDOWN is not allowed, so `save` decides about a snapshot");
            }
            self.interrupt();
        }
    }

    /// Returns false if the server refuses the pause, and so still takes commands.
    async fn pause_and_seal(&self, server: &mut Peer) -> anyhow::Result<bool> {
        let Some(info) = seal::pause(server).await? else {
            return Ok(false);
        };
        let log = self.local.as_ref().map(|it| it.log(&info));
        ensure!(log == Some(Log::Complete), "a sync is replacing them");
        let (seal, files) = (
            self.seal.clone(),
            (self.files)().context("they cannot be listed")?,
        );
        let written = spawn_blocking(move || seal.write(&files, &info));
        timeout(self.patience / 2, written)
            .await
            .context("the disk does not answer")???;
        Ok(true)
    }

    async fn kill(&self) {
        self.signal(Signal::KILL);
        // Process 1 ignores SIGKILL from its container, but Redis exits at a repeated SIGINT.
        for _ in 0..100 {
            sleep(CHECK_EVERY / 10).await;
            self.signal(Signal::INT);
        }
    }

    fn interrupt(&self) {
        self.log.wait_written(LOG_MAX);
        self.signal(Signal::INT);
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        if let Some(Err(error)) = pid.map(|it| kill_process(it, signal)) {
            tracing::error!("cannot send a signal to the server: {error}");
        }
    }
}

/// Returns true if the server has taken the command, whatever its outcome.
async fn shut_down(peer: &mut Peer, how: &[&str]) -> bool {
    match peer.call::<()>(redis::cmd("SHUTDOWN").arg(how)).await {
        Err(Error::Refused(why)) => why.contains("Errors trying to SHUTDOWN"),
        _ => true,
    }
}
