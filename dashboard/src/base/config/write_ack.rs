//! The settings of the acknowledgement mode.

use codis_core::write_ack::WriteAck;
use codis_runtime::config::Document;

use super::{HaLease, Settings};

impl Settings {
    /// Returns the mode that the settings ask for, which applies unless an operator has stored one.
    /// The default needs leases, so `ha_lease = "off"` asks for 0.
    pub(crate) fn write_ack(&self) -> Option<WriteAck> {
        let without_leases = (self.ha_lease == HaLease::Off).then_some(WriteAck::Replicas(0));
        self.proxy_write_ack.or(without_leases)
    }

    /// Reads `proxy_write_ack`. `ha_lease` must be read first.
    pub(super) fn read_write_ack(&mut self, d: &mut Document) {
        let mut mode = WriteAck::default();
        d.number_or_word("proxy_write_ack", &mut mode);
        self.proxy_write_ack = d.has("proxy_write_ack").then_some(mode);
        if mode == WriteAck::Sync && self.ha_lease == HaLease::Off {
            d.problem(
                "proxy_write_ack",
                "\"sync\" needs leases: set ha_lease to \"auto\"",
            );
        }
    }
}
