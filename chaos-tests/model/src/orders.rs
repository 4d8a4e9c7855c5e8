//! Orders in flight, and the fence that stops late ones.
//!
//! An order may wait for any time, or never arrive. So the worst sender marks its connection and
//! asks the sentinels as early as it can, and sends every order that the rules allow. The model has
//! only that sender, which needs no steps of its own: the arrival of an order is the step.

use std::hash::{Hash, Hasher};

use codis_core::epoch::Epoch;
use codis_sentinel_proto::rules::fence;

use crate::Check;
use crate::state::{Epochs, FIRST_EPOCH, PROMOTED, SENTINELS, State};
use crate::step::{ServerStep, Step, Subset, indexes};

/// A command that changes a server's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// It becomes a replica of this server.
    Follow(u8),
    /// It becomes a master, as the replica that a leader has chosen.
    Promote,
    /// The same, as the replica that an operator has forced.
    Force,
    /// The same, as the master of the leader's configuration.
    Open,
}

/// The marked connections of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inbox {
    /// The lowest epoch whose orders one of them may carry.
    cleared: u8,
    /// For each server, the highest epoch of an order to follow it; zero if none is in flight. An
    /// order stays here when it runs, since any number of senders may have sent it.
    follow: [u8; 3],
    /// The epochs of the orders in flight for each of [`TO_MASTER`]. Each runs once.
    to_master: [Epochs; 3],
}

const TO_MASTER: [Order; 3] = [Order::Promote, Order::Force, Order::Open];

/// One word is much faster to hash than two slices.
impl Hash for Inbox {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self {
            cleared,
            follow: [a, b, c],
            to_master: [d, e, f],
        } = *self;
        hasher.write_u64(u64::from_le_bytes([cleared, a, b, c, d, e, f, 0]));
    }
}

impl Inbox {
    pub(crate) const EMPTY: Self = Self {
        cleared: FIRST_EPOCH,
        follow: [0; 3],
        to_master: [0; 3],
    };

    /// Returns true if an order to follow `master` may be sent, and none as late is in flight.
    pub(crate) const fn lacks(&self, master: u8, epoch: u8) -> bool {
        epoch >= self.cleared && epoch > self.follow[master as usize]
    }

    /// Returns true if one of the connections may carry an order of `epoch`.
    pub(crate) const fn may_carry(&self, epoch: u8) -> bool {
        epoch >= self.cleared
    }

    /// Drops the orders that were decided up to `epoch`.
    pub(crate) fn drop_until(&mut self, epoch: u8) {
        self.follow = self.follow.map(|it| if it > epoch { it } else { 0 });
        self.to_master = self.to_master.map(|it| it & (Epochs::MAX << (epoch + 1)));
    }

    fn epochs_of(&mut self, order: Order) -> Option<&mut Epochs> {
        let index = TO_MASTER.iter().position(|it| *it == order)?;
        Some(&mut self.to_master[index])
    }
}

/// Servers whose reports a leader has read, and whose connections it has yet to close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Closing {
    pub(crate) servers: Subset,
    pub(crate) epoch: u8,
}

impl State {
    /// Sends an order that was decided under `epoch`, if a connection may carry it.
    pub(crate) fn send(&mut self, server: u8, order: Order, epoch: u8) {
        let is_up = self.server(server).is_up();
        let inbox = &mut self.inboxes[usize::from(server)];
        if !is_up || epoch < inbox.cleared {
            return;
        }
        if let Order::Follow(master) = order {
            let highest = &mut inbox.follow[usize::from(master)];
            *highest = epoch.max(*highest);
        } else if let Some(epochs) = inbox.epochs_of(order) {
            *epochs |= 1 << epoch;
        }
    }
}

impl Check {
    /// Marks a new connection to each server, and asks the sentinels for their promises.
    pub(crate) fn clear_connections(&self, state: &mut State) {
        let is_cleared = |epoch: &u8| {
            let answers = state.sentinels.iter().map(|it| fence::promise(it.voter()));
            let epoch = Epoch((*epoch).into());
            self.allows(fence::may_order(true, epoch, answers, SENTINELS.len()))
        };
        let highest = state.inboxes.iter().map(|it| it.cleared).fold(0, u8::max);
        if let Some(epoch) = (FIRST_EPOCH..highest).find(is_cleared) {
            for inbox in &mut state.inboxes {
                inbox.cleared = inbox.cleared.min(epoch);
            }
        }
    }

    /// Does the least that the rules demand of a leader at the servers that it names.
    pub(crate) fn fence(&self, state: &mut State, named: Closing) {
        if !self.has_fence || self.allows(fence::may_name(false, true)) {
            return;
        }
        match self.allows(fence::may_name(true, false)) {
            true => state.closing = Some(named),
            false => self.close(state, named),
        }
    }

    /// Closes marked connections. The leader may have done so right after its votes, so the orders
    /// of later epochs survive.
    pub(crate) fn close(&self, state: &mut State, Closing { servers, epoch }: Closing) {
        // A connection without a confirmed mark can still be in the accept queue.
        let agreeing = [fence::promise(state.first_sentinel().voter())];
        let is_hidden = self.allows(fence::may_order(false, Epoch(epoch.into()), agreeing, 1));
        for server in indexes(servers) {
            let inbox = &mut state.inboxes[usize::from(server)];
            inbox.cleared = inbox.cleared.max(epoch);
            if !is_hidden {
                inbox.drop_until(epoch);
            }
        }
        state.closing = None;
    }

    /// Without the fence, an order to follow a master runs in the next step or never.
    pub(crate) fn expire_orders(&self, state: &mut State) {
        if !self.has_fence {
            state.inboxes.iter_mut().for_each(|it| it.follow = [0; 3]);
        }
    }

    pub(crate) fn list_orders(&self, state: &State, steps: &mut Vec<Step>) {
        for (server, inbox) in (0..).zip(&state.inboxes) {
            let follows = state.server(server).follows;
            let mut add = |order, epoch| {
                steps.push(Step::Server(server, ServerStep::Obey(order, epoch)));
            };
            for (master, epoch) in (0..).zip(inbox.follow) {
                if epoch != 0 && follows != Some(master) {
                    add(Order::Follow(master), epoch);
                }
            }
            for (order, epochs) in TO_MASTER.into_iter().zip(inbox.to_master) {
                let sent = (FIRST_EPOCH..=state.led).filter(|it| epochs >> it & 1 == 1);
                sent.filter(|it| self.is_timely(state, *it))
                    .for_each(|epoch| add(order, epoch));
            }
        }
    }

    /// Runs an order; `None` if it changes nothing, which is the same as its loss.
    pub(crate) fn obey(&self, state: &mut State, index: u8, order: Order, epoch: u8) -> Option<()> {
        let server = &mut state.servers[usize::from(index)];
        if let Order::Follow(master) = order {
            server.follows = Some(master);
            return Some(());
        }
        *state.inboxes[usize::from(index)].epochs_of(order)? &= !(1 << epoch);
        let is_parked = server.follows.take()? == index;
        // No other server has the id that a parked one got at its start, so it is as good as new.
        if !(order == Order::Open && is_parked && server.history == server.run_id) {
            (server.history, server.history_before) = (PROMOTED + epoch, server.history);
        }
        self.excuse_if_set_is_lost(state);
        // Replicas that already follow it copy it before the promotion is published.
        state.excuse_if_forced(order == Order::Force);
        Some(())
    }
}
