//! What the dashboard says about the product while a backup is written.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_core::api::{Cut, CutQuery, Cuts, CutsQuery, Follower, TakenCut};
use codis_runtime::http::ClientError;
use codis_runtime::peer::Login;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::catalog::{self, Backup};
use super::feed::Shared;
use super::spool::Spool;
use super::target::Target;
use crate::command::Writing;
use crate::dashboard::Dashboard;

const POLL_EVERY: Duration = Duration::from_millis(250);
const POLL_MAX: Duration = Duration::from_secs(2);
const CUT_MAX: Duration = Duration::from_secs(15);
/// How long a follower waits for the claim of its predecessor to expire.
const CLAIM_MAX: Duration = Duration::from_secs(5);
/// The cuts of an hour. They wait while a snapshot is taken, or the target is slow.
const CUTS_MAX: usize = 7200;
/// The snapshots that are taken at once.
const FORKS_MAX: usize = 8;

/// Another process writes what this one would.
#[derive(Debug, thiserror::Error)]
#[error("another process follows this target: stop one of them, or choose another target")]
pub struct Taken;

pub struct Product {
    dashboard: Dashboard,
    pub name: String,
    pub id: String,
    pub target: Target,
    pub shared: Arc<Shared>,
    /// The cuts without a pause, oldest first.
    pub cuts: RefCell<VecDeque<Cut>>,
    /// Why the dashboard supplies no cuts; empty if it does.
    pub trouble: RefCell<String>,
    /// What the dashboard is sent, if this process follows the target.
    pub follower: RefCell<Option<Follower>>,
}

impl Product {
    /// Checks that the product may write to the target. Also returns the backups there.
    pub async fn open(
        dashboard: &Dashboard,
        writing: &Writing,
        follows: bool,
    ) -> anyhow::Result<(Self, Vec<Backup>)> {
        let target = Target::open(&writing.target)?;
        let process = format!("{:08x}", codis_runtime::identity::random()? as u32);
        let follower = follows.then(|| Follower {
            target: target.to_string(),
            process,
            ..Follower::default()
        });
        let client = dashboard.client.fresh_only();
        let dashboard = Dashboard {
            client,
            ..dashboard.clone()
        };
        let first = first_answer(&dashboard, follower.clone()).await?;
        let backups = Vec::from_iter(
            catalog::all(&target)
                .await?
                .into_iter()
                .filter_map(|it| it.1.ok()),
        );
        check_owner(&backups, &first, writing.adopt)
            .with_context(|| format!("cannot write to {target}"))?;
        let shared = Shared {
            login: Login::from_environment(None)?,
            spool: Spool::near(&target, writing.spool_max.as_usize().max(1) as u64)?,
            groups: watch::Sender::default(),
            forks: Semaphore::new(FORKS_MAX),
        };
        let product = Self {
            dashboard,
            name: first.product.clone(),
            id: first.product_id.clone(),
            target,
            shared: Arc::new(shared),
            cuts: RefCell::default(),
            trouble: RefCell::default(),
            follower: RefCell::new(follower),
        };
        product.take(first)?;
        Ok((product, backups))
    }

    /// Polls the dashboard until this process must stop.
    pub async fn poll(&self) -> anyhow::Error {
        loop {
            sleep(POLL_EVERY).await;
            let after_ms = self.cuts.borrow().back().map_or(0, |it| it.time_ms);
            let follower = self.follower.borrow().clone();
            match ask(&self.dashboard, &CutsQuery { after_ms, follower }).await {
                Err(error) => drop(self.trouble.replace(format!("{error:#}"))),
                Ok(answer) => {
                    if let Err(error) = self.take(answer) {
                        return error;
                    }
                }
            }
        }
    }

    fn take(&self, answer: Cuts) -> anyhow::Result<()> {
        ensure!(!answer.is_taken, Taken);
        ensure!(
            answer.product_id == self.id,
            "the dashboard has the records of another product now"
        );
        codis_runtime::identity::expect(answer.ids);
        self.shared.groups.send_replace(answer.groups);
        self.trouble.replace(answer.error);
        let mut cuts = self.cuts.borrow_mut();
        cuts.extend(answer.cuts);
        let surplus = cuts.len().saturating_sub(CUTS_MAX);
        cuts.drain(..surplus);
        Ok(())
    }

    /// Asks for a cut with the records.
    pub async fn cut(&self, pause_ms: u64) -> anyhow::Result<TakenCut> {
        within(&self.dashboard, CUT_MAX)
            .query("backup/cut", &CutQuery { pause_ms })
            .await
    }
}

fn within(dashboard: &Dashboard, limit: Duration) -> Dashboard {
    Dashboard {
        client: dashboard.client.within(limit),
        ..dashboard.clone()
    }
}

async fn ask(dashboard: &Dashboard, query: &CutsQuery) -> anyhow::Result<Cuts> {
    let quick = within(dashboard, POLL_MAX);
    let answer = quick.query("backup/cuts", query).await;
    dashboard.current.set(quick.current.get());
    answer
}

/// Waits briefly for a leader, and for the claim of a follower that has been killed to expire.
async fn first_answer(dashboard: &Dashboard, follower: Option<Follower>) -> anyhow::Result<Cuts> {
    let (query, began) = (
        CutsQuery {
            after_ms: 0,
            follower,
        },
        Instant::now(),
    );
    loop {
        let error = match ask(dashboard, &query).await {
            Ok(answer) if answer.is_taken => anyhow!(Taken),
            Ok(answer) if answer.groups.is_empty() => bail!("the product has no servers"),
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let is_old = matches!(
            error.downcast_ref(),
            Some(ClientError::Status { code: 404, .. })
        );
        ensure!(!is_old && began.elapsed() < CLAIM_MAX, error);
        sleep(POLL_EVERY).await;
    }
}

fn check_owner(backups: &[Backup], product: &Cuts, adopts: bool) -> anyhow::Result<()> {
    let mut owners = backups
        .iter()
        .map(|it| &it.last)
        .filter(|it| !it.product.is_empty());
    let Some(newest) = owners.next_back() else {
        return Ok(());
    };
    let name = &newest.product;
    ensure!(
        *name == product.product,
        "it has backups of product {name}: choose another target"
    );
    ensure!(
        adopts || newest.product_id == product.product_id,
        "it has backups of another product with this name: choose another target, or add --adopt \
         if this product replaces that one"
    );
    Ok(())
}
