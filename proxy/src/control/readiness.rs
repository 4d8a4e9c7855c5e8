//! `/ready`, and the reasons why writes fail: gathers the facts for [`judge`].
//!
//! Each master is checked once a second, from the workers' existing traffic. Only a master that has
//! sent them no reply gets a `PING`, on a separate connection.

pub(crate) mod judge;
mod shed;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use codis_core::api::Problem;
use codis_core::api::{Limited, Usage};
use codis_core::guard::Reads;
use codis_core::resp::encode_command;
use codis_core::time::Time;
use codis_runtime::beat;
use codis_runtime::tls;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use super::Control;
use crate::data::backend::{dial, retry};
use crate::data::stats::metrics::{LinkMetrics, Refusal};
use crate::route::Route;
use judge::{Finding, Judge, Traffic, finding};

/// How often a master is checked, and how long it may take to answer.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// How often leases and routes are checked.
const TICK: Duration = Duration::from_millis(250);
/// For how long a refused write is reported.
const REFUSAL_SHOWN: Duration = Duration::from_secs(3);
/// The most reasons in the body of `/ready`.
const REASONS_MAX: usize = 8;

impl Control {
    pub(super) fn judge(&self) -> MutexGuard<'_, Judge> {
        self.judge.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn uptime(&self) -> Time {
        Time::from_origin(self.shared.origin.elapsed())
    }

    /// Returns whether a balancer should send reads and writes here.
    ///
    /// # Errors
    /// Why not.
    pub fn readiness(&self) -> Result<(), String> {
        self.readiness_for(Traffic::All)
    }

    /// Returns whether a balancer should send this traffic here.
    ///
    /// # Errors
    /// Why not.
    pub(crate) fn readiness_for(&self, traffic: Traffic) -> Result<(), String> {
        self.check_serving()?;
        if self.membership.borrow().is_drained {
            let why = "its host is drained (codis-admin host resume), or in a standby zone";
            return Err(why.to_owned());
        }
        let findings = self.findings();
        let refusing = findings.iter().filter(|it| it.refuses.contains(&traffic));
        describe(refusing.map(|it| &it.problem)).map_or(Ok(()), Err)
    }

    /// Returns true if this proxy would be ready with fewer clients.
    pub(super) fn is_ready_or_full(&self) -> bool {
        let is_harmless = |it: &Finding| it.refuses.is_empty() || it.problem.reason == judge::FULL;
        self.findings().iter().all(is_harmless) && self.check_serving().is_ok()
    }

    /// Returns why writes through this proxy fail.
    pub fn problems(&self) -> Vec<Problem> {
        self.findings().into_iter().map(|it| it.problem).collect()
    }

    /// Returns the lines that follow `ready` in the body of `/ready`.
    pub(crate) fn remarks(&self) -> Option<String> {
        let failing = describe(self.problems().iter()).map(|why| format!("writes fail: {why}"));
        let lines: Vec<String> = self.remark().into_iter().chain(failing).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    fn masters(&self) -> BTreeMap<u32, String> {
        let mut masters = BTreeMap::new();
        let table = self.shared.table.load();
        let owners = |it: &Route| {
            (
                it.master,
                it.wire.backend_addr_group_id,
                it.wire.migrate_from_group_id,
            )
        };
        for range in table.routes.chunk_by(|a, b| owners(a) == owners(b)) {
            let slot = &range[0].wire;
            let owner = (slot.backend_addr_group_id, &slot.backend_addr);
            for (group, address) in [owner, (slot.migrate_from_group_id, &slot.migrate_from)] {
                if !address.is_empty() {
                    masters.entry(group).or_insert_with(|| address.clone());
                }
            }
        }
        masters
    }

    /// Returns the number of clients that count against `proxy_max_clients`.
    fn present_clients(&self) -> usize {
        let alive = self.shared.alive.load(Ordering::Relaxed);
        alive.saturating_sub(self.shared.departed.load(Ordering::Relaxed))
    }

    /// Returns the use of each resource, with the limit at which clients are refused.
    pub(super) fn usage(&self) -> Vec<Usage> {
        let mut all = codis_runtime::usage::last();
        for files in all.iter_mut().filter(|it| it.of == Limited::Files) {
            files.limit = crate::data::files_for_clients(files.limit);
        }
        all.push(Usage {
            of: Limited::Connections,
            used: self.present_clients() as u64,
            limit: self.settings().proxy_max_clients as u64,
        });
        all
    }

    fn findings(&self) -> Vec<Finding> {
        let (now, masters, leases) = (self.uptime(), self.masters(), self.leases.words());
        let was_sync = self.leases.was_sync(self.settings().ha_cache_alone);
        let reads_need_lease = self.settings().reads().promise(was_sync) != Reads::Unleased;
        let mut findings = self.judge().judge(now, &masters, &leases, reads_need_lease);
        for group in self.leases.short_groups() {
            let text = "fewer replicas are in sync than ha_min_sync requires (NOREPLICAS)";
            findings.push(finding("noreplicas", group, text.to_owned(), &[]));
        }
        let has_cause = !findings.is_empty();
        if self.settings().demands_read_acks() {
            findings.extend(self.leases.groups_without_set().map(judge::no_set));
        }
        let clients = self.present_clients();
        findings.extend(judge::full(clients, self.settings().proxy_max_clients));
        findings.extend(self.usage().into_iter().find_map(judge::out_of_files));
        findings.extend(self.shared.pause.left(true).and_then(judge::paused));
        let refusals = self.shared.refusals.since(now.before(REFUSAL_SHOWN));
        for (address, refusal) in refusals {
            let group = masters.iter().find(|(_, master)| **master == address);
            let (group, text) = match group {
                Some((group, _)) => (*group, format!("master {address} {}", refusal.text())),
                // Slots are also held during an election, and then the cause is listed already.
                None if refusal == Refusal::SlotLocked && !has_cause => {
                    (0, refusal.text().to_owned())
                }
                None => continue,
            };
            findings.push(finding(refusal.reason(), group, text, &[]));
        }
        findings
    }

    /// Keeps one task that checks each master. The tasks end when this future is dropped.
    pub(crate) async fn check_masters(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        let mut checked: BTreeMap<(u32, String), AbortHandle> = BTreeMap::new();
        let mut slot_failures = 0;
        loop {
            let masters = self.masters();
            checked.retain(|(group, address), task| {
                let is_master = masters.get(group) == Some(address);
                if !is_master {
                    task.abort();
                }
                is_master
            });
            while tasks.try_join_next().is_some() {}
            for master in masters {
                let start =
                    |master: &(u32, String)| tasks.spawn(self.clone().check_master(master.clone()));
                checked.entry(master).or_insert_with_key(start);
            }
            let failures =
                self.metrics.sum(|c| &c.slot_timeouts) + self.metrics.sum(|c| &c.slot_refusals);
            if std::mem::replace(&mut slot_failures, failures) < failures {
                let refusals = &self.shared.refusals;
                refusals.note("", Refusal::SlotLocked, self.uptime());
            }
            // This also lets the grace period of a lease run while no balancer asks.
            self.update_standing();
            beat::next(TICK).await;
        }
    }

    async fn check_master(self: Arc<Self>, (group, address): (u32, String)) {
        let (mut stream, mut replies) = (None, 0);
        loop {
            let began = Instant::now();
            let before = self.judge().view(self.uptime(), group);
            let links = self.shared.started().flat_map(|port| port.links());
            let links: Vec<Arc<LinkMetrics>> = links.filter(|it| *it.address == address).collect();
            let total = links.iter().map(|link| link.replies.get()).sum::<u64>();
            let is_idle = std::mem::replace(&mut replies, total) == total;
            let has_sentinels = self.judge().has_sentinels();
            let result = match links.iter().find_map(|link| link.failure()) {
                Some(why) => Err(why),
                None if is_idle && has_sentinels => {
                    let has_link = links.iter().any(|link| link.up.get() > 0);
                    let pinged = self.ping(&address, &mut stream, has_link);
                    let pinged = timeout(CHECK_PERIOD, pinged).await;
                    pinged.unwrap_or_else(|_| Err("i/o timeout".to_owned()))
                }
                None => Ok(()),
            };
            // A failure counts when the next check repeats it, which must not be at once.
            let next = match result {
                Ok(()) => beat::after(began, CHECK_PERIOD),
                Err(_) => began + CHECK_PERIOD,
            };
            let now = self.uptime();
            self.judge()
                .handle_check(now, (group, &address), before, result);
            sleep_until(next).await;
        }
    }

    /// Sends `PING`. `kept` holds the connection only while no reply is outstanding.
    async fn ping(
        &self,
        address: &str,
        kept: &mut Option<tls::Stream>,
        has_link: bool,
    ) -> Result<(), String> {
        let (mut request, mut count) = (Vec::new(), 1);
        let login = self.settings().server_login();
        if let Some(auth) = login.command().filter(|_| kept.is_none()) {
            encode_command(&mut request, &auth);
            count += 1;
        }
        encode_command(&mut request, &["PING"]);
        let mut stream = match kept.take() {
            Some(stream) => stream,
            None => dial::connect(address, self.settings())
                .await
                .map_err(|error| error.to_string())?,
        };
        let sent = stream.send(&request).await;
        sent.map_err(|error| error.to_string())?;
        let mut buf = BytesMut::new();
        for _ in 0..count {
            let reply = dial::read_reply(&mut stream, &mut buf).await?;
            if !retry::is_alive(&reply) {
                // A server at maxclients still serves the connections that it has.
                let why = String::from_utf8_lossy(&reply).trim().to_owned();
                return if has_link { Ok(()) } else { Err(why) };
            }
            if let Some(refusal) = Refusal::of(&reply) {
                self.shared.refusals.note(address, refusal, self.uptime());
            }
        }
        *kept = Some(stream);
        Ok(())
    }
}

fn describe<'a>(problems: impl Iterator<Item = &'a Problem>) -> Option<String> {
    let line = |problem: &Problem| match problem.group {
        0 => problem.text.clone(),
        group => format!("group {group}: {}", problem.text),
    };
    let lines: Vec<String> = problems.take(REASONS_MAX).map(line).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}
