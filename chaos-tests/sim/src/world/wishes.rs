//! The operators' commands to a dashboard.

use codis_topom::dashboard::Decide;
use codis_topom::edit;

use super::{World, log};
use crate::dashboard::Input;
use crate::plan::Wish;

impl World {
    /// Executes an operator's command.
    pub(super) fn wish(&mut self, wish: Wish) {
        log!(self, "an operator orders {wish:?}");
        let decide: Decide = match wish {
            Wish::Move { slot, group } => {
                Box::new(move |it| edit::create_action(it, slot.into(), group.into()))
            }
            Wish::Range { first, last, group } => {
                Box::new(move |it| edit::create_range(it, first.into(), last.into(), group.into()))
            }
            Wish::Cancel { slot } => Box::new(move |it| edit::cancel_action(it, slot.into())),
            Wish::Remove { slot } => Box::new(move |it| edit::remove_action(it, slot.into())),
            Wish::Sync { server } => {
                Box::new(move |it| edit::create_sync(it, &server.addr().to_string()))
            }
            Wish::Leave { proxy } => {
                return self.call_leader(Input::Remove(proxy));
            }
            Wish::Join { proxy } => {
                self.start_proxy(proxy);
                return self.call_leader(Input::Register(proxy));
            }
            Wish::Promote { server } => {
                return self.call_leader(Input::Promote(server));
            }
            Wish::Zone(order) => return self.order_zone(order),
            Wish::Interval { micros } => Box::new(move |it| edit::set_interval(it, micros)),
            Wish::Disable(disabled) => Box::new(move |it| edit::set_disabled(it, disabled)),
        };
        self.operate(decide);
    }

    /// Sends an edit to one of the dashboards that consider themselves the leader.
    pub(super) fn operate(&mut self, decide: Decide) {
        self.call_leader(Input::Operate(decide));
    }

    pub(super) fn call_leader(&mut self, input: Input) {
        let leads = (0..self.boards.len()).filter(|at| self.leads(*at));
        let leads: Vec<usize> = leads.collect();
        if leads.is_empty() {
            return;
        }
        let board = leads[self.peer_rng.index(leads.len())];
        log!(self, "an operator calls dashboard {board}");
        let life = self.boards[board].life;
        self.reach_board(board, life, input);
    }
}
