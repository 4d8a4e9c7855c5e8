//! `codis-drill run` with several faults at once. Each run is a child process in namespaces of its
//! own, so runs share nothing and leave nothing behind.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use codis_cluster::plans::{Fsync, Settings};
use codis_cluster::process::{Plan, Process};
use codis_cluster::progress::Progress;
use codis_cluster::table::table;
use codis_cluster::{Options, hosts, state};
use codis_core::guard::Reads;
use codis_core::units::TimeSpan;
use codis_core::write_ack::WriteAck;
use codis_scenarios::combined::{self, Ending, Outcome, Script, Verdict};
use serde::Serialize;

/// The name of the random combinations.
pub(super) const PAIRS: &str = "pairs";
/// The name of the random faults under which histories must be linearizable.
pub(super) const LINEARIZABLE: &str = "linearizable";
/// The name of all named combinations together.
pub(super) const ALL: &str = "combinations";
/// The name of all single faults together.
pub(super) const SINGLES: &str = "single-faults";
/// The name of all scenarios about the return to full redundancy.
const REDUNDANCY: &str = "redundancy";
/// The name of all scenarios in which an order arrives after a later election.
const LATE_ORDERS: &str = "late-orders";
/// The name of the long run without faults.
const SOAK: &str = "soak";
const CRASH_LOOP: &str = "crash-loop";
/// These seeds make 1,000 crashes.
const CRASH_LOOP_SEEDS: u64 = 20;
const OLD_DISKS: &str = "old-disks";
const OLD_SNAPSHOTS: &str = "old-snapshots";
const SICK: &str = "sick";
const REBOOT: &str = "reboot";
const POWER_CUT: &str = "power-cut";
const ADVICE: &str = "advice";
const REPLACE_HOSTS: &str = "replace-hosts";
const REPLACE_ZONE: &str = "replace-zone";
const SITE_LATENCY: &str = "site-latency";
const SITE_SWITCH: &str = "site-switch";
const SITE_TAKEOVER: &str = "site-takeover";
const SITE_CRASH: &str = "site-crash";
const SITE_WORK: &str = "site-work";
const PACKET_LOSS: &str = "packet-loss";
const PACKET_LOSS_DEFAULT: Duration = Duration::from_secs(10 * 60);
const SOAK_DEFAULT: Duration = Duration::from_secs(30 * 60);
/// The history of the clients is kept in memory.
const SOAK_MAX: Duration = Duration::from_secs(12 * 3600);
const VERDICT_FILE: &str = "verdict.json";

/// Options of the scenarios on isolated hosts. The others have only `--write-ack`.
#[derive(Args, Clone, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// For the random scenarios, such as `pairs`: a seed, or a range such as 1-200; may be given
    /// more than once [default: 1; for `crash-loop`, 1-20; for `sick`, 1-18; for `power-cut`, 1-5].
    #[arg(long, value_parser = seeds, value_name = "N[-M]")]
    seed: Vec<RangeInclusive<u64>>,
    /// `proxy_write_ack` [default: sync, unless the scenario is about another mode].
    #[arg(long, value_parser = mode, value_name = "0|1|sync")]
    write_ack: Option<WriteAck>,
    /// Turn confirmed reads off, and keep the checks, which should then fail.
    #[arg(long)]
    no_read_ack: bool,
    /// Set `appendfsync always`, so that the replicas sync each write too.
    #[arg(long)]
    fsync_always: bool,
    /// Set `appendfsync everysec`, so that a power cut loses the last writes.
    #[arg(long, conflicts_with = "fsync_always")]
    fsync_everysec: bool,
    /// For `soak` and `packet-loss`: how long the load runs [default: 30m and 10m].
    #[arg(long, value_parser = duration)]
    duration: Option<Duration>,
    /// Clusters that run side by side [default: 1].
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=32))]
    jobs: Option<u8>,
}

fn mode(text: &str) -> Result<WriteAck, &'static str> {
    let mode = text.parse().ok().filter(|it: &WriteAck| it.replicas() <= 1);
    mode.ok_or("expected 0, 1 or sync")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse::<TimeSpan>().ok().map(|it| it.duration());
    let time = time.filter(|it| (Duration::from_secs(1)..=SOAK_MAX).contains(it));
    time.ok_or("expected a time from 1s to 12h, such as 30m")
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if first <= last && last - first < 100_000 => Ok(first..=last),
        _ => Err("expected a number, or a range of up to 100000 such as 1-200".to_owned()),
    }
}

/// The names and descriptions of the scenarios on isolated hosts.
pub(super) fn list() -> Vec<(&'static str, String)> {
    let named = combined::named().into_iter().map(|it| (it.name, it.about));
    let sets = [
        (ALL, "each of the scenarios above that need root"),
        (PAIRS, combined::PAIRS_ABOUT),
        (LINEARIZABLE, combined::LINEARIZABLE_ABOUT),
        (CRASH_LOOP, combined::CRASH_LOOP_ABOUT),
        (OLD_DISKS, combined::OLD_DISKS_ABOUT),
        (OLD_SNAPSHOTS, combined::SNAPSHOTS_ABOUT),
        (SICK, combined::SICK_ABOUT),
        (REBOOT, combined::REBOOT_ABOUT),
        (POWER_CUT, combined::POWER_CUT_ABOUT),
        (ADVICE, combined::ADVICE_ABOUT),
        (REPLACE_HOSTS, combined::REPLACE_HOSTS_ABOUT),
        (REPLACE_ZONE, combined::REPLACE_ZONE_ABOUT),
        (SITE_LATENCY, combined::LATENCY_ABOUT),
        (SITE_SWITCH, combined::SWITCH_ABOUT),
        (SITE_TAKEOVER, combined::TAKEOVER_ABOUT),
        (SITE_CRASH, combined::CRASH_ABOUT),
        (SITE_WORK, combined::WORK_ABOUT),
        (SOAK, combined::SOAK_ABOUT),
        (PACKET_LOSS, combined::PACKET_LOSS_ABOUT),
        (REDUNDANCY, "each of the scenarios from here to late-orders"),
    ];
    let sets = sets.map(|(name, about)| (name, about.to_owned()));
    let singles = combined::singles()
        .into_iter()
        .map(|it| (it.name, it.about));
    let redundancy = combined::redundancy()
        .into_iter()
        .map(|it| (it.name, it.about));
    let below = "each of the scenarios below, with proxy_write_ack = \"sync\"";
    let singles = [(SINGLES, below.to_owned())].into_iter().chain(singles);
    let next = "each of the scenarios from here to single-faults";
    let late = combined::late_orders().into_iter();
    let late = [(LATE_ORDERS, next.to_owned())]
        .into_iter()
        .chain(late.map(|it| (it.name, it.about)));
    named
        .chain(sets)
        .chain(redundancy)
        .chain(late)
        .chain(singles)
        .collect()
}

#[derive(Serialize)]
struct Run {
    scenario: &'static str,
    seed: Option<u64>,
    faults: String,
    write_ack: WriteAck,
    state: PathBuf,
    verdict: Option<Verdict>,
    /// Why the run could not be carried out.
    error: Option<String>,
}

/// The results of all runs.
#[derive(Serialize)]
pub(super) struct Runs {
    runs: Vec<Run>,
}

impl Selection {
    /// Applies the options to a scenario that needs no root. With `--write-ack 0` or `1` its
    /// servers start without `codis-server-start`, so that it also runs the earliest releases.
    pub(super) fn apply_on_loopback(mut self, settings: &mut Settings) -> anyhow::Result<()> {
        if let Some(mode @ WriteAck::Replicas(_)) = self.write_ack.take() {
            settings.write_ack = mode;
            settings.uses_server_start = false;
        }
        anyhow::ensure!(
            self == Self::default(),
            "--seed, --no-read-ack, --fsync-always, --fsync-everysec, --duration and --jobs apply \
             only to scenarios that need root"
        );
        Ok(())
    }

    fn scripts(&self, name: &str) -> anyhow::Result<Vec<(Option<u64>, Script)>> {
        anyhow::ensure!(
            name == SOAK || name == PACKET_LOSS || self.duration.is_none(),
            "--duration applies only to `{SOAK}` and `{PACKET_LOSS}`"
        );
        let draw: Option<fn(u64) -> Script> = match name {
            PAIRS if matches!(self.write_ack, Some(WriteAck::Replicas(_))) => Some(combined::pairs),
            PAIRS => Some(combined::pairs_with_migration),
            LINEARIZABLE => Some(combined::linearizable),
            CRASH_LOOP => Some(combined::crash_loop),
            OLD_DISKS => Some(combined::old_disks),
            OLD_SNAPSHOTS => Some(combined::old_snapshots),
            SICK => Some(combined::sick),
            REBOOT => Some(combined::reboot),
            POWER_CUT => Some(combined::power_cut),
            ADVICE => Some(combined::advice),
            REPLACE_HOSTS => Some(combined::replace_hosts),
            REPLACE_ZONE => Some(combined::replace_zone),
            SITE_LATENCY => Some(combined::site_latency),
            SITE_SWITCH => Some(combined::site_switch),
            SITE_TAKEOVER => Some(combined::site_takeover),
            SITE_CRASH => Some(combined::site_crash),
            SITE_WORK => Some(combined::site_work),
            _ => None,
        };
        let mut scripts: Vec<_> = if let Some(draw) = draw {
            let mut seeds: BTreeSet<_> = self.seed.iter().cloned().flatten().collect();
            if seeds.is_empty() {
                let last = match name {
                    CRASH_LOOP => CRASH_LOOP_SEEDS,
                    SICK => combined::SICK_SEEDS,
                    POWER_CUT => combined::POWER_CUT_SEEDS,
                    _ => 1,
                };
                seeds.extend(1..=last);
            }
            seeds.into_iter().map(|it| (Some(it), draw(it))).collect()
        } else {
            anyhow::ensure!(
                self.seed.is_empty(),
                "--seed applies only to `{PAIRS}`, `{LINEARIZABLE}`, `{CRASH_LOOP}`, \
                 `{OLD_DISKS}`, `{SICK}`, `{REBOOT}`, `{POWER_CUT}`, `{ADVICE}`, \
                 `{REPLACE_HOSTS}`, `{REPLACE_ZONE}` and those of `site-`"
            );
            let of = |set, scripts: Vec<Script>| {
                scripts
                    .into_iter()
                    .filter(move |it| name == set || name == it.name)
            };
            let soak = combined::soak(self.duration.unwrap_or(SOAK_DEFAULT));
            let loss = combined::packet_loss(self.duration.unwrap_or(PACKET_LOSS_DEFAULT));
            let named = of(ALL, combined::named())
                .chain(of(SINGLES, combined::singles()))
                .chain(of(REDUNDANCY, combined::redundancy()))
                .chain(of(LATE_ORDERS, combined::late_orders()))
                .chain(of(SOAK, vec![soak]))
                .chain(of(PACKET_LOSS, vec![loss]));
            named.map(|it| (None, it)).collect()
        };
        for (_, script) in &mut scripts {
            self.apply(script);
        }
        Ok(scripts)
    }

    fn apply(&self, script: &mut Script) {
        script.write_ack = self.write_ack.unwrap_or(script.write_ack);
        if self.fsync_always {
            script.fsync = Some(Fsync::Always);
        } else if self.fsync_everysec {
            script.fsync = Some(Fsync::Everysec);
        }
        if self.no_read_ack && script.reads == Reads::Confirmed {
            script.reads = Reads::Leased;
        }
    }

    /// Runs each selected script `times` times, each time in a new cluster.
    pub(super) async fn run(
        &self,
        name: &str,
        options: &Options,
        (times, keep): (u16, bool),
        progress: &Progress,
    ) -> anyhow::Result<Runs> {
        let scripts = self.scripts(name)?;
        hosts::check()?;
        let root = std::path::absolute(&options.state)?;
        state::clear(&root)?;
        let _lock = state::lock(&root).map_err(anyhow::Error::msg)?;
        let mut waiting = VecDeque::new();
        for time in 1..=times {
            waiting.extend(scripts.iter().map(|it| Run::new(it, time, &root)));
        }
        let (total, mut runs) = (waiting.len(), Vec::new());
        let mut running: Vec<(Run, Process)> = Vec::new();
        while runs.len() < total {
            // One start at a time spreads the load of the starts.
            if running.len() < usize::from(self.jobs.unwrap_or(1))
                && let Some(run) = waiting.pop_front()
            {
                let process = run.start(options, self)?;
                running.push((run, process));
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
            for (mut run, process) in running.extract_if(.., |it| it.1.status().is_some()) {
                run.collect(&process, keep)?;
                progress.line(format!("[{}/{total}] {run}", runs.len() + 1));
                runs.push(run);
            }
        }
        runs.sort_by_key(|run| (run.seed, run.scenario));
        Ok(Runs { runs })
    }

    /// The child's side of one run.
    pub(super) async fn play(&self, name: &str, options: &Options) -> anyhow::Result<ExitCode> {
        let (_, script) = self.scripts(name)?.pop().context("no such scenario")?;
        let verdict = combined::run(&script, options).await?;
        let text = serde_json::to_string_pretty(&verdict)?;
        std::fs::write(options.state.join(VERDICT_FILE), text)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Run {
    fn new((seed, script): &(Option<u64>, Script), time: u16, root: &Path) -> Self {
        let name = seed.map_or(script.name.to_owned(), |seed| format!("seed-{seed}"));
        Self {
            scenario: script.name,
            seed: *seed,
            faults: script.about.clone(),
            write_ack: script.write_ack,
            state: root.join(format!("{name}.{time}")),
            verdict: None,
            error: None,
        }
    }

    fn start(&self, options: &Options, selection: &Selection) -> anyhow::Result<Process> {
        let settings = &options.settings;
        let mut args = vec![
            "play".to_owned(),
            self.scenario.to_owned(),
            format!("--state={}", self.state.display()),
            format!("--write-ack={}", self.write_ack),
            format!("--bin-dir={}", options.programs.dir.display()),
            format!("--down-after={}ms", settings.down_after.as_millis()),
            format!("--leader-lease={}ms", settings.leader_lease.as_millis()),
        ];
        args.extend(self.seed.map(|seed| format!("--seed={seed}")));
        args.extend(
            selection
                .duration
                .map(|it| format!("--duration={}ms", it.as_millis())),
        );
        args.extend(selection.no_read_ack.then(|| "--no-read-ack".to_owned()));
        args.extend(selection.fsync_always.then(|| "--fsync-always".to_owned()));
        args.extend(
            selection
                .fsync_everysec
                .then(|| "--fsync-everysec".to_owned()),
        );
        let plan = Plan {
            program: std::env::current_exe()?,
            args,
            dir: std::env::current_dir()?,
            env: Vec::new(),
            log: self.state.join("drill.log"),
        };
        hosts::isolated(plan).start().context("start unshare")
    }

    fn collect(&mut self, process: &Process, keep: bool) -> anyhow::Result<()> {
        match std::fs::read(self.state.join(VERDICT_FILE)) {
            Ok(text) => self.verdict = Some(serde_json::from_slice(&text)?),
            Err(_) => self.error = Some(process.log_tail(20)),
        }
        if self.has_passed() && !keep {
            std::fs::remove_dir_all(&self.state)?;
        }
        Ok(())
    }

    fn has_passed(&self) -> bool {
        let verdict = self.verdict.as_ref();
        verdict.is_some_and(|it| it.outcome != Outcome::Failed)
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.scenario)?;
        if let Some(seed) = self.seed {
            write!(f, " --seed {seed} ({})", self.faults)?;
        }
        write!(f, ", proxy_write_ack {}: ", self.write_ack)?;
        let Some(verdict) = &self.verdict else {
            return write!(f, "ERROR: {}", self.error.as_deref().unwrap_or(""));
        };
        let (outcome, seconds) = (verdict.outcome.text(), verdict.recovery_ms / 1000);
        let (lost, all) = (verdict.lost, verdict.acknowledged);
        write!(
            f,
            "{outcome}; {lost} of {all} writes lost; recovery {seconds} s"
        )?;
        if verdict.excused.len() > 1 {
            for (excuse, writes) in &verdict.excused {
                write!(f, "; {}: {writes}", excuse.text())?;
            }
        }
        if let Some(ending) = verdict.ending {
            write!(f, "; final status: {}", ending.text())?;
        }
        let mut broken = verdict.broken.iter();
        broken.try_for_each(|text| write!(f, "\n    {text}"))
    }
}

impl Runs {
    /// Whether a run broke a promise.
    pub(super) fn has_failure(&self) -> bool {
        let mut judged = self.runs.iter().filter(|run| run.verdict.is_some());
        judged.any(|run| !run.has_passed())
    }

    /// Whether a run could not be carried out.
    pub(super) fn has_error(&self) -> bool {
        self.runs.iter().any(|run| run.error.is_some())
    }
}

impl fmt::Display for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [
            Run {
                verdict: Some(verdict),
                ..
            },
        ] = self.runs.as_slice()
        {
            writeln!(f, "{}", verdict.timeline.join("\n"))?;
        }
        let mut counts: BTreeMap<_, (u64, u64, u64)> = BTreeMap::new();
        for run in &self.runs {
            let verdict = run.verdict.as_ref();
            let key = (
                run.scenario,
                run.write_ack.to_string(),
                verdict.map(|it| it.outcome),
                verdict.and_then(|it| it.ending),
            );
            let (runs, lost, slowest) = counts.entry(key).or_default();
            *runs += 1;
            *lost += verdict.map_or(0, |it| it.lost);
            *slowest = verdict.map_or(0, |it| it.recovery_ms).max(*slowest);
        }
        let header =
            "scenario,proxy_write_ack,outcome,final status,runs,writes lost,slowest recovery";
        let mut shown = table(&header.split(',').collect::<Vec<_>>());
        for ((scenario, write_ack, outcome, ending), (runs, lost, slowest)) in counts {
            shown.add_row([
                scenario.to_owned(),
                write_ack,
                outcome.map_or("ERROR", Outcome::text).to_owned(),
                ending.map_or("", Ending::text).to_owned(),
                runs.to_string(),
                lost.to_string(),
                format!("{} s", slowest / 1000),
            ]);
        }
        writeln!(f, "{shown}")?;
        for run in self.runs.iter().filter(|run| !run.has_passed()) {
            writeln!(f, "{run}\n    logs: {}", run.state.display())?;
        }
        f.write_str(match (self.has_failure(), self.has_error()) {
            (true, _) => "FAIL",
            (false, true) => "ERROR",
            (false, false) => "PASS",
        })
    }
}
