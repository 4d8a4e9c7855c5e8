//! The results and statistics of runs.

use std::time::Duration;

use crate::check::Violation;
use crate::profile::Profile;
use crate::sabotage::Sabotage;

/// The result of one run.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    pub profile: Profile,
    /// The deliberate defect, if any.
    pub sabotage: Sabotage,
    /// A hash of the trace, equal for equal runs; `None` if the trace was only counted.
    pub digest: Option<u64>,
    pub stats: Stats,
    /// The first rule that was broken.
    pub violation: Option<Violation>,
}

impl Outcome {
    /// The command that repeats the run and prints its trace.
    pub fn replay(&self) -> String {
        let (seed, profile) = (self.seed, self.profile);
        let command =
            format!("cargo run -p codis-sim --bin sim -- replay {seed} --profile {profile}");
        match self.sabotage.fix() {
            Some(fix) => format!("{command} --without {fix}"),
            None => command,
        }
    }
}

/// What one run did.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Servers ordered to become master.
    pub failovers: u64,
    /// Failovers tried.
    pub elections: u64,
    /// Processes that died.
    pub crashes: u64,
    /// Faults that were injected.
    pub faults: u64,
    /// Orders that made a sentinel forget servers and peers.
    pub forgotten: u64,
    /// Packets sent.
    pub messages: u64,
    /// Messages lost, doubled or reordered.
    pub mangled: u64,
    /// Lines of the trace.
    pub lines: u64,
    /// Commands that made the current master a replica.
    pub demoted: u64,
    /// Epochs that a stock sentinel claimed without enough votes, or assigned to a second address.
    pub forked: u64,
    /// Runs in which a stock sentinel left two addresses at one epoch.
    pub unresolved: u64,
    /// The undisturbed failovers at the end of the run.
    pub last: Vec<Failover>,
    /// Times that a dashboard went online.
    pub terms: u64,
    /// Calls of dashboards.
    pub calls: u64,
    /// Commits and terms that the store accepted.
    pub commits: u64,
    /// Keys that moved.
    pub moved: u64,
    /// Requests of clients.
    pub requests: u64,
    /// Writes that were acknowledged.
    pub writes: u64,
    /// Requests that failed without being executed.
    pub failed: u64,
    /// Writes whose outcome is unknown.
    pub unknown: u64,
    /// Keys that are not checked, because a proxy lied or was unreachable for longer than its
    /// fence.
    pub tainted: u64,
    /// Migrations that reported waiting for a proxy that never resumes.
    pub blocked: u64,
    /// Servers that became masters.
    pub promoted: u64,
    /// Commands that reached a server while another dashboard led.
    pub late: u64,
    /// Orders that a pause of their sender or a relay delayed.
    pub delayed: u64,
    /// Delays that ended after a later leader had named their server.
    pub overtaken: u64,
    /// The longest time that a reverted promotion held its slots while it waited for proxies.
    pub undo_max: Duration,
    /// Slots that changed their owner.
    pub flips: u64,
    /// Servers that were started by the decision of `codis-server-start`.
    pub starts: u64,
    /// Changes of a master that lost acknowledged writes of the last moments only.
    pub small_losses: u64,
    /// Promotions that lost more.
    pub large_losses: u64,
    /// Times that an operator deleted keys from a group that had swept them before.
    pub leftovers: u64,
    /// Forced promotions that a sentinel began.
    pub forced: u64,
    /// Times that the records went back to a lower version.
    pub rollbacks: u64,
    /// Runs of `records recover`.
    pub recoveries: u64,
    /// Replacements that began.
    pub replacements: u64,
    /// Servers that replacements removed from their groups.
    pub retired: u64,
    /// Spares that returned to the pool.
    pub reused: u64,
    /// Groups whose master a switch moved to the standby zone.
    pub switches: u64,
    /// Groups that the standby zone took over.
    pub takeovers: u64,
    /// Those that lost writes, and announced since when.
    pub timed_losses: u64,
    /// Takeovers that were refused while only the link was cut.
    pub refused_takeovers: u64,
    /// Sentinels that were added to the records.
    pub added: u64,
    /// Sentinels that were removed from them.
    pub removed: u64,
    /// Jobs that consumers received.
    pub jobs: u64,
    /// Messages that subscribers received.
    pub received: u64,
    /// Transactions that called a script whose text their proxy lacked.
    pub checked_calls: u64,
    /// Scans that were completed.
    pub scans: u64,
    /// The longest time that subscribers lacked a message and stayed connected.
    pub gap_max: Duration,
    /// From the end of the faults to agreement, at most.
    pub settle_max: Duration,
    /// How long the run took on its own clock.
    pub virtual_time: Duration,
}

/// One failover with nothing else wrong.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The time from the loss of the master to the announcement of the new one.
    pub took: Duration,
    /// The down-after that is part of it.
    pub down_after: Duration,
    /// From the first O_DOWN to the first leader.
    pub decided: Duration,
    /// Elections that it took, of all candidates together.
    pub rounds: u64,
}

/// Returns a quantile of the durations: 500 is the median, 1000 the maximum.
fn permille(spans: &mut [Duration], permille: usize) -> Duration {
    spans.sort_unstable();
    let index = (spans.len() * permille).div_ceil(1000).max(1) - 1;
    spans.get(index).copied().unwrap_or_default()
}

impl Stats {
    /// Adds another run.
    pub fn add(&mut self, other: &Self) {
        self.failovers += other.failovers;
        self.elections += other.elections;
        self.crashes += other.crashes;
        self.faults += other.faults;
        self.forgotten += other.forgotten;
        self.messages += other.messages;
        self.mangled += other.mangled;
        self.lines += other.lines;
        self.demoted += other.demoted;
        self.forked += other.forked;
        self.unresolved += other.unresolved;
        self.terms += other.terms;
        self.calls += other.calls;
        self.commits += other.commits;
        self.moved += other.moved;
        self.requests += other.requests;
        self.writes += other.writes;
        self.failed += other.failed;
        self.unknown += other.unknown;
        self.tainted += other.tainted;
        self.blocked += other.blocked;
        self.promoted += other.promoted;
        self.late += other.late;
        self.delayed += other.delayed;
        self.overtaken += other.overtaken;
        self.undo_max = self.undo_max.max(other.undo_max);
        self.flips += other.flips;
        self.starts += other.starts;
        self.small_losses += other.small_losses;
        self.large_losses += other.large_losses;
        self.leftovers += other.leftovers;
        self.forced += other.forced;
        self.rollbacks += other.rollbacks;
        self.recoveries += other.recoveries;
        self.replacements += other.replacements;
        self.retired += other.retired;
        self.reused += other.reused;
        self.switches += other.switches;
        self.takeovers += other.takeovers;
        self.timed_losses += other.timed_losses;
        self.refused_takeovers += other.refused_takeovers;
        self.added += other.added;
        self.removed += other.removed;
        self.jobs += other.jobs;
        self.received += other.received;
        self.checked_calls += other.checked_calls;
        self.scans += other.scans;
        self.gap_max = self.gap_max.max(other.gap_max);
        self.last.extend_from_slice(&other.last);
        self.settle_max = self.settle_max.max(other.settle_max);
        self.virtual_time += other.virtual_time;
    }

    /// Returns the figures as headers and cells, in four tables: for all runs, and for those with
    /// undisturbed failovers, with clients, and with applications. A table that does not apply is
    /// empty.
    pub fn tables(&self) -> [Vec<(&'static str, String)>; 4] {
        let all = vec![
            ("faults", self.faults.to_string()),
            ("crashes", self.crashes.to_string()),
            ("elections", self.elections.to_string()),
            ("failovers", self.failovers.to_string()),
            ("messages", self.messages.to_string()),
            ("demoted", self.demoted.to_string()),
            ("forked", self.forked.to_string()),
            ("unresolved", self.unresolved.to_string()),
            ("settle max", millis(self.settle_max)),
        ];
        let timed = (!self.last.is_empty()).then(|| self.undisturbed());
        let served = (self.requests > 0).then(|| self.served());
        let apps = (self.jobs > 0).then(|| self.apps());
        [Some(all), timed, served, apps].map(Option::unwrap_or_default)
    }

    fn apps(&self) -> Vec<(&'static str, String)> {
        vec![
            ("jobs", self.jobs.to_string()),
            ("received", self.received.to_string()),
            ("checked calls", self.checked_calls.to_string()),
            ("scans", self.scans.to_string()),
            ("gap max", millis(self.gap_max)),
        ]
    }

    fn served(&self) -> Vec<(&'static str, String)> {
        let counts = [
            ("terms", self.terms),
            ("commits", self.commits),
            ("flips", self.flips),
            ("keys migrated", self.moved),
            ("promoted", self.promoted),
            ("starts", self.starts),
            ("late", self.late),
            ("delayed", self.delayed),
            ("overtaken", self.overtaken),
            ("writes", self.writes),
            ("refused", self.failed),
            ("unknown", self.unknown),
            ("tainted", self.tainted),
            ("small losses", self.small_losses),
            ("large losses", self.large_losses),
            ("leftovers", self.leftovers),
            ("forced", self.forced),
            ("switches", self.switches),
            ("takeovers", self.takeovers),
            ("rollbacks", self.rollbacks),
            ("recoveries", self.recoveries),
            ("added", self.added),
            ("removed", self.removed),
        ];
        counts.map(|(head, count)| (head, count.to_string())).into()
    }

    /// How the failovers went that nothing else disturbed: how many needed more than one round,
    /// and in milliseconds the time to promotion beyond down-after, and from O_DOWN to a leader.
    fn undisturbed(&self) -> Vec<(&'static str, String)> {
        let last = &self.last;
        let again = last.iter().filter(|failover| failover.rounds > 1).count();
        let share = again as f64 * 100.0 / (last.len().max(1)) as f64;
        let rounds = last.iter().map(|failover| failover.rounds).max();
        let over = |it: &Failover| it.took.saturating_sub(it.down_after);
        let mut promoted: Vec<Duration> = last.iter().map(over).collect();
        let mut elected: Vec<Duration> = last.iter().map(|it| it.decided).collect();
        vec![
            ("undisturbed", last.len().to_string()),
            ("rounds > 1", format!("{share:.1} %")),
            ("rounds max", rounds.unwrap_or(0).to_string()),
            ("promoted p50", millis(permille(&mut promoted, 500))),
            ("p99", millis(permille(&mut promoted, 990))),
            ("max", millis(permille(&mut promoted, 1000))),
            ("elected p50", millis(permille(&mut elected, 500))),
            ("p99", millis(permille(&mut elected, 990))),
            ("max", millis(permille(&mut elected, 1000))),
        ]
    }
}

fn millis(span: Duration) -> String {
    span.as_millis().to_string()
}
