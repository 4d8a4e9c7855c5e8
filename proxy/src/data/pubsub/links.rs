//! Decides which servers the hub is subscribed at, and which of their messages count. No I/O.
//!
//! Each command on a link is followed by a numbered `PING`. Its answer proves that the server has
//! handled the command, and that all earlier messages have been received. An error proves that too:
//! a server that cannot save, or is loading, stale or busy, refuses `PING`. Times are microseconds.

mod pipeline;
mod receive;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

pub(super) use self::pipeline::{Change, Commands};
use self::pipeline::{Pipeline, Purpose};
use crate::data::shared::pubsub::message::Message;
use crate::route::{SlotSet, Table};

/// Confirmations do not wait for a server that has been silent for this long.
const SILENCE_MAX: u64 = 2_000_000;
/// How long a new master's messages wait for the marker, or for a silent old master.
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
    /// A server has refused a subscription that was confirmed while the server was silent, or the
    /// end of subscriptions that it can end later.
    Refused(Change),
}

/// Why the hub is subscribed at a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It has slots, or is about to receive some.
    Master,
    /// An election may promote it.
    Candidate { until: u64 },
    /// It was promoted. Its messages wait for the marker, and for those of the old master.
    Successor { until: u64 },
    /// It is no longer a master. It is read up to the answer to the last `PING`.
    Retiring,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first attempt to connect is in progress.
    Connecting,
    Up,
    /// `since` is cleared once the outage has been reported as a gap.
    Down {
        since: Option<u64>,
    },
}

/// What the table says about a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Share {
    group: u32,
    owned: SlotSet,
    /// The held slots of all groups. A marker may have assigned one to this master already.
    locked: SlotSet,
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
    /// Why messages may be missing by the time that it is connected.
    gap: Option<&'static str>,
    /// The messages since the marker of a promotion, and their size.
    kept: Option<(Vec<Message>, usize)>,
    retry: u64,
}

impl Link {
    const fn owes_answer(&self) -> bool {
        match self.state {
            State::Connecting => true,
            State::Up => self.ponged < self.pinged,
            State::Down { .. } => false,
        }
    }

    /// Returns the last `PING` that no longer waits for this link.
    const fn confirmed(&self) -> u64 {
        match (self.state, self.role) {
            (State::Down { .. }, _) => u64::MAX,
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
    effects: VecDeque<Effect>,
}

/// Returns the servers that have slots or are about to receive some.
fn masters(table: &Table) -> BTreeMap<&str, Share> {
    let slots = || table.routes.iter().map(|route| &route.wire);
    let locked = slots().filter(|it| it.locked).map(|it| it.id).collect();
    let empty = Share {
        locked,
        ..Share::default()
    };
    let mut all = BTreeMap::new();
    for slot in slots() {
        // During the hold, the target is still receiving the copy.
        let has_arrived = !slot.locked || slot.migrate_from.is_empty();
        let owners = [
            (&slot.backend_addr, slot.backend_addr_group_id, has_arrived),
            (&slot.migrate_from, slot.migrate_from_group_id, true),
        ];
        for (address, group, owns) in owners {
            let share = all.entry(address.as_str()).or_insert(empty);
            share.group = group;
            if owns {
                share.owned.insert(slot.id);
            }
        }
    }
    all.remove("");
    all
}

impl Links {
    pub fn new() -> Self {
        Self {
            table: Arc::new(Table::offline()),
            all: BTreeMap::new(),
            counter: 0,
            changes: VecDeque::new(),
            connects: Vec::new(),
            effects: VecDeque::new(),
        }
    }

    pub fn version(&self) -> u64 {
        self.table.version
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Follows another table.
    pub fn set_table(&mut self, now: u64, table: Arc<Table>) {
        let mut wanted = masters(&table);
        let (mut replaced, mut changed) = (Vec::new(), Vec::new());
        for (id, link) in &mut self.all {
            if matches!(link.role, Role::Master | Role::Successor { .. }) {
                match wanted.remove(&*link.address) {
                    Some(share) if share == link.share => continue,
                    Some(share) => link.share = share,
                    None => {
                        replaced.push(link.share.group);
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
            if share.group != 0 && replaced.contains(&share.group) {
                self.succeed(now, address, share);
            } else {
                self.add(now, address, Role::Master, share, None);
            }
        }
        self.table = table;
        self.settle(now);
    }

    /// Makes the server at `address` the next master of a group.
    fn succeed(&mut self, now: u64, address: &str, share: Share) {
        let mut is_subscribed = false;
        for link in self.all.values_mut() {
            if !matches!(link.role, Role::Candidate { .. }) || link.share.group != share.group {
                continue;
            }
            link.role = Role::Candidate { until: now };
            if &*link.address == address && link.state == State::Up {
                let until = now + SWITCH_MAX;
                (link.role, link.share) = (Role::Successor { until }, share);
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

    /// Subscribes at the replicas that an election may promote.
    pub fn add_candidates(&mut self, now: u64, group: u32, addresses: &[String]) {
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
        let link = Link {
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
            gap,
            kept: None,
            retry: RETRY.0,
        };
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
        self.counter += 1;
        link.pinged = self.counter;
        let number = link.pinged.to_string();
        let ping = Commands::new([("PING", number.as_bytes())]);
        link.pipeline.push(&ping, &Purpose::Ping(link.pinged));
    }

    /// Sends commands to all servers. Returns the number of the wait for their answers.
    pub fn change(&mut self, now: u64, commands: &Commands, change: Change) -> u64 {
        self.counter += 1;
        let number = self.counter;
        let purpose = Purpose::Change(number, change);
        // A retiring link delays the change until it ends, which further PINGs would postpone.
        // A link that is connecting sends the commands later, so that a refusal finds its change.
        let is_used =
            |link: &Link| !matches!(link.state, State::Down { .. }) && link.role != Role::Retiring;
        let mut used = Vec::new();
        for (id, link) in self.all.iter_mut().filter(|(_, link)| is_used(link)) {
            link.pipeline.push(commands, &purpose);
            used.push((*id, link.pipeline.is_overfull()));
        }
        for (id, is_overfull) in used {
            if is_overfull {
                self.lost(now, id);
            } else {
                self.ping(now, id);
            }
        }
        self.changes.push_back((number, None));
        self.settle(now);
        number
    }

    /// Returns the number of a wait for the servers that are being subscribed at.
    pub fn await_connects(&mut self, now: u64) -> u64 {
        self.counter += 1;
        self.connects.push(self.counter);
        self.settle(now);
        self.counter
    }

    /// Returns when [`Self::handle_timeout`] is due. `hold` is how long a failover may take.
    pub fn poll_timeout(&self, hold: u64) -> Option<u64> {
        let deadlines = self.all.values().flat_map(|link| {
            let of_role = match link.role {
                Role::Master => None,
                Role::Candidate { until } => Some(until),
                Role::Successor { until } => link.kept.is_none().then_some(until),
                Role::Retiring => Some(link.active_at + SWITCH_MAX),
            };
            let of_state = match link.state {
                State::Down { since } if link.role == Role::Master => since.map(|at| at + hold),
                _ if link.owes_answer() && !link.is_silent => Some(link.active_at + SILENCE_MAX),
                _ => None,
            };
            [of_role, of_state]
        });
        deadlines.flatten().min()
    }

    pub fn handle_timeout(&mut self, now: u64, hold: u64) {
        let mut ended = Vec::new();
        for (id, link) in &mut self.all {
            let silence = now.saturating_sub(link.active_at);
            link.is_silent |= link.owes_answer() && silence >= SILENCE_MAX;
            let gap = match (link.role, link.state) {
                (Role::Master, State::Down { since: Some(at) }) if now >= at + hold => {
                    link.state = State::Down { since: None };
                    "the master cannot be reached"
                }
                (Role::Successor { until }, _) if now >= until && link.kept.is_none() => {
                    link.role = Role::Master;
                    receive::UNANNOUNCED
                }
                (Role::Retiring, _) if silence >= SWITCH_MAX => {
                    ended.push(*id);
                    continue;
                }
                _ => continue,
            };
            self.effects
                .push_back(Effect::Gap(link.address.clone(), gap));
        }
        ended.into_iter().for_each(|id| drop(self.remove(id)));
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
            self.remove(id);
        }
        let retiring = self.all.values().filter(|it| it.role == Role::Retiring);
        let retiring: Vec<u32> = retiring.map(|link| link.share.group).collect();
        for (id, link) in &mut self.all {
            let is_up = link.state == State::Up;
            let sent = std::iter::from_fn(|| is_up.then(|| link.pipeline.poll_send())?);
            self.effects.extend(sent.map(|raw| Effect::Send(*id, raw)));
            if matches!(link.role, Role::Successor { .. })
                && !retiring.contains(&link.share.group)
                && let Some((kept, _)) = link.kept.take()
            {
                link.role = Role::Master;
                let passed = kept.into_iter().filter(|it| link.passes(&self.table, it));
                self.effects.extend(passed.map(Effect::Deliver));
            }
        }
        let confirmed = self.all.values().map(Link::confirmed).min();
        let confirmed = confirmed.unwrap_or(u64::MAX);
        let count = self.changes.partition_point(|it| it.0 < confirmed);
        let done = self.changes.drain(..count);
        let done = done.map(|(number, refusal)| Effect::Done(number, refusal));
        self.effects.extend(done);
        if confirmed > 0 {
            let done = self.connects.drain(..).map(|it| Effect::Done(it, None));
            self.effects.extend(done);
        }
    }
}
