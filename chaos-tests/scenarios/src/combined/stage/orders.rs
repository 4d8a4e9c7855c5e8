//! Holds orders and requests for votes in relays.
//!
//! The relays run on the router, which redirects connections to them. So every process keeps its
//! address, and replication does not pass a relay.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_cluster::layout::Member;
use codis_cluster::query;
use codis_core::addr::Addr;
use codis_core::api::Code;
use codis_core::api::Finding;
use codis_core::epoch::Epoch;
use codis_core::topology::Topology;
use codis_peers::load::History;
use codis_peers::relay::{Delivery, Mode, Relay};

use super::{Facts, Fault, POLL, Stage, TICK};
use crate::combined::burst::BUSY_SCRIPT;
use crate::combined::fault::replica;
use crate::combined::orders::{Action, GROUP, Order, Sender};

const WAIT_MAX: Duration = Duration::from_secs(30);
const CATCH_POLL: Duration = Duration::from_millis(2);
/// How many further writes must be acknowledged.
const WRITES: u64 = 5;
/// How far into a packet the router looks for an order, in bytes.
const SEARCHED: usize = 230;
/// The time for a command to reach its server before the votes continue.
const HEAD_START: Duration = Duration::from_millis(20);
/// The chains `order` and `result` put one host into the set `silent`, whose packets are dropped.
const TABLE: &str = "add table ip orders
    add set ip orders silent { type ipv4_addr; flags dynamic; size 1; }
    add chain ip orders order
    add chain ip orders result
    add chain ip orders arrive { type filter hook prerouting priority -300; }
    add chain ip orders relays { type nat hook prerouting priority -100; }";

#[derive(Default)]
pub(crate) struct Orders {
    /// By the address of their target.
    relays: BTreeMap<Addr, Relay>,
    caught: Option<Caught>,
    delay_max: Option<(Instant, Duration)>,
}

#[derive(Clone)]
struct Caught {
    sender: Member,
    /// No election above this epoch had begun when the order left.
    epoch: Epoch,
}

impl Orders {
    /// Checks [`Action::LimitDelay`].
    pub(crate) fn check_delay(&self, history: &History, facts: &mut Facts) {
        let Some((from, limit)) = self.delay_max else {
            return;
        };
        let ops = history.ops().filter(|(_, op)| op.sent >= from);
        for (lane, op) in ops.filter(|(_, op)| op.done - op.sent > limit) {
            let (lane, at, time) = (lane.group, op.sent - facts.began, op.done - op.sent);
            facts.broken.push(format!(
                "P4: a request of lane {lane} at {at:.1?} took {time:.2?}, more than {limit:?}"
            ));
        }
    }

    fn relay(&self, target: &Addr) -> anyhow::Result<&Relay> {
        let relay = self.relays.get(target);
        relay.with_context(|| format!("{target} has no relay"))
    }
}

fn members_of(record: &Topology) -> &[Addr] {
    record.in_sync.as_deref().unwrap_or_default()
}

async fn send(server: &Addr, line: &str) -> anyhow::Result<()> {
    let reply = query::ask(server, &Vec::from_iter(line.split(' '))).await;
    reply.with_context(|| format!("send {line} to {server}"))?;
    Ok(())
}

impl Stage<'_> {
    pub(super) async fn act_on_orders(&mut self, action: &Action) -> anyhow::Result<()> {
        match action {
            Action::Relay(targets) => self.insert_relays(targets).await?,
            Action::Arm(order) => self.arm(order)?,
            Action::Catch(order) => self.catch_order(order).await?,
            Action::AwaitWrites => self.await_further_writes().await?,
            Action::Outlast(order) => self.outlast(order).await?,
            Action::Release(order) => self.release(order).await?,
            Action::Admin(line) => self.command(line.clone()),
            Action::Send(server, line) => {
                self.facts.note(format!("{line} at {server}"));
                send(server, line).await?;
            }
            Action::ChangeSet { priority, busy } => self.change_set(*priority, busy).await?,
            Action::LimitDelay(limit) => self.orders.delay_max = Some((Instant::now(), *limit)),
            Action::ExpectLoss => self.expect_loss().await?,
        }
        Ok(())
    }

    /// Lets all packets pass again, also if a failure has ended the script early.
    pub(super) fn end_silence(&mut self) -> anyhow::Result<()> {
        if !self.orders.relays.is_empty() {
            self.nft("flush chain ip orders arrive")?;
        }
        Ok(())
    }

    fn nft(&mut self, commands: &str) -> anyhow::Result<String> {
        // Only a process with its own network namespace has hosts.
        self.cluster.hosts()?;
        let output = Command::new("nft").arg(commands).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "nft: {error}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Polls until `look` finds something. Otherwise the run fails with `miss`.
    async fn find<T>(
        &mut self,
        miss: &str,
        period: Duration,
        look: impl AsyncFn(&Self) -> Option<T>,
    ) -> anyhow::Result<Option<T>> {
        let deadline = Instant::now() + WAIT_MAX;
        while Instant::now() < deadline {
            if let Some(found) = look(self).await {
                return Ok(Some(found));
            }
            self.pause(period).await?;
        }
        let findings = self.operator.findings().await.unwrap_or_default();
        self.facts.note_findings(&findings);
        self.facts
            .broken
            .push(format!("{miss} within {WAIT_MAX:?}"));
        Ok(None)
    }

    async fn await_record(
        &mut self,
        miss: &str,
        is_met: impl Fn(&Topology) -> bool,
    ) -> anyhow::Result<Option<Topology>> {
        let look = async |stage: &Self| stage.topology().await.remove(&GROUP).filter(&is_met);
        self.find(miss, TICK * 2, look).await
    }

    async fn insert_relays(&mut self, targets: &[Addr]) -> anyhow::Result<()> {
        let layout = self.cluster.layout().clone();
        let senders = Vec::from_iter(layout.sentinels().map(|it| it.addr.host())).join(", ");
        self.nft(TABLE)?;
        for target in targets {
            let listener = TcpListener::bind(format!("{}.1:0", layout.net))?;
            let relay = Relay::over(listener, &target.to_string());
            let (host, port, to) = (target.host(), target.port(), &relay.addr);
            self.nft(&format!(
                "add rule ip orders relays ip saddr {{ {senders} }} ip daddr {host} \
                 tcp dport {port} dnat to {to}"
            ))?;
            self.orders.relays.insert(target.clone(), relay);
            // An open connection would bypass the relay.
            send(target, "CLIENT KILL TYPE normal").await?;
            self.facts.note(format!("a relay is in front of {target}"));
        }
        Ok(())
    }

    fn arm(&mut self, order: &Order) -> anyhow::Result<()> {
        self.orders.relay(&order.to)?.set(Mode::Hold(order.pattern));
        if order.sender == Sender::Runs {
            return Ok(());
        }
        // A signal would come too late: a leader publishes within microseconds of its order. So
        // the packet with the order itself silences its host.
        let (host, port) = (order.to.host(), order.to.port());
        self.search("order", order.pattern)?;
        if let Some(successor) = &order.successor {
            let hello = format!("-{GROUP},{},", successor.host());
            let topology = format!(r#""master":"{successor}""#);
            for text in [hello, topology] {
                self.search("result", text.as_bytes())?;
            }
        }
        self.nft(&format!(
            "add rule ip orders arrive ip daddr {host} tcp dport {port} goto order
             add rule ip orders arrive jump result
             add rule ip orders arrive ip saddr @silent drop"
        ))?;
        Ok(())
    }

    /// Makes `chain` silence the sender of a packet with `pattern`.
    fn search(&mut self, chain: &str, pattern: &[u8]) -> anyhow::Result<()> {
        let append = |value: u128, byte: &u8| (value << 8) | u128::from(*byte);
        let rule = |start: usize| {
            // One comparison has at most 128 bits.
            let parts = pattern.chunks(16).zip((start * 8..).step_by(128));
            let tests = parts.map(|(part, at)| {
                let (value, bits) = (part.iter().fold(0, append), part.len() * 8);
                format!("@ih,{at},{bits} {value:#x}")
            });
            let tests = Vec::from_iter(tests).join(" ");
            format!("add rule ip orders {chain} {tests} add @silent {{ ip saddr }}")
        };
        let rules = Vec::from_iter((0..SEARCHED).map(rule));
        self.nft(&rules.join("\n")).map(drop)
    }

    async fn catch_order(&mut self, order: &Order) -> anyhow::Result<()> {
        let look = async |stage: &Self| stage.orders.relays.get(&order.to)?.held();
        let Some(held) = self
            .find("setup: no order was held", CATCH_POLL, look)
            .await?
        else {
            return Ok(());
        };
        let (ip, layout) = (held.from.to_string(), self.cluster.layout());
        let is_sender = |it: &&Member| it.role == order.from && it.addr.host() == ip;
        let sender = layout.members.iter().find(is_sender).cloned();
        let sender = sender.with_context(|| format!("{ip} has no {}", order.from.program()))?;
        if order.sender == Sender::Paused {
            self.inject(&Fault::Freeze(sender.clone())).await?;
        }
        let epoch = self.highest_epoch()?;
        if order.sender != Sender::Runs {
            let is_silent = self.nft("list set ip orders silent")?.contains("elements");
            ensure!(is_silent, "the router did not find the order in a packet");
            // Of two simultaneous orders, the router and the relay may have chosen different ones.
            self.nft(&format!(
                "flush chain ip orders arrive
                 add rule ip orders arrive ip saddr {ip} drop"
            ))?;
        }
        let request = String::from_utf8_lossy(&held.request);
        let words = request.lines().filter(|it| !it.starts_with(['*', '$']));
        let (name, words) = (sender.name(), Vec::from_iter(words).join(" "));
        let to = &order.to;
        self.facts.note(format!(
            "held in epoch {epoch}, from {name} to {to}: {words}"
        ));
        self.orders.caught = Some(Caught { sender, epoch });
        Ok(())
    }

    /// Reads the sentinels' logs, since no command of every release shows an open election.
    fn highest_epoch(&self) -> anyhow::Result<Epoch> {
        let mut highest = None;
        for sentinel in self.cluster.layout().sentinels() {
            let log = std::fs::read_to_string(self.cluster.planner().log(sentinel))?;
            let number = |rest: &str| rest.split_whitespace().next()?.parse::<u64>().ok();
            highest = highest.max(log.split("+new-epoch ").skip(1).filter_map(number).max());
        }
        highest
            .map(Epoch)
            .context("no sentinel has logged an epoch")
    }

    async fn await_further_writes(&mut self) -> anyhow::Result<()> {
        let (mut last, mut seen) = (self.workload.acked(GROUP), 0);
        // Failed writes use up numbers too, so this counts changes instead of their size.
        while seen < WRITES {
            let look = async |it: &Self| Some(it.workload.acked(GROUP)).filter(|now| *now != last);
            let miss = "P4: while the order was held, writes did not resume";
            let Some(now) = self.find(miss, TICK * 2, look).await? else {
                return Ok(());
            };
            (last, seen) = (now, seen + 1);
        }
        self.facts.note("further writes were acknowledged".into());
        Ok(())
    }

    async fn outlast(&mut self, order: &Order) -> anyhow::Result<()> {
        let Caught { epoch, .. } = self.orders.caught.clone().context("no order is held")?;
        let can_continue = |it: &Topology| it.epoch > epoch || !members_of(it).is_empty();
        let record = self
            .await_record("P4: no replica joined", can_continue)
            .await?;
        let Some(record) = record.filter(|it| it.epoch <= epoch) else {
            return Ok(());
        };
        let member = members_of(&record).iter().max_by_key(|it| **it == order.to);
        let member = member.context("the set is empty")?;
        self.facts.note(format!("{member} leaves and joins"));
        for (priority, miss) in [(0, "P4: it did not leave"), (100, "P4: it did not join")] {
            send(member, &format!("CONFIG SET replica-priority {priority}")).await?;
            let is_done = |it: &Topology| members_of(it).contains(member) == (priority > 0);
            self.await_record(miss, is_done).await?;
        }
        Ok(())
    }

    async fn release(&mut self, order: &Order) -> anyhow::Result<()> {
        let Caught { sender, epoch } = self.orders.caught.take().context("no order is held")?;
        let miss = "setup: no later election ended";
        let Some(record) = self.await_record(miss, |it| it.epoch > epoch).await? else {
            return Ok(());
        };
        let (later, master, to) = (record.epoch, &record.master, &order.to);
        let set = Vec::from_iter(members_of(&record).iter().map(Addr::to_string)).join(", ");
        self.facts.note(format!(
            "epoch {later} has the master {master} and the set [{set}]"
        ));
        self.orders.relay(to)?.release();
        self.end_silence()?;
        if order.sender == Sender::Paused {
            self.heal(&Fault::Freeze(sender))?;
        }
        let look = async |stage: &Self| match stage.orders.relays.get(to)?.held()?.delivery {
            Delivery::Waiting | Delivery::Sent => None,
            Delivery::Answered => Some(true),
            Delivery::Closed => Some(false),
        };
        match self
            .find("setup: the order was not delivered", TICK, look)
            .await?
        {
            Some(true) if master == to || members_of(&record).contains(to) => {
                let text = format!("P3: {to} obeyed a late order, although epoch {later} names it");
                self.facts.broken.push(text);
            }
            Some(true) => self.facts.note("the order ran outside the set".into()),
            Some(false) => self.facts.note("the order's connection was closed".into()),
            None => {}
        }
        Ok(())
    }

    async fn change_set(&mut self, priority: u32, busy: &Addr) -> anyhow::Result<()> {
        // While all masters are up, only a candidate asks this.
        let hold = Mode::Hold(b"is-master-down-by-addr");
        self.orders.relays.values().for_each(|it| it.set(hold));
        let change = format!("CONFIG SET replica-priority {priority}");
        send(&replica(GROUP).addr, &change).await?;
        let look = async |stage: &Self| {
            let mut held = stage.orders.relays.values().filter_map(Relay::held);
            held.find(|it| it.delivery == Delivery::Waiting)
        };
        self.find("setup: no election began", CATCH_POLL, look)
            .await?;
        self.facts
            .note(format!("an election has begun, and {busy} is busy"));
        let command = query::ask_within(WAIT_MAX, busy, &["EVAL", BUSY_SCRIPT, "0", "1000000"]);
        let release = async {
            tokio::time::sleep(HEAD_START).await;
            self.orders.relays.values().for_each(Relay::release);
        };
        let (reply, ()) = tokio::join!(command, release);
        reply.with_context(|| format!("keep {busy} busy"))?;
        Ok(())
    }

    async fn expect_loss(&mut self) -> anyhow::Result<()> {
        if let Some(excuses) = &mut self.facts.excuses {
            excuses.reportable.insert(GROUP);
        }
        let look = async |stage: &Self| {
            let findings = stage.operator.findings().await?;
            let mut all = findings.iter().flat_map(Finding::with_consequences);
            all.find(|it| it.code == Code::DataLost.as_str() && it.groups.contains(&GROUP))
                .cloned()
        };
        let found = self
            .find("P5: the loss was not reported", POLL, look)
            .await?;
        self.facts.note_findings(found.as_slice());
        Ok(())
    }
}
