//! The connections for `WAIT` of a worker, one to each server.

use std::cell::OnceCell;
use std::rc::Rc;

use super::WriteAcks;
use crate::data::backend::conn::{Conn, LinkState};
use crate::data::backend::pool::Backends;
use crate::data::request::Lane;
use crate::data::stats::metrics::Refusal;
use crate::route::BackendId;

impl Backends {
    /// Returns the writes that wait for a backend's replicas; `None` if writes do not wait.
    pub(crate) fn write_acks(self: &Rc<Self>, backend: BackendId) -> Option<Rc<WriteAcks>> {
        if self.local.write_ack.get() == 0 {
            return None;
        }
        if let Some(conn) = self.ack_conn(backend) {
            return conn.acks.get().cloned();
        }
        let address = self.table.borrow().address(backend).clone();
        let acks = Rc::new(WriteAcks::new(self.local.clone(), backend, &address));
        let mut conn = Conn::new(self.local.clone(), backend, address, 0, Lane::default());
        conn.acks = OnceCell::from(acks.clone());
        conn.is_for_acks = true;
        self.add_conn(Conn::PLACE_OF_ACKS, conn).want();
        Some(acks)
    }

    fn ack_conn(&self, backend: BackendId) -> Option<Rc<Conn>> {
        self.existing(backend, Conn::PLACE_OF_ACKS)
    }

    /// Begins the rounds that are due.
    #[inline]
    pub(crate) fn ask_replicas(&self) {
        if !self.local.acks_due.borrow().is_empty() {
            self.begin_rounds();
        }
    }

    fn begin_rounds(&self) {
        let due = std::mem::take(&mut *self.local.acks_due.borrow_mut());
        for conn in due.into_iter().filter_map(|backend| self.ack_conn(backend)) {
            if let Some(acks) = conn.acks.get() {
                acks.begin(self, &conn);
            }
        }
    }

    /// Iterates over the waiting writes of all servers.
    pub(crate) fn all_write_acks(&self) -> impl Iterator<Item = Rc<WriteAcks>> {
        let lanes = self.lanes.borrow();
        let conns = lanes
            .iter()
            .filter_map(|lanes| lanes.get(Conn::PLACE_OF_ACKS)?.as_ref());
        let all: Vec<_> = conns.filter_map(|conn| conn.acks.get().cloned()).collect();
        all.into_iter()
    }

    /// Applies a change of the number of replicas that must have a write.
    pub(crate) fn check_write_ack(self: &Rc<Self>) {
        let needed = self.shared.write_ack();
        let before = self.local.write_ack.replace(needed);
        if (needed == 0) == (before == 0) {
            return;
        }
        if needed == 0 {
            return self.all_write_acks().for_each(|acks| acks.turn_off());
        }
        for conn in self.conns() {
            if let Some(acks) = self.write_acks(conn.backend) {
                acks.is_on.set(acks.is_open.get());
                // If the cell is already set, it holds the same value.
                let _ = conn.acks.set(acks);
            }
        }
    }

    /// Fails the writes that have waited too long. Returns how many still wait.
    pub(crate) fn sweep_write_acks(&self) -> usize {
        if self.local.write_ack.get() == 0 {
            return 0;
        }
        let mut waiting = 0;
        for acks in self.all_write_acks() {
            acks.sweep();
            if acks.has_failed.take() {
                self.note_refusal(&acks.address, Refusal::Replicas);
            }
            waiting += acks.state.borrow().writes.len();
        }
        self.ask_replicas();
        waiting
    }
}

impl Conn {
    /// The index of the connection for `WAIT` among the connections to its backend.
    pub(super) const PLACE_OF_ACKS: usize = 0;

    /// Waits until writes of this connection can be confirmed.
    pub(crate) async fn may_open(&self) -> Result<(), String> {
        match self.acks.get() {
            Some(_) if self.state.borrow().closing => Err("closed".to_owned()),
            Some(acks) if !self.is_for_acks => acks.opened().await,
            Some(_) | None => Ok(()),
        }
    }

    /// Records whether the connection for `WAIT` is open, if this is that connection.
    pub(crate) fn show_acks(&self, backends: &Backends, lost: Option<&str>) {
        let acks = self.acks.get().filter(|_| self.is_for_acks);
        match (acks, lost) {
            (Some(acks), None) if self.state.borrow().link == LinkState::Up => acks.open(),
            (Some(acks), Some(reason)) => acks.lost(backends, reason),
            (Some(_) | None, _) => {}
        }
    }
}
