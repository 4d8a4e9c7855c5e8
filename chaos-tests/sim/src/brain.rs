//! The decision logic of a simulated sentinel: the real state machine, or a model of
//! redis-sentinel.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;
use codis_sentinel_proto::Effect;
use codis_sentinel_proto::{Input, Machine};

use crate::stock::Stock;
use crate::view::View;

/// The logic that one sentinel runs.
#[derive(Debug)]
pub(crate) enum Brain {
    /// The machine under test.
    Ours(Box<Machine>),
    /// A peer that behaves like stock.
    Stock(Box<Stock>),
}

impl Brain {
    /// Feeds one input.
    pub(crate) fn handle_input(&mut self, now: Time, input: Input) {
        match self {
            Self::Ours(machine) => machine.handle_input(now, input),
            Self::Stock(stock) => stock.handle_input(now, input),
        }
    }

    /// Runs the timers that are due.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        match self {
            Self::Ours(machine) => machine.handle_timeout(now),
            Self::Stock(stock) => stock.handle_timeout(now),
        }
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Ours(machine) => machine.poll_timeout(),
            Self::Stock(stock) => Some(stock.poll_timeout()),
        }
    }

    /// Returns the next effect.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        match self {
            Self::Ours(machine) => machine.poll_effect(),
            Self::Stock(stock) => stock.poll_effect(),
        }
    }

    /// The highest epoch seen.
    pub(crate) fn current_epoch(&self) -> Epoch {
        match self {
            Self::Ours(machine) => machine.current_epoch(),
            Self::Stock(stock) => stock.current_epoch(),
        }
    }

    /// Returns true if it withholds its vote because it may have forgotten earlier ones.
    pub(crate) fn is_rejoining(&self) -> bool {
        self.ours().is_some_and(Machine::is_rejoining)
    }

    /// Returns the epoch and the address that it reports for a master.
    pub(crate) fn current(&self, name: &str) -> Option<(Epoch, Addr)> {
        match self {
            Self::Ours(machine) => {
                let (epoch, addr) = machine.current(name)?;
                Some((epoch, addr.clone()))
            }
            Self::Stock(stock) => stock.current(name),
        }
    }

    /// Returns its view of a master.
    pub(crate) fn view(&self, now: Time, name: &str) -> Option<View> {
        match self {
            Self::Ours(machine) => View::of(machine, now, name),
            Self::Stock(stock) => stock.view(name),
        }
    }

    /// Returns the machine under test, unless this is a stock sentinel.
    pub(crate) fn ours(&self) -> Option<&Machine> {
        match self {
            Self::Ours(machine) => Some(machine),
            Self::Stock(_) => None,
        }
    }

    /// Returns the machine under test, unless this is a stock sentinel.
    pub(crate) fn ours_mut(&mut self) -> Option<&mut Machine> {
        match self {
            Self::Ours(machine) => Some(machine),
            Self::Stock(_) => None,
        }
    }
}
