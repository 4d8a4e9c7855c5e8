//! The state that the tasks of a term share.
//!
//! It is made of parts that do not depend on any task, so that each task can be read, moved and
//! tested by itself.

use std::time::Duration;

use codis_core::model::Topom;
use codis_core::records::Term;
use codis_core::write_ack::WriteAck;
use codis_runtime::config::Document;
use codis_runtime::peer::{self, Peer};
use codis_topom::Cluster;
use codis_transfer::Copying;

use crate::base::config::Settings;
use crate::base::counters::Counters;
use crate::base::failure::Failure;
use crate::base::store::Store;
use crate::term::audit::AuditLog;
use crate::term::claims::Claims;
use crate::term::findings::Health;
use crate::term::lease::Lease;
use crate::term::polls::Polls;
use crate::term::proxies::ProxyApi;
use crate::term::state::State;

/// The parts of the leading dashboard.
#[derive(Debug)]
pub(crate) struct Context {
    /// The settings.
    pub settings: Settings,
    /// Which dashboard this is.
    pub model: Topom,
    /// The store; records are written only by calls of the machine.
    pub store: Store,
    /// The term of this leader. Tasks that change anything are spawned through it.
    pub lease: Lease,
    /// The handle of the machine.
    pub state: State,
    /// The proxies' API.
    pub proxies: ProxyApi,
    /// The latest results of the pollers.
    pub polls: Polls,
    /// The state behind findings and charts.
    pub health: Health,
    /// The counters.
    pub counters: Counters,
    /// The audit log.
    pub audit: AuditLog,
    /// Slots that are being copied.
    pub copying: Copying,
    /// Groups in which a manual promotion is in progress.
    pub promoting: Claims,
    /// The scan for big keys.
    pub(crate) scanner: crate::term::scan::Scanner,
    /// The recent cuts, and the followers of backups.
    pub(crate) backups: crate::term::cuts::Backups,
    /// The syncs of replicas, and the buffers that they need.
    pub(crate) replication: std::sync::Mutex<codis_topom::servers::replication::Replication>,
    /// Taken while the settings of servers are applied, so that an old value cannot arrive last.
    pub(crate) configuring: tokio::sync::Semaphore,
}

impl Context {
    /// Returns the term if a command may be sent now. Call it right before each command to a
    /// server, sentinel or proxy: this process may have been paused while another one took over.
    ///
    /// # Errors
    /// The term has ended.
    pub(crate) fn order(&self) -> Result<Term, Failure> {
        self.lease.order()
    }

    /// Connects to a server of the product. Each command may take `limit`.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login.
    pub(crate) async fn connect(&self, addr: &str, limit: Duration) -> Result<Peer, peer::Error> {
        Peer::connect_as(addr, &self.settings.server_login(), limit).await
    }

    /// Returns the mode that applies unless an operator has stored one.
    ///
    /// An older `apply` did not store the 0 of a description, because that was the default.
    pub(crate) fn file_mode(&self, cluster: &Cluster) -> Option<WriteAck> {
        let file = self.settings.write_ack();
        if !codis_topom::sentinels::write_ack::awaits_default(cluster, file) {
            return file;
        }
        let described = self.store.description().record.clone()?;
        let mut mode = WriteAck::Sync;
        let mut document = Document::parse("cluster.toml", &described.text).ok()?;
        document.number_or_word("write_ack", &mut mode);
        Some(mode).filter(|it| *it == WriteAck::Replicas(0))
    }

    /// Returns the acknowledgement mode of the product.
    pub(crate) fn write_ack(&self) -> WriteAck {
        codis_topom::sentinels::write_ack::mode(&self.state.cluster(), self.settings.write_ack())
    }
}
