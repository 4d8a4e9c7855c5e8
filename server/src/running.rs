//! `--hand-over` and `--ready`, which ask the sentinels about a server that is running.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_core::addr::Addr;
use codis_core::identity::ServerId;
use codis_core::topology::Topology;
use codis_runtime::peer::Error;
use codis_runtime::peer::{Login, Peer};
use codis_runtime::sentinels::connect;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::ask::Question;
use crate::endpoint::Endpoint;
use crate::local::{Local, Log, REWRITE_PREFIX};

/// How long a hand-over may delay the stop.
const HAND_OVER_MAX: Duration = Duration::from_secs(15);
/// How long it may wait afterwards for another server to save its copy.
const SAVE_MAX: Duration = Duration::from_secs(240);
/// How long a sentinel may take to answer, and the server to accept a connection.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long the sentinels may take to accept a switchover.
const ORDER_MAX: Duration = Duration::from_secs(5);
/// How long a replica with a link may take to rejoin the in-sync set. After a full sync it can
/// leave the set again, because Redis sends it no write until its next acknowledgement.
const REJOIN_MAX: Duration = Duration::from_secs(8);
/// Within this time, a sentinel that has voted for one candidate is free to vote for another.
const VOTE_BINDS: Duration = Duration::from_millis(500);
/// How often an aborted switchover is repeated. Each attempt can pause writes for a second.
const RETRIES_MAX: u32 = 4;
/// A file that has not grown for this long is no longer being written.
const REWRITE_AGE_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
/// How long the proxies get to follow the new master.
const FOLLOW: Duration = Duration::from_secs(1);

/// The switchover of this group has ended without a promotion.
#[derive(Debug, thiserror::Error)]
#[error("the switchover of {0} was aborted: see codis-admin failovers")]
struct Aborted(String);

/// A server that may be running.
pub(crate) struct Running {
    pub(crate) endpoint: Endpoint,
    pub(crate) id: Option<ServerId>,
    /// Its file shows a master that is not parked.
    pub(crate) is_open_master: bool,
    pub(crate) question: Option<Question>,
    pub(crate) local: Local,
    /// Its login at the other servers of its group.
    pub(crate) login: Login,
}

/// The server's group at the sentinel that has the newest epoch.
struct Found {
    sentinel: Peer,
    group: Topology,
    own: BTreeSet<Addr>,
}

impl Running {
    /// Has a replica promoted if this server is a master, and waits until another copy is on disk.
    /// Returns what happened.
    ///
    /// # Errors
    /// It is still the master.
    pub(crate) async fn hand_over(&self) -> anyhow::Result<String> {
        let switch = async || {
            let switched = timeout(HAND_OVER_MAX, self.switch_over_by_any()).await;
            switched.unwrap_or_else(|_| bail!("no switchover within {HAND_OVER_MAX:?}"))
        };
        let result = switch().await;
        match timeout(SAVE_MAX, self.await_saved_copy()).await {
            // A replica that had just synced may be fit by now.
            Ok(true) if result.is_err() => return switch().await,
            Ok(_) => {}
            Err(_) => eprintln!("no other server has its copy on disk after {SAVE_MAX:?}"),
        }
        result
    }

    /// Waits while the only other copies of the group are being saved after their sync. Returns
    /// true if it has waited.
    async fn await_saved_copy(&self) -> bool {
        if !self.listens().await {
            return false;
        }
        let Ok(Some(Found { group, own, .. })) = self.find().await else {
            return false;
        };
        let all = group
            .replicas
            .iter()
            .map(|it| &it.addr)
            .chain([&group.master]);
        let others: Vec<_> = all.filter(|it| !own.contains(it)).collect();
        let mut has_waited = false;
        loop {
            let mut saving = None;
            for addr in &others {
                match self.is_saving(addr).await {
                    Some(true) => saving = Some(addr),
                    Some(false) => return has_waited,
                    None => {}
                }
            }
            let Some(addr) = saving else {
                return has_waited;
            };
            if !std::mem::replace(&mut has_waited, true) {
                eprintln!("waiting until {addr} has written its append-only file");
            }
            sleep(FOLLOW).await;
        }
    }

    /// Returns whether a server is in the first rewrite of its process; `None` without a copy.
    async fn is_saving(&self, addr: &Addr) -> Option<bool> {
        let peer = Peer::connect_as(&addr.to_string(), &self.login, ANSWER_MAX).await;
        let info = peer.ok()?.info().await.ok()?;
        let is = |name, value| info.get(name).is_some_and(|it| it == value);
        let is_first = is("aof_rewrite_in_progress", "1") && is("aof_last_rewrite_time_sec", "-1");
        (!is("master_link_status", "down")).then_some(is_first)
    }

    async fn has_linked_replica(&self, group: &Topology) -> bool {
        for replica in &group.replicas {
            if self.is_saving(&replica.addr).await.is_some() {
                return true;
            }
        }
        false
    }

    /// Asks another sentinel if the first one stops meanwhile, and repeats an aborted switchover.
    /// That may only have lost its election: to the votes for a stopped sentinel, to the
    /// re-election that follows those, or to a change of the in-sync set.
    async fn switch_over_by_any(&self) -> anyhow::Result<String> {
        let mut retries = 0..RETRIES_MAX;
        loop {
            match self.switch_over().await {
                Err(error) if error.downcast_ref().is_some_and(is_silence) => sleep(POLL).await,
                Err(error) if error.is::<Aborted>() && retries.next().is_some() => {
                    sleep(VOTE_BINDS).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn switch_over(&self) -> anyhow::Result<String> {
        // systemd runs this after a crash too.
        if !self.listens().await {
            return Ok("the server is not running".to_owned());
        }
        let found = self
            .find()
            .await?
            .filter(|it| it.own.contains(&it.group.master));
        let Some(Found {
            mut sentinel,
            group,
            own,
        }) = found
        else {
            return Ok("the server is not the master of a group".to_owned());
        };
        let name = &group.name;
        let monitors = sentinel.masters().await?;
        let monitor = monitors.iter().find(|it| it.get("name") == Some(name));
        let pause = monitor.and_then(|it| it.get("failover-paused-until"));
        ensure!(
            pause.is_none_or(|it| it == "0"),
            "the failover of {name} is paused"
        );
        let mut order = redis::cmd("SENTINEL");
        order.arg("FAILOVER").arg(name).arg("COORDINATED");
        let deadline = Instant::now() + REJOIN_MAX;
        loop {
            match sentinel.call::<()>(&order).await {
                // The set may be changing, or another failover may replace this master.
                Err(error) if error.to_string().starts_with("INPROG") => sleep(POLL).await,
                Err(error)
                    if error.to_string().starts_with("NOGOODSLAVE")
                        && Instant::now() < deadline
                        && self.has_linked_replica(&group).await =>
                {
                    sleep(POLL).await;
                }
                ordered => {
                    break ordered
                        .with_context(|| format!("{} refuses the switchover", sentinel.addr()))?;
                }
            }
            if let Some(done) = replaced(&mut sentinel, name, &own).await?.0 {
                return Ok(done);
            }
        }
        loop {
            match replaced(&mut sentinel, name, &own).await? {
                (Some(done), _) => return Ok(done),
                (None, true) => sleep(POLL).await,
                (None, false) => bail!(Aborted(name.clone())),
            }
        }
    }

    /// Succeeds if the server is a master, or a replica that could replace its master, and has its
    /// data on disk.
    ///
    /// # Errors
    /// It is not, for this reason.
    pub(crate) async fn check_ready(&self) -> anyhow::Result<()> {
        ensure!(self.listens().await, "the server does not listen yet");
        self.check_role().await?;
        // Checked last: a replica starts to write the file when its link comes up.
        let is_writing = match self.local.connect(None).await {
            Ok((_, info)) => {
                let log = self.local.log(&info);
                let is_replica = info.get("role").is_some_and(|it| it == "slave");
                ensure!(
                    !(is_replica && log == Log::Failed),
                    "the server cannot write its append-only file"
                );
                log == Log::Writing
            }
            Err(_) => self.local.growing(REWRITE_PREFIX, REWRITE_AGE_MAX) > 0,
        };
        ensure!(
            !is_writing,
            "the server is still writing its append-only file"
        );
        Ok(())
    }

    async fn check_role(&self) -> anyhow::Result<()> {
        let found = match self.find().await {
            // Clients reach a master while the sentinels are down.
            Err(_) if self.is_open_master => None,
            found => found?,
        };
        let Some(Found { group, own, .. }) = found else {
            return Ok(());
        };
        let name = &group.name;
        if own.contains(&group.master) {
            let is_down = group.flags.iter().any(|it| it == "s_down");
            ensure!(!is_down, "the sentinels see the master of {name} as down");
            return Ok(());
        }
        let mut replicas = group.replicas.iter().filter(|it| own.contains(&it.addr));
        let is_up = |flags: &[String]| {
            flags
                .iter()
                .all(|it| it != "s_down" && it != "disconnected")
        };
        let replica = replicas.find(|it| it.link_up && is_up(&it.flags));
        let replica = replica
            .with_context(|| format!("the server does not replicate the master of {name}"))?;
        // A replica with the priority 0 never joins.
        let set = group.in_sync.as_ref().filter(|_| replica.priority > 0);
        ensure!(
            set.is_none_or(|it| it.contains(&replica.addr)),
            "the server is not in the in-sync set of {name}"
        );
        Ok(())
    }

    async fn listens(&self) -> bool {
        for addr in self.endpoint.local() {
            let connected = timeout(ANSWER_MAX, TcpStream::connect((addr.host(), addr.port())));
            if matches!(connected.await, Ok(Ok(_))) {
                return true;
            }
        }
        false
    }

    /// Returns `None` if the server is in no group that the sentinels monitor.
    async fn find(&self) -> anyhow::Result<Option<Found>> {
        let Some(question) = &self.question else {
            return Ok(None);
        };
        let mut asked = JoinSet::new();
        for addr in &question.sentinels {
            let (addr, login) = (addr.clone(), question.login.clone());
            asked.spawn(timeout(ANSWER_MAX, async move {
                let mut peer = connect(&addr, &login, ORDER_MAX).await?;
                peer.topology("*").await.map(|groups| (peer, groups))
            }));
        }
        let (mut found, mut answers, mut failure) = (Vec::new(), 0, String::new());
        for answer in asked.join_all().await.into_iter().flatten() {
            let Ok((sentinel, groups)) = answer.inspect_err(|it| failure = format!(" ({it})"))
            else {
                continue;
            };
            answers += 1;
            for group in groups {
                let own = self.own(&group).await;
                let sentinel = sentinel.clone();
                found.extend((!own.is_empty()).then_some(Found {
                    sentinel,
                    group,
                    own,
                }));
            }
        }
        let all = question.sentinels.len();
        ensure!(
            answers > all / 2,
            "{answers} of {all} sentinels answered{failure}"
        );
        Ok(found.into_iter().max_by_key(|it| it.group.epoch))
    }

    async fn own(&self, group: &Topology) -> BTreeSet<Addr> {
        if let Some(addr) = self.id.and_then(|id| group.roster.addr_of(id)) {
            return BTreeSet::from([addr.clone()]);
        }
        let listed = group
            .replicas
            .iter()
            .map(|it| &it.addr)
            .chain([&group.master]);
        let unidentified =
            listed.filter(|it| !group.roster.is_complete() && group.roster.id_at(it).is_none());
        self.endpoint.own(unidentified).await
    }
}

/// Returns a message once another server is the master, and whether a failover is in progress.
async fn replaced(
    sentinel: &mut Peer,
    name: &str,
    own: &BTreeSet<Addr>,
) -> anyhow::Result<(Option<String>, bool)> {
    let groups = sentinel.topology(name).await?;
    let group = groups
        .first()
        .with_context(|| format!("{name} is no longer monitored"))?;
    if own.contains(&group.master) {
        return Ok((None, group.failover_state != "none"));
    }
    sleep(FOLLOW).await;
    Ok((
        Some(format!("{} is the master of {name} now", group.master)),
        false,
    ))
}

const fn is_silence(error: &Error) -> bool {
    matches!(error, Error::Broken { .. } | Error::TimedOut { .. })
}
