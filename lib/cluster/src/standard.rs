//! The standard product, for which the README's guarantees hold.
//!
//! It has three `codis-sentinel` that grant leases, a replica in each group, and the settings
//! below. `make up`, the drills and the test bed start it by default.

use codis_core::write_ack::WriteAck;

/// `proxy_write_ack`: a write is confirmed when the in-sync set has it.
pub const WRITE_ACK: WriteAck = WriteAck::Sync;
/// Whether `codis-server-start` starts the servers, so that they have ids.
pub const HAS_IDS: bool = true;
