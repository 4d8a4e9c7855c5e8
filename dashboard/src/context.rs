//! What the tasks of a term work with.
//!
//! It is made of parts that do not depend on any task, so that each task can be read, moved and
//! tested by itself.

use codis_core::model::Topom;
use codis_core::records::Term;
use codis_core::write_ack::WriteAck;
use codis_transfer::Copying;

use crate::audit::AuditLog;
use crate::claims::Claims;
use crate::config::Settings;
use crate::counters::Counters;
use crate::failure::Failure;
use crate::health::Health;
use crate::lease::Lease;
use crate::polls::Polls;
use crate::proxies::ProxyApi;
use crate::state::State;
use crate::store::Store;

/// The parts of a dashboard that leads.
#[derive(Debug)]
pub struct Context {
    /// The settings.
    pub settings: Settings,
    /// Which dashboard this is.
    pub model: Topom,
    /// The store; records are written by calls of the machine alone.
    pub store: Store,
    /// The time as the leader. Tasks that act are spawned with it.
    pub lease: Lease,
    /// The way to the machine.
    pub state: State,
    /// The proxies' API.
    pub proxies: ProxyApi,
    /// What the pollers saw last.
    pub polls: Polls,
    /// The state behind findings and charts.
    pub health: Health,
    /// The counters.
    pub counters: Counters,
    /// The audit log.
    pub audit: AuditLog,
    /// Slots that are being copied.
    pub copying: Copying,
    /// Groups in which a promotion by hand is under way.
    pub promoting: Claims,
}

impl Context {
    /// The term, if an order may leave now. Each order to a server, a sentinel or a proxy needs it
    /// right before, because this process may have been stopped while another one took over.
    ///
    /// # Errors
    /// The lease is over.
    pub fn order(&self) -> Result<Term, Failure> {
        self.lease.order()
    }

    /// Returns the acknowledgement mode of the product.
    pub fn write_ack(&self) -> WriteAck {
        codis_topom::write_ack::mode(&self.state.cluster(), self.settings.write_ack())
    }
}
