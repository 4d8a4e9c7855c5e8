//! Asks the servers that the records list for a group whether they have a copy.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use codis_core::addr::Addr;
use codis_core::applies;
use codis_core::copy::{Lag, Mark, Receipt, Report, Unconfirmed, confirm};
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;

use crate::caveats::Accepted;
use crate::error::Error;
use crate::link::{Link, broken, field};
use crate::obstacle::Obstacle;
use crate::receipt;
use crate::request::Failure;

/// How long replicas may take to reach a mark. Clients of held slots wait that long.
const REPLICAS_MAX: Duration = Duration::from_millis(500);
/// Polls without a pause: a replica in sync needs less time than the shortest timer.
const EAGER_POLLS: u32 = 4;
const POLL: Duration = Duration::from_millis(1);

/// The records of a product, for a copier that migrates its slots.
pub trait Records: Debug + Send + Sync {
    /// Returns the replicas on record of a master.
    fn replicas(&self, master: &str) -> Vec<String>;
    /// Returns true if the group of a master owns a slot, so that proxies send it libraries.
    fn serves_slots(&self, master: &str) -> bool;
    /// Receives the mark of slots before their completion is answered.
    fn completed(&self, slots: &[SlotId], mark: &Mark);
    /// Describes why the group of a master lacks a copy, and what to do.
    fn explain(&self, master: &str, unconfirmed: &Unconfirmed) -> String;
    /// Returns the caveats that the operator has accepted.
    fn accepted(&self) -> Accepted {
        Accepted::default()
    }
    /// Receives the obstacle that ended running copies at a target, even if no request waits.
    fn stopped(&self, _target: &str, _obstacle: &Obstacle) {}
}

/// Connections to the servers that are asked. Cancel-safe.
#[derive(Debug)]
pub struct Witness {
    login: Login,
    links: BTreeMap<String, Link>,
}

impl Witness {
    /// Connects on demand, with this login.
    pub const fn new(login: Login) -> Self {
        let links = BTreeMap::new();
        Self { login, links }
    }

    /// Checks that a group has the writes up to `mark`, or without one all writes so far. Waits
    /// half a second for replicas that are behind.
    ///
    /// # Errors
    /// A server may lack them.
    pub async fn confirm(
        &mut self,
        mark: Option<&Mark>,
        master: &str,
        replicas: &[String],
    ) -> Result<(), Unconfirmed> {
        let mut report = self.ask(master).await.ok_or(Unconfirmed::Master)?;
        if mark.is_some_and(|it| confirm(it, Some(&report), &[]) == Err(Unconfirmed::History)) {
            report.receipt = self.read_receipt(master).await;
        }
        let mark = mark.unwrap_or(&report.at);
        self.wait(mark, (master, &report), replicas).await
    }

    /// Returns the mark of the copies at a target, once its replicas on record have reached it.
    pub(crate) async fn complete(
        &mut self,
        (master, report): (&str, Report),
        records: &dyn Records,
    ) -> Result<Mark, Failure> {
        let replicas = records.replicas(master);
        match self.wait(&report.at, (master, &report), &replicas).await {
            Ok(()) => Ok(report.at),
            Err(unconfirmed @ Unconfirmed::Replica(..)) => {
                Err(Failure::Late(records.explain(master, &unconfirmed)))
            }
            Err(unconfirmed) => Err(Failure::Lost(records.explain(master, &unconfirmed))),
        }
    }

    async fn wait(
        &mut self,
        mark: &Mark,
        master: (&str, &Report),
        replicas: &[String],
    ) -> Result<(), Unconfirmed> {
        let (began, mut polls) = (Instant::now(), 0);
        loop {
            let mut reports = Vec::new();
            for addr in replicas {
                reports.push((addr.clone(), self.ask_replica(addr, master).await));
            }
            match confirm(mark, Some(master.1), &reports) {
                Err(Unconfirmed::Replica(_, Lag::Behind)) if began.elapsed() < REPLICAS_MAX => {
                    polls += 1
                }
                verdict => return verdict,
            }
            if polls > EAGER_POLLS {
                tokio::time::sleep(POLL * (polls - EAGER_POLLS)).await;
            }
        }
    }

    async fn ask_replica(&mut self, addr: &str, master: (&str, &Report)) -> Option<Report> {
        let info = self.info(addr).await?;
        let mut report = parse(&info)?;
        // Before Redis 4 a replica shows only the address of its master.
        if report.is_linked && field(&info, "master_replid").is_none() {
            let port = field(&info, "master_port")?.parse().ok()?;
            let followed = Addr::new(field(&info, "master_host")?, port).to_string();
            report.at.stream = if followed == master.0 {
                master.1.at.stream.clone()
            } else {
                self.ask(&followed).await?.at.stream
            };
        }
        Some(report)
    }

    /// Uses the connection of the last `INFO`, so that both describe one process.
    async fn read_receipt(&mut self, addr: &str) -> Option<Receipt> {
        let mut link = self.links.remove(addr)?;
        let read = tokio::time::timeout(REPLICAS_MAX, receipt::read(&mut link));
        let receipt = read.await.ok()?.ok()?;
        self.links.insert(addr.to_owned(), link);
        receipt
    }

    async fn ask(&mut self, addr: &str) -> Option<Report> {
        parse(&self.info(addr).await?)
    }

    async fn info(&mut self, addr: &str) -> Option<String> {
        let asked = async {
            // The server may have closed an idle connection.
            if let Some(mut link) = self.links.remove(addr)
                && let Ok(info) = info(&mut link).await
            {
                return Some((link, info));
            }
            let mut link = Link::open(addr, &self.login).await.ok()?;
            let info = info(&mut link).await.ok()?;
            Some((link, info))
        };
        let (link, info) = tokio::time::timeout(REPLICAS_MAX, asked).await.ok()??;
        self.links.insert(addr.to_owned(), link);
        Some(info)
    }
}

/// Reads the position of a server.
pub(crate) async fn report(link: &mut Link) -> Result<Report, Error> {
    let info = info(link).await?;
    parse(&info).ok_or_else(|| broken(link.addr(), &"no replication offset"))
}

/// Returns the sections of `INFO` that a [`Report`] needs.
async fn info(link: &mut Link) -> Result<String, Error> {
    let info = link.info("default").await?;
    match applies::detailed_sections(&info) {
        Some(_) => link.info("all").await,
        None => Ok(info),
    }
}

fn parse(info: &str) -> Option<Report> {
    Report::read(|name| field(info, name))
}
