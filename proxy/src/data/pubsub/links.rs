//! Decides which servers the hub is subscribed at, and which of their messages count. No I/O.
//!
//! Each command on a link is followed by a numbered `PING`. Its answer proves that the server has
//! handled the command, and that all earlier messages have been received. An error proves that too:
//! a server that cannot save, or is loading, stale or busy, refuses `PING`. Times are microseconds.

mod pipeline;
mod promotion;
mod receive;
mod shares;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::guard::gaps::{Ending, Outage, Tenure};
use codis_core::time::Time;

pub(super) use self::pipeline::{Change, Commands};
use self::pipeline::{Pipeline, Purpose};
use self::promotion::Kept;
pub(super) use self::receive::Greeting;
use self::shares::{Share, masters};
use crate::data::shared::pubsub::message::Message;
use crate::route::{SlotSet, Table};

/// Neither confirmations nor a new master wait for a server that has been silent for this long.
const SILENCE_MAX: u64 = 2_000_000;
/// The same for a replaced master that the sentinels have reported as down.
const DOWN_SILENCE_MAX: u64 = 250_000;
/// How long a new master's messages wait for the marker.
const SWITCH_MAX: u64 = 250_000;
/// How long a replica stays subscribed after a vote.
const CANDIDACY: u64 = 30_000_000;
/// The first pause before a reconnect. It doubles up to the second.
const RETRY: (u64, u64) = (10_000, 500_000);

/// Names one attempt to connect, and the connection that it opens.
pub(super) type LinkId = u64;

/// What the hub has to do.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Connects after a pause.
    Connect(LinkId, Arc<str>, u64),
    Close(LinkId),
    Send(LinkId, Bytes),
    Deliver(Message),
    /// Messages of this server may be missing.
    Gap(Arc<str>, &'static str),
    /// The wait with this number is over, perhaps with a server's error reply.
    Done(u64, Option<Bytes>),
    /// A server has refused or only now begun a subscription that was confirmed while the server
    /// was silent. Or it has refused the end of subscriptions that it can end later.
    Refused(Change),
}

/// Why the hub is subscribed at a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It has slots, or is about to receive some.
    Master,
    /// An election may promote it.
    Candidate { until: u64 },
    /// It was promoted. Its messages wait for the marker, and for those of the `followed` master.
    Successor { until: u64, followed: Tenure },
    /// It is no longer a master. It is read up to the answer to the last `PING`.
    Retiring,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first attempt to connect is in progress.
    Connecting,
    Up,
    Down,
}

#[derive(Debug)]
struct Link {
    address: Arc<str>,
    role: Role,
    state: State,
    share: Share,
    /// The slots whose keyspace notifications pass, at this position of the stream.
    passing: SlotSet,
    /// The shares that apply from the answer to a `PING` on.
    changes: VecDeque<(u64, Share)>,
    /// The numbers of the last `PING` that was sent, and of the last that was answered.
    pinged: u64,
    ponged: u64,
    pipeline: Pipeline,
    /// The number of the last change that it has refused.
    refused: u64,
    /// When it last sent something, or began to owe an answer.
    active_at: u64,
    is_silent: bool,
    /// For how long it may be silent once it is replaced.
    patience: u64,
    /// The time for which it has been down, or has owed an answer without sending anything.
    outage: Outage,
    /// How its last connection has ended.
    ending: Ending,
    /// Why messages may be missing by the time that it is connected.
    gap: Option<&'static str>,
    /// The process that its last connection has reached.
    process: Option<u64>,
    kept: Option<Kept>,
    retry: u64,
}

impl Link {
    const fn owes_answer(&self) -> bool {
        match self.state {
            State::Connecting => true,
            State::Up => self.ponged < self.pinged,
            State::Down => false,
        }
    }

    /// Returns the gap, if any, for a former master whose connection has ended.
    fn gap_at_end(&self) -> Option<Effect> {
        let is_gap = self.ending.is_gap() && !self.share.owned.is_empty();
        is_gap.then(|| Effect::Gap(self.address.clone(), "it was replaced while out of reach"))
    }

    /// Returns the last `PING` that no longer waits for this link.
    const fn confirmed(&self) -> u64 {
        match (self.state, self.role) {
            (State::Down, _) => u64::MAX,
            (_, Role::Successor { .. }) => 0,
            _ if self.is_silent => u64::MAX,
            _ => self.ponged,
        }
    }
}

/// The state machine of the hub's links.
#[derive(Debug)]
pub(super) struct Links {
    table: Arc<Table>,
    all: BTreeMap<LinkId, Link>,
    /// Numbers links, waits and `PING`s.
    counter: u64,
    /// Changes that wait for all links, each with the first error reply.
    changes: VecDeque<(u64, Option<Bytes>)>,
    /// Waits for the links that have never answered.
    connects: Vec<u64>,
    /// A change has been confirmed, so clients rely on links that do not exist yet.
    has_confirmed: bool,
    effects: VecDeque<Effect>,
}

const fn time(micros: u64) -> Time {
    Time::from_origin(Duration::from_micros(micros))
}

/// Returns how long subscribers stay connected while they may be missing messages.
pub(super) fn outage_limit(hold: u64) -> Duration {
    Duration::from_micros(hold.max(SILENCE_MAX))
}

impl Links {
    pub(super) fn new() -> Self {
        Self {
            table: Arc::new(Table::offline()),
            all: BTreeMap::new(),
            counter: 0,
            changes: VecDeque::new(),
            connects: Vec::new(),
            has_confirmed: false,
            effects: VecDeque::new(),
        }
    }

    pub(crate) fn version(&self) -> u64 {
        self.table.version
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Follows another table.
    pub(crate) fn set_table(&mut self, now: u64, table: Arc<Table>) {
        let mut wanted = masters(&table);
        let (mut replaced, mut changed) = (BTreeMap::new(), Vec::new());
        for (id, link) in &mut self.all {
            if matches!(link.role, Role::Master | Role::Successor { .. }) {
                match wanted.remove(&*link.address) {
                    Some(share) if share == link.share => continue,
                    Some(share) => {
                        // It may have been replaced, and promoted again, since the link ended.
                        if link.state != State::Up && share.epoch > link.share.epoch {
                            link.ending = Ending::Broken;
                        }
                        link.share = share;
                    }
                    None => {
                        // A successor that is replaced in turn has never delivered its messages.
                        let followed = match link.role {
                            Role::Successor { followed, .. } => followed,
                            _ => Tenure {
                                epoch: link.share.epoch,
                                process: link.process,
                            },
                        };
                        replaced.insert(link.share.group, followed);
                        link.role = Role::Retiring;
                    }
                }
                changed.push(*id);
            }
        }
        for id in changed {
            self.ping(now, id);
            if let Some(link) = self.all.get_mut(&id).filter(|it| it.state == State::Up) {
                link.changes.push_back((link.pinged, link.share));
            }
        }
        for (address, share) in wanted {
            if let Some(followed) = replaced.get(&share.group).filter(|_| share.group != 0) {
                self.succeed(now, address, share, *followed);
            } else {
                let gap = self.has_confirmed.then_some(receive::LATE);
                self.add(now, address, Role::Master, share, gap);
            }
        }
        self.table = table;
        self.settle(now);
    }

    /// Makes the server at `address` the next master of a group.
    fn succeed(&mut self, now: u64, address: &str, share: Share, followed: Tenure) {
        let mut is_subscribed = false;
        for link in self.all.values_mut() {
            if !matches!(link.role, Role::Candidate { .. }) || link.share.group != share.group {
                continue;
            }
            link.role = Role::Candidate { until: now };
            if &*link.address == address && link.state == State::Up {
                let until = now + SWITCH_MAX;
                (link.role, link.share) = (Role::Successor { until, followed }, share);
                link.passing = share.owned;
                is_subscribed = true;
            }
        }
        if !is_subscribed {
            self.add(
                now,
                address,
                Role::Master,
                share,
                Some(receive::UNANNOUNCED),
            );
        }
    }

    /// Subscribes at the servers of a group that are up, since an election may promote them.
    pub(crate) fn add_candidates(&mut self, now: u64, group: u32, addresses: &[String]) {
        for link in self.all.values_mut().filter(|it| it.share.group == group) {
            let is_down = !addresses.iter().any(|it| **it == *link.address);
            link.patience = if is_down {
                DOWN_SILENCE_MAX
            } else {
                SILENCE_MAX
            };
        }
        let role = Role::Candidate {
            until: now + CANDIDACY,
        };
        for address in addresses {
            let is_it =
                |link: &&mut Link| *link.address == **address && link.role != Role::Retiring;
            match self.all.values_mut().find(is_it) {
                Some(link) if matches!(link.role, Role::Candidate { .. }) => link.role = role,
                Some(_) => {}
                None => {
                    let share = Share {
                        group,
                        ..Share::default()
                    };
                    self.add(now, address, role, share, None);
                }
            }
        }
    }

    fn add(
        &mut self,
        now: u64,
        address: &str,
        role: Role,
        share: Share,
        gap: Option<&'static str>,
    ) {
        let mut link = Link {
            address: address.into(),
            role,
            state: State::Connecting,
            share,
            passing: share.owned,
            changes: VecDeque::new(),
            pinged: 0,
            ponged: 0,
            pipeline: Pipeline::default(),
            refused: 0,
            active_at: now,
            is_silent: false,
            patience: SILENCE_MAX,
            outage: Outage::default(),
            ending: Ending::Broken,
            gap,
            process: None,
            kept: None,
            retry: RETRY.0,
        };
        link.outage.begin(time(now));
        self.connect(link, 0);
    }

    fn connect(&mut self, link: Link, pause: u64) {
        self.counter += 1;
        let effect = Effect::Connect(self.counter, link.address.clone(), pause);
        self.effects.push_back(effect);
        self.all.insert(self.counter, link);
    }

    fn ping(&mut self, now: u64, id: LinkId) {
        let Some(link) = self.all.get_mut(&id).filter(|it| it.state == State::Up) else {
            return;
        };
        if !link.owes_answer() {
            link.active_at = now;
        }
        link.outage.begin(time(now));
        self.counter += 1;
        link.pinged = self.counter;
        let number = link.pinged.to_string();
        let ping = Commands::new([("PING", number.as_bytes())]);
        link.pipeline.push(&ping, &Purpose::Ping(link.pinged));
    }

    /// Sends commands to all servers. Returns the number of the wait for their answers.
    pub(crate) fn change(&mut self, now: u64, commands: &Commands, change: Change) -> u64 {
        self.counter += 1;
        let number = self.counter;
        let purpose = Purpose::Change(number, change);
        // A retiring link delays the change until it ends, which further PINGs would postpone.
        // A link that is connecting sends the commands later, so that a refusal finds its change.
        let is_used = |link: &Link| link.state != State::Down && link.role != Role::Retiring;
        let mut used = Vec::new();
        for (id, link) in self.all.iter_mut().filter(|(_, link)| is_used(link)) {
            link.pipeline.push(commands, &purpose);
            used.push((*id, link.pipeline.is_overfull()));
        }
        for (id, is_overfull) in used {
            if is_overfull {
                self.lost(now, id, Ending::Broken);
            } else {
                self.ping(now, id);
            }
        }
        self.changes.push_back((number, None));
        self.settle(now);
        number
    }

    /// Returns the number of a wait for the servers that are being subscribed at.
    pub(crate) fn await_connects(&mut self, now: u64) -> u64 {
        self.counter += 1;
        self.connects.push(self.counter);
        self.settle(now);
        self.counter
    }

    /// Returns when [`Self::handle_timeout`] is due. `hold` is how long a failover may take.
    pub(crate) fn poll_timeout(&self, hold: u64) -> Option<u64> {
        let deadlines = self.all.values().flat_map(|link| {
            let of_role = match link.role {
                Role::Master => {
                    let deadline = link.outage.deadline(outage_limit(hold));
                    deadline.map(|at| at.since_origin().as_micros() as u64)
                }
                Role::Candidate { until } => Some(until),
                Role::Successor { until, .. } => link.kept.is_none().then_some(until),
                Role::Retiring => Some(link.active_at + link.patience),
            };
            let is_awaited = link.owes_answer() && !link.is_silent;
            [of_role, is_awaited.then_some(link.active_at + SILENCE_MAX)]
        });
        deadlines.flatten().min()
    }

    pub(crate) fn handle_timeout(&mut self, now: u64, hold: u64) {
        let mut broken = Vec::new();
        for (id, link) in &mut self.all {
            let silence = now.saturating_sub(link.active_at);
            link.is_silent |= link.owes_answer() && silence >= SILENCE_MAX;
            let gap = match link.role {
                Role::Master if link.outage.take_due(time(now), outage_limit(hold)) => {
                    // A new connection recovers sooner than the retransmissions of this one.
                    broken.extend((link.state == State::Up).then_some(*id));
                    "the master does not answer"
                }
                Role::Successor { until, .. } if now >= until && link.kept.is_none() => {
                    link.role = Role::Master;
                    receive::UNANNOUNCED
                }
                Role::Retiring if silence >= link.patience => {
                    broken.push(*id);
                    continue;
                }
                _ => continue,
            };
            self.effects
                .push_back(Effect::Gap(link.address.clone(), gap));
        }
        for id in broken {
            self.lost(now, id, Ending::Broken);
        }
        self.settle(now);
    }

    fn remove(&mut self, id: LinkId) -> Option<Link> {
        let link = self.all.remove(&id)?;
        self.effects.push_back(Effect::Close(id));
        Some(link)
    }

    /// Closes the links that have done their job, completes failovers, sends commands, and ends
    /// waits.
    fn settle(&mut self, now: u64) {
        let is_done = |link: &Link| match link.role {
            Role::Master | Role::Successor { .. } => false,
            Role::Candidate { until } => now >= until,
            Role::Retiring => link.state != State::Up || !link.owes_answer(),
        };
        while let Some((&id, _)) = self.all.iter().find(|(_, link)| is_done(link)) {
            let unread = |link: &Link| link.role == Role::Retiring && link.state != State::Up;
            let gap = self.remove(id).filter(unread);
            self.effects.extend(gap.and_then(|it| it.gap_at_end()));
        }
        let retiring = self.all.values().filter(|it| it.role == Role::Retiring);
        let retiring: Vec<u32> = retiring.map(|link| link.share.group).collect();
        for (id, link) in &mut self.all {
            let is_up = link.state == State::Up;
            let sent = std::iter::from_fn(|| is_up.then(|| link.pipeline.poll_send())?);
            self.effects.extend(sent.map(|raw| Effect::Send(*id, raw)));
            if let Role::Successor { followed, .. } = link.role
                && !retiring.contains(&link.share.group)
                && let Some(kept) = link.kept.take()
            {
                link.role = Role::Master;
                if !kept.follows(followed) {
                    self.effects
                        .push_back(Effect::Gap(link.address.clone(), receive::SKIPPED));
                }
                let passed = kept
                    .messages
                    .into_iter()
                    .filter(|it| link.passes(&self.table, it));
                self.effects.extend(passed.map(Effect::Deliver));
            }
        }
        let confirmed = self.all.values().map(Link::confirmed).min();
        let confirmed = confirmed.unwrap_or(u64::MAX);
        let count = self.changes.partition_point(|it| it.0 < confirmed);
        if count > 0 {
            self.has_confirmed = true;
            let unopened = self.all.values_mut();
            for link in unopened.filter(|it| it.state == State::Connecting) {
                link.gap.get_or_insert(receive::LATE);
            }
        }
        let done = self.changes.drain(..count);
        let done = done.map(|(number, refusal)| Effect::Done(number, refusal));
        self.effects.extend(done);
        if confirmed > 0 {
            let done = self.connects.drain(..).map(|it| Effect::Done(it, None));
            self.effects.extend(done);
        }
    }
}
