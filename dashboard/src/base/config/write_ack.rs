//! The settings of the acknowledgement mode.

use codis_core::write_ack::WriteAck;
use codis_runtime::config::Document;

use super::{HaLease, Settings};

impl Settings {
    /// Returns `proxy_write_ack`, which applies unless the product has a stored mode.
    pub const fn write_ack(&self) -> WriteAck {
        if self.is_write_ack_sync {
            WriteAck::Sync
        } else {
            WriteAck::Replicas(self.proxy_write_ack)
        }
    }

    /// Reads `proxy_write_ack`, which sets two fields. `ha_lease` must be read first.
    pub(super) fn read_write_ack(&mut self, d: &mut Document) {
        let mut mode = self.write_ack();
        d.number_or_word("proxy_write_ack", &mut mode);
        self.proxy_write_ack = mode.replicas();
        self.is_write_ack_sync = mode == WriteAck::Sync;
        if self.is_write_ack_sync && self.ha_lease == HaLease::Off {
            d.problem(
                "proxy_write_ack",
                "\"sync\" needs leases: set ha_lease to \"auto\"",
            );
        }
    }
}
