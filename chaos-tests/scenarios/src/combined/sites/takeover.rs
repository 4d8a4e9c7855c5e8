//! The west is lost under checked clients, the east takes over, and the west returns.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Context as _;
use codis_cluster::hosts::{Block, Filter};
use codis_cluster::layout::{EAST, Host, WEST, WITNESS};
use codis_core::addr::Addr;
use codis_core::api::Code;
use codis_core::api::{Finding, Takeover};
use codis_core::model::ActionState;
use codis_core::rng::SplitMix64;
use codis_peers::session::Session;

use super::judge::{self, Window};
use super::{STEP_MAX, Sites, TICK};
use crate::combined::Verdict;
use crate::combined::named::secs;

/// Clients must be served this soon after the command.
const SERVED_MAX: Duration = secs(10);
/// The reported time may be this long before the standby was cut off.
const EARLY_MAX: Duration = secs(10);
/// The slots that migrate from group 1 to group 2 are those below this one.
const MOVING: u16 = 128;
/// The delay before the loss begins when at most so many have moved. The other slots outlast it on
/// any machine, because they take several batches with round trips between the sites.
const MOVED_MAX: u64 = 32;
/// The slots with clients: some that may migrate, and one that stays in each group.
const SLOTS: [u16; 7] = [8, 24, 40, 56, 341, 682, 1023];
/// So many keys are written once, before the loss. Most migrating slots have some.
const STORED_KEYS: usize = 3000;

/// How the west is lost.
#[derive(Clone, Debug)]
pub(crate) struct Loss {
    /// It keeps running and keeps its clients, but reaches no other place.
    is_cut_off: bool,
    /// For this long before, only the link between the sites is down.
    lag: Duration,
    /// If set, slots migrate, and the loss follows this long after so many have moved.
    migration: Option<(usize, Duration)>,
}

impl Loss {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut rng = SplitMix64::new(seed);
        let moved = rng.below(MOVED_MAX) as usize;
        let delay = Duration::from_millis(rng.below(400));
        let lag = Duration::from_millis(500 + rng.below(4000));
        Self {
            migration: (seed % 2 == 1).then_some((moved, delay)),
            is_cut_off: seed % 4 >= 2,
            lag: if seed % 8 >= 4 { lag } else { Duration::ZERO },
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.is_cut_off {
            true => "the west is cut off",
            false => "the west loses its power",
        })?;
        if !self.lag.is_zero() {
            write!(f, ", {:.1?} after its link to the east", self.lag)?;
        }
        f.write_str(self.migration.map_or("", |_| ", during a migration"))
    }
}

pub(super) fn cut(one: &[Host], other: &[Host]) -> [Filter; 2] {
    [(one, other), (other, one)].map(|(from, to)| Filter {
        from: from.to_vec(),
        to: to.to_vec(),
        port: None,
        block: Block::Drop,
    })
}

/// Sends `MSET` or `EXISTS` for all stored keys, and returns the integer of the reply.
fn on_stored_keys(proxy: Addr, command: &str) -> anyhow::Result<Option<i64>> {
    let keys = Vec::from_iter((0..STORED_KEYS).map(|number| format!("stored:{number}")));
    let copies = if command == "MSET" { 2 } else { 1 };
    let words = keys.iter().flat_map(|key| vec![key.as_str(); copies]);
    let words = Vec::from_iter([command].into_iter().chain(words));
    let reply = Session::new(proxy).call(&words).answer;
    Ok(reply.map_err(anyhow::Error::msg)?.as_int())
}

/// Returns the instant of a time in seconds since 1970, which must be in the past.
fn instant_of(seconds: i64) -> Option<Instant> {
    let time = UNIX_EPOCH + secs(seconds.try_into().ok()?);
    Instant::now().checked_sub(time.elapsed().ok()?)
}

impl Sites {
    pub(super) async fn lose_west(&mut self, loss: &Loss) -> anyhow::Result<Verdict> {
        on_stored_keys(self.addr(&WEST, "codis-proxy")?, "MSET")?;
        let clients = self.start_clients(&SLOTS).await?;
        self.pause(secs(3)).await?;
        let failed = self.fail(loss).await?;
        let dashboard = self.addr(&EAST, "codis-dashboard")?;
        let leads = async |sites: &Self| {
            let who = sites.cluster.control().who(&dashboard).await;
            who.is_ok_and(|it| it.leading)
        };
        self.until("the east's dashboard leads", leads).await?;
        let began = Instant::now();
        let line = "zone takeover east --confirm --output json";
        let plan: Takeover = serde_json::from_str(&self.order(&EAST, line).await?)?;
        let window = self.window(&plan, failed, began)?;
        // The return must not be what lets the clients continue.
        self.pause((SERVED_MAX + secs(2)).saturating_sub(began.elapsed()))
            .await?;
        self.restore_west().await?;
        self.await_writes(&clients).await?;

        let (result, proxy) = (
            self.stop_clients(clients)?,
            self.addr(&EAST, "codis-proxy")?,
        );
        let served = judge::served_after(&result.0, &proxy, began).context("no write succeeds")?;
        let text = format!("all clients were served {served:.1?} after the command");
        if served > SERVED_MAX {
            self.facts.broken.push(format!("P4: {text}"));
        }
        self.facts.note(text);
        let stored = on_stored_keys(proxy, "EXISTS")?.unwrap_or(0);
        if stored != STORED_KEYS as i64 {
            let text = format!("P3: {stored} of {STORED_KEYS} early keys are left");
            self.facts.broken.push(text);
        }
        self.check_set_aside(&plan);
        Ok(Verdict {
            recovery_ms: served.as_millis() as u64,
            ..judge::check(&result, Some(&window), &mut self.facts.broken)
        })
    }

    /// Returns when the standby was cut off.
    async fn fail(&mut self, loss: &Loss) -> anyhow::Result<Instant> {
        if let Some((moved, delay)) = loss.migration {
            let line = format!("slots move 0-{} --to 2", MOVING - 1);
            self.order(&WEST, &line).await?;
            let deadline = Instant::now() + STEP_MAX;
            while self.moved().await? < moved {
                anyhow::ensure!(Instant::now() < deadline, "the migration is stalled");
                self.pause(TICK).await?;
            }
            self.pause(delay).await?;
            let moved = self.moved().await?;
            anyhow::ensure!(moved < MOVING.into(), "the migration has ended too early");
            self.facts.note(format!("{moved} slots have moved"));
        }
        let failed = Instant::now();
        if !loss.lag.is_zero() {
            self.cluster.hosts()?.filter(&cut(&WEST, &EAST))?;
            self.pause(loss.lag).await?;
        }
        if loss.is_cut_off {
            let others = [&EAST[..], &WITNESS].concat();
            self.cluster.hosts()?.filter(&cut(&WEST, &others))?;
        } else {
            self.cluster.power_off(&WEST)?;
        }
        self.facts.note(loss.to_string());
        Ok(failed)
    }

    async fn moved(&self) -> anyhow::Result<usize> {
        let slots = self.cluster.control().stats().await?.slots;
        let moving = slots.iter().take(MOVING.into());
        Ok(moving.filter(|it| it.group_id == 2).count())
    }

    /// Returns which writes `plan` allows to be missing. A migrating slot has two possible owners.
    fn window(
        &mut self,
        plan: &Takeover,
        failed: Instant,
        until: Instant,
    ) -> anyhow::Result<Window> {
        let mut of_group = BTreeMap::new();
        for row in &plan.groups {
            let (group, since) = (row.group, row.missing_since.and_then(instant_of));
            let since = since.with_context(|| format!("group {group} has no time"))?;
            let early = failed.saturating_duration_since(since);
            let text = format!("the time of group {group} is {early:.1?} before the fault");
            if early > EARLY_MAX {
                self.facts.broken.push(format!("P5: {text}"));
            }
            self.facts.note(text);
            of_group.insert(group, since);
        }
        let groups = &self.cluster.layout().groups;
        let since = |slot: u16| {
            let owners = groups.iter().filter(|group| {
                (group.slots.0..=group.slots.1).contains(&slot) || (slot < MOVING && group.id == 2)
            });
            let times = owners.filter_map(|group| of_group.get(&group.id));
            Some((slot.into(), *times.min()?))
        };
        let since = SLOTS.into_iter().filter_map(since).collect();
        Ok(Window { since, until })
    }

    /// Ends the faults, and waits until only the reported loss remains in the status.
    async fn restore_west(&mut self) -> anyhow::Result<()> {
        self.cluster.hosts()?.filter(&[])?;
        for host in WEST {
            self.cluster.power_on(host)?;
        }
        self.facts.note("the west returns".to_owned());
        self.await_standby("west").await?;
        let is_idle = async |sites: &Self| {
            let stats = sites.cluster.control().stats().await;
            stats.is_ok_and(|it| {
                it.slots
                    .iter()
                    .all(|it| it.action.state == ActionState::Nothing)
            })
        };
        self.until("no slot migrates", is_idle).await?;
        let operator = self.operator_at(&EAST)?;
        let is_loss = |it: &Finding| it.code == Code::DataLost.as_str();
        let has_only_losses = async |_: &Self| {
            let findings = operator.findings().await.unwrap_or_default();
            !findings.is_empty() && findings.iter().all(is_loss)
        };
        self.until("the status shows only the loss", has_only_losses)
            .await
    }

    /// Checks that each former master has kept its files.
    fn check_set_aside(&mut self, plan: &Takeover) {
        for member in &self.cluster.layout().members {
            let was_master = plan
                .groups
                .iter()
                .any(|it| it.from == member.addr.to_string());
            let files = self.cluster.planner().data_dir(member).join("set-aside");
            if was_master && !files.exists() {
                let text = format!("P3: {} has set no files aside", member.name());
                self.facts.broken.push(text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn eight_seeds_have_all_kinds_of_losses() {
        let kind = |it: Loss| (it.is_cut_off, it.lag.is_zero(), it.migration.is_some());
        assert_eq!(
            BTreeSet::from_iter((1..=8).map(Loss::draw).map(kind)).len(),
            8
        );
    }
}
