//! What the servers, the proxies and the sentinels answered last.

pub(crate) mod aged;
pub(crate) mod fsync;
pub(crate) mod identities;
mod lacking;
mod movers;
pub(crate) mod names;
mod operations;
mod pace;
mod probes;
pub(crate) mod spares;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use codis_core::api::{
    Overload, ProxyProtections, ProxyReport, ProxyStats, SentinelStats, ServerStats,
};
use codis_core::series::Commands;
use codis_core::sickness::Sickness;
use codis_core::time::Time;
use codis_findings::{CheckedCertificate, LostWrites};
use tokio::sync::Notify;

pub(crate) use pace::Pace;

use self::aged::{Answers, Outcome, PeerStats};
use self::lacking::Lacking;
use self::movers::Movers;
use self::names::Names;
use codis_core::api::ClientPorts;
use codis_core::defaults::ReadSettings;
use codis_core::in_sync::InSyncSet;
use codis_core::model::Proxy;
use codis_core::release::Release;
use codis_runtime::peer::{Fields, Info};
use codis_topom::Cluster;

/// How long a codis-ha counts as running after it read the statistics. By default it reads them
/// every five seconds.
const SUPERVISED_FOR: Duration = Duration::from_secs(60);

/// The reads of a proxy that says only that they need no lease, or that is of Codis 3.2.
const UNLEASED: ReadSettings = ReadSettings {
    lease: Some(false),
    ack: Some(false),
};

/// The last answers.
#[derive(Debug, Default)]
pub(crate) struct Polls {
    pace: Pace,
    servers: Mutex<Answers<Info>>,
    /// The spares and the retired servers.
    idle: Mutex<BTreeMap<String, spares::Idle>>,
    coordinators: Mutex<Vec<codis_findings::CoordinatorMember>>,
    proxies: Mutex<Answers<ProxyStats>>,
    sentinels: Mutex<Answers<SentinelStats>>,
    /// By which other addresses the servers are known.
    names: Names,
    /// Commands that servers do not have.
    lacking: Mutex<BTreeMap<String, Lacking>>,
    /// Servers that can move slots.
    movers: Movers,
    /// When a codis-ha last read the statistics.
    supervised: Mutex<Option<Instant>>,
    /// Notified after each poll of a sentinel, by its address.
    asked: Mutex<BTreeMap<String, Arc<Notify>>>,
    losses: Mutex<Vec<LostWrites>>,
    /// Those of promotions that no sentinel has recorded.
    own_losses: Mutex<Vec<LostWrites>>,
    unbound: Mutex<Vec<codis_findings::Unbound>>,
    setting_differences: Mutex<Vec<codis_findings::SettingDiffers>>,
    syncs_each_write: Mutex<BTreeMap<u32, bool>>,
    /// When each standby has last called.
    standbys: Mutex<BTreeMap<String, tokio::time::Instant>>,
    /// The standby that has just offered to lead.
    offer: Mutex<Option<String>>,
    /// Those of this dashboard and the proxies.
    certificates: Mutex<Vec<CheckedCertificate>>,
    /// By the admin address of a proxy or a dashboard.
    failed_probes: Mutex<BTreeMap<String, Vec<codis_core::probes::Failure>>>,
    notes: Mutex<Notes>,
}

/// What a proxy reports only to its dashboard.
#[derive(Clone, Debug)]
pub(crate) struct ProxyDetails {
    pub(crate) release: Release,
    pub(crate) version: Option<String>,
    pub(crate) overloads: Option<Vec<Overload>>,
    pub(crate) client_ports: ClientPorts,
    pub(crate) users_digest: Option<String>,
    pub(crate) reads: Option<ReadSettings>,
}

/// What the probes besides the regular polls have found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// The processes whose replies are often late, by address.
    pub(crate) slow: BTreeMap<String, Sickness>,
    /// The learners and observers of the coordinator. One that is down cannot say so.
    pub(crate) non_voters: BTreeSet<String>,
    /// Another dashboard that manages the proxies.
    pub(crate) rival: Option<String>,
    /// The running proxies that a recovery has left out of the records.
    pub(crate) unlisted_proxies: Vec<String>,
    /// The servers and sentinels that refuse this dashboard's commands of the order fence.
    pub(crate) unfenced: BTreeMap<String, codis_core::orders::Refusal>,
    /// The servers whose pending sync action an operator has forced. The next leader does not know
    /// them, and checks those actions like any other.
    pub(crate) forced_syncs: BTreeSet<String>,
    /// How each server has last been seen to sync, by address.
    fsync: BTreeMap<String, fsync::Fsync>,
    /// The certificate that each server and sentinel has shown to its last probe.
    pub(crate) certificates: BTreeMap<String, CheckedCertificate>,
    /// By the token of the proxy.
    pub(crate) proxies: BTreeMap<String, ProxyDetails>,
    /// The servers that do not answer, although their kernel does.
    pub(crate) listening: BTreeSet<String>,
    /// The files of each server that uses TLS.
    pub(crate) server_files: BTreeMap<String, codis_findings::ServerFiles>,
    /// The sentinels that were removed by force, and still monitor the product.
    pub(crate) removed_sentinels: Vec<String>,
}

impl Polls {
    pub(crate) fn notes(&self) -> MutexGuard<'_, Notes> {
        held(&self.notes)
    }

    /// When peers are asked.
    pub(crate) const fn pace(&self) -> &Pace {
        &self.pace
    }

    /// Drops what is known of peers that are no longer on record.
    pub(crate) fn retain(&self, cluster: &Cluster) {
        held(&self.setting_differences).retain(|it| cluster.find_server(&it.server).is_some());
        held(&self.syncs_each_write).retain(|group, _| cluster.group(*group).is_ok());
        let servers = cluster.groups().flat_map(|group| &group.servers);
        let servers: BTreeSet<&str> = servers.map(|server| server.addr.as_str()).collect();
        held(&self.servers).retain(|addr| servers.contains(addr));
        (self.notes().fsync).retain(|addr, _| servers.contains(addr.as_str()));
        held(&self.idle).retain(|addr, _| cluster.placement().idle().any(|it| it == addr));
        self.names.retain(|addr| servers.contains(addr));
        held(&self.lacking).retain(|addr, _| servers.contains(addr.as_str()));
        held(&self.proxies).retain(|token| cluster.proxy(token).is_ok());
        (self.notes().proxies).retain(|token, _| cluster.proxy(token).is_ok());
        let sentinels = &cluster.sentinel().servers;
        held(&self.sentinels).retain(|addr| sentinels.iter().any(|known| known == addr));
        held(&self.asked).retain(|addr, _| sentinels.contains(addr));
    }

    /// Stores the outcome of a server's poll that began at `asked`.
    pub(crate) fn handle_server(&self, addr: &str, outcome: Outcome<Info>, asked: Instant) {
        held(&self.servers).insert_asked(addr, outcome, unixtime(), asked);
    }

    /// Stores the outcome of a sentinel's poll.
    pub(crate) fn handle_sentinel(&self, addr: &str, outcome: Outcome<SentinelStats>) {
        if let Ok(stats) = &outcome {
            self.learn(stats);
        }
        held(&self.sentinels).insert(addr, outcome, unixtime());
        self.sentinel_asked(addr).notify_one();
    }

    /// Returns the statistics by server address for a client, and speeds up the polls.
    pub(crate) fn servers(&self) -> BTreeMap<String, ServerStats> {
        self.pace.handle_read();
        self.figures()
    }

    /// Returns them for internal use, without speeding up the polls.
    pub(crate) fn figures(&self) -> BTreeMap<String, ServerStats> {
        let answers = held(&self.servers).clone();
        let mut shown = answers.shown();
        shown.values_mut().for_each(|one| self.name_master(one));
        shown
    }

    /// Records the user agent of a client that reads the statistics. A codis-ha that only observes
    /// has another name.
    pub(crate) fn handle_reader(&self, agent: Option<&str>) {
        if agent.is_some_and(|agent| agent.starts_with("codis-ha/")) {
            *held(&self.supervised) = Some(Instant::now());
        }
    }

    /// Whether a codis-ha watches the product.
    pub(crate) fn has_supervisor(&self) -> bool {
        held(&self.supervised).is_some_and(|at| at.elapsed() < SUPERVISED_FOR)
    }

    /// Recent failovers that lost writes.
    pub(crate) fn losses(&self) -> Vec<LostWrites> {
        let (now, mut own) = (unixtime(), held(&self.own_losses));
        own.retain(|it| now.abs_diff(it.at) < codis_findings::LOSS_SHOWN_FOR.as_secs());
        [&held(&self.losses)[..], &own].concat()
    }

    /// Records the loss of a promotion that the dashboard has made itself.
    pub(crate) fn add_loss(&self, loss: LostWrites) {
        held(&self.own_losses).push(loss);
    }

    /// Replaces them.
    pub(crate) fn set_losses(&self, losses: Vec<LostWrites>) {
        *held(&self.losses) = losses;
    }

    /// Returns the last check of the TLS certificates.
    pub(crate) fn certificates(&self) -> Vec<CheckedCertificate> {
        let mut all = held(&self.certificates).clone();
        all.extend(self.notes().certificates.values().cloned());
        all
    }

    /// Replaces that of this dashboard and the proxies.
    pub(crate) fn set_certificates(&self, checked: Vec<CheckedCertificate>) {
        *held(&self.certificates) = checked;
    }

    /// By proxy token.
    pub(crate) fn proxies(&self) -> BTreeMap<String, ProxyReport> {
        let answers = held(&self.proxies).clone();
        answers.shown()
    }

    /// Returns the command counter of each server that answers, by address.
    pub(crate) fn commands(&self) -> BTreeMap<String, Commands> {
        let servers = held(&self.servers).clone();
        let counters = servers.answering().filter_map(|(addr, info, at)| {
            let total = info.field("total_commands_processed")?.parse().ok()?;
            let at = Time::from_origin(self.pace.elapsed_at(at));
            Some((addr.clone(), Commands { at, total }))
        });
        counters.collect()
    }

    /// Returns how many requests the proxies that answer are holding.
    pub(crate) fn held_requests(&self) -> u64 {
        let proxies = held(&self.proxies);
        let traffic = proxies.answering().flat_map(|(_, it, _)| &it.traffic);
        traffic.map(|it| it.held).sum()
    }

    /// Returns whether the last poll of a proxy has succeeded; `None` before the first.
    pub(crate) fn proxy_answers(&self, token: &str) -> Option<bool> {
        let proxies = held(&self.proxies);
        proxies
            .knows(token)
            .then(|| proxies.newest(token).is_some())
    }

    /// Returns for how long a proxy has not answered, if its last poll has failed.
    pub(crate) fn proxy_silence(&self, token: &str) -> Option<std::time::Duration> {
        let proxies = held(&self.proxies);
        let heard = proxies.heard(token)?;
        proxies.newest(token).is_none().then(|| heard.elapsed())
    }

    /// Returns the masters and epochs of a proxy, unless its last poll failed.
    pub(crate) fn proxy_masters(&self, token: &str) -> Option<codis_core::api::ProxySentinels> {
        Some(held(&self.proxies).newest(token)?.sentinels.clone())
    }

    /// Stores the outcome of a proxy's poll.
    pub(crate) fn handle_proxy(&self, token: &str, outcome: Outcome<ProxyStats>) {
        held(&self.proxies).insert(token, outcome, unixtime());
    }

    /// Moves the members that only a dashboard may see from a proxy's statistics into the notes.
    pub(crate) fn take_details(&self, proxy: &Proxy, stats: &mut ProxyStats) {
        self.set_failed_probes(&proxy.admin_addr, stats.failed_probes.take());
        let unleased = (stats.leases_reads.take() == Some(false)).then_some(UNLEASED);
        let details = ProxyDetails {
            release: Release::of_proxy(stats),
            version: stats.version.take(),
            overloads: stats.overloads.take(),
            client_ports: stats.client_ports.take().unwrap_or_default(),
            users_digest: stats.users_digest.take(),
            reads: stats.reads.take().or(unleased),
        };
        self.notes().proxies.insert(proxy.token.clone(), details);
    }

    /// Returns the addresses of the proxies and sentinels whose last answers are too old a release.
    pub(crate) fn too_old(&self, cluster: &Cluster) -> BTreeSet<String> {
        let release = |proxy: &Proxy| self.notes().proxies.get(&proxy.token).map(|it| it.release);
        let proxies = cluster
            .proxies()
            .filter(|it| release(it) == Some(Release::TooOld));
        let mut found = BTreeSet::from_iter(proxies.map(|it| it.admin_addr.clone()));
        let sentinels = held(&self.sentinels);
        let is_too_old =
            |poll: &SentinelStats| Release::of_sentinel(&poll.stats) == Release::TooOld;
        let sentinels = sentinels
            .answering()
            .filter(|(_, poll, _)| is_too_old(poll));
        found.extend(sentinels.map(|(addr, ..)| addr.to_owned()));
        found
    }

    /// Returns true if a proxy on record has answered as one of Codis 3.2.
    pub(crate) fn has_foreign_proxy(&self, cluster: &Cluster) -> bool {
        let release = |proxy: &Proxy| self.notes().proxies.get(&proxy.token).map(|it| it.release);
        (cluster.proxies()).any(|it| release(it) == Some(Release::Foreign))
    }

    /// Returns the protections of the proxies that answer and are online.
    pub(crate) fn proxy_protections(&self) -> Vec<ProxyProtections> {
        let reported = self.notes().proxies.clone();
        let proxies = held(&self.proxies);
        let online = proxies.answering().filter(|(_, stats, _)| stats.online);
        let protections = online.map(|(token, stats, _)| {
            // A proxy of Codis 3.2 has no traffic, and no leases.
            let of_codis = stats.traffic.is_none().then_some(UNLEASED);
            ProxyProtections {
                has_leases: !stats.sentinels.leases.is_empty(),
                reads: reported.get(token).and_then(|it| it.reads).or(of_codis),
            }
        });
        protections.collect()
    }

    /// By sentinel address.
    pub(crate) fn sentinels(&self) -> BTreeMap<String, SentinelStats> {
        let answers = held(&self.sentinels).clone();
        answers.shown()
    }

    /// Returns the memory limit that a server last reported, even if it hangs now.
    pub(crate) fn maxmemory(&self, addr: &str) -> Option<u64> {
        let servers = held(&self.servers);
        let fields = servers.get(addr)?.fields();
        fields.get("maxmemory")?.parse().ok()
    }

    /// Returns the `INFO` of a server, unless its last poll failed.
    pub(crate) fn server(&self, addr: &str) -> Option<Fields> {
        let servers = held(&self.servers);
        servers.newest(addr).map(Info::fields)
    }

    /// Like [`Self::server`], without a copy.
    pub(crate) fn info(&self, addr: &str) -> Option<Arc<Info>> {
        held(&self.servers).shared(addr)
    }

    /// Like [`Self::server`], but returns only the fields whose names have this prefix.
    pub(crate) fn fields_with(&self, addr: &str, prefix: &str) -> Option<Fields> {
        let info = held(&self.servers).shared(addr)?;
        let lines = info.text().lines().filter(|it| it.starts_with(prefix));
        let fields = lines.filter_map(|it| it.split_once(':'));
        Some(
            fields
                .map(|it| (it.0.to_owned(), it.1.to_owned()))
                .collect(),
        )
    }

    /// The last answer of one sentinel, unless it failed to give one.
    pub(crate) fn sentinel(&self, addr: &str) -> Option<SentinelStats> {
        let sentinels = held(&self.sentinels);
        sentinels.newest(addr).cloned()
    }

    /// Like [`Self::sentinel`], without a copy.
    pub(crate) fn shared_sentinel(&self, addr: &str) -> Option<Arc<SentinelStats>> {
        held(&self.sentinels).shared(addr)
    }

    /// Returns whether a sentinel reports the in-sync set of this monitor as empty; `None` if none
    /// reports a set.
    pub(crate) fn is_set_empty(&self, monitor: &str) -> Option<bool> {
        let sentinels = held(&self.sentinels);
        let sets = sentinels.answering().filter_map(|(_, stats, _)| {
            let set = stats.sentinel.get(monitor)?.master.get("in-sync-set")?;
            set.parse::<InSyncSet>().ok()
        });
        sets.map(|set| set.members.is_empty()).max()
    }

    /// Returns the in-sync set with the highest epoch that a sentinel reports for this monitor.
    pub(crate) fn newest_set(&self, monitor: &str) -> Option<InSyncSet> {
        let sentinels = held(&self.sentinels);
        let sets = sentinels.answering().filter_map(|(_, stats, _)| {
            let fields = &stats.sentinel.get(monitor)?.master;
            let epoch: u64 = fields.get("config-epoch")?.parse().ok()?;
            Some((epoch, fields.get("in-sync-set")?.parse().ok()?))
        });
        sets.max_by_key(|it| it.0).map(|it| it.1)
    }

    /// Returns the signal for each poll of this sentinel, successful or not. It has one waiter.
    pub(crate) fn sentinel_asked(&self, addr: &str) -> Arc<Notify> {
        held(&self.asked)
            .entry(addr.to_owned())
            .or_default()
            .clone()
    }

    /// Returns the run id that a server last reported.
    pub(crate) fn run_id(&self, addr: &str) -> Option<String> {
        let servers = held(&self.servers);
        servers.get(addr)?.field("run_id").map(str::to_owned)
    }

    /// The server that has a run id.
    pub(crate) fn server_of(&self, run_id: &str) -> Option<String> {
        let servers = held(&self.servers);
        let has = |info: &Info| info.field("run_id") == Some(run_id);
        let found = servers.good().find(|(_, info)| has(info));
        found.map(|(addr, _)| addr.clone())
    }

    /// How many do not answer, and for how long.
    pub(crate) fn silence(&self) -> [Silence; 3] {
        fn of<F: PeerStats>(kind: &'static str, answers: &Answers<F>) -> Silence {
            Silence {
                kind,
                stale: answers.stale(),
                oldest: answers.oldest(),
            }
        }
        [
            of("server", &held(&self.servers)),
            of("proxy", &held(&self.proxies)),
            of("sentinel", &held(&self.sentinels)),
        ]
    }

    /// Returns the number of worker stalls by token, for the proxies that report it.
    pub(crate) fn stalls(&self) -> BTreeMap<String, u64> {
        let proxies = held(&self.proxies);
        let stalls = proxies
            .good()
            .filter(|(_, stats)| stats.stall_fence)
            .map(|(token, stats)| (token.clone(), stats.stalls));
        stalls.collect()
    }
}

/// The peers of one kind that do not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Silence {
    /// `server`, `proxy` or `sentinel`.
    pub kind: &'static str,
    /// How many do not answer.
    pub stale: usize,
    /// How long ago the one that answered longest ago did, stale or not.
    pub oldest: Option<Duration>,
}

fn held<T>(polls: &Mutex<T>) -> MutexGuard<'_, T> {
    polls.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Seconds since 1970, for people.
pub(crate) fn unixtime() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}
