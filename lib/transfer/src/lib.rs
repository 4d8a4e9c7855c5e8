//! Copies keys from one Redis server to others while clients use them.
//!
//! A slot migrates from a server that still serves it, and stock servers have no command for that.
//! So the values are read in batches while the replication stream is followed. Each value belongs
//! to an offset of the stream: it contains all commands before that offset, and all later ones are
//! sent to the target.
//!
//! ```text
//! source --- values, in batches ---> +--------+
//!                                    | Copier | --> targets
//!        --- replication stream ---> +--------+
//! ```
//!
//! An import drives one [`Copier`] per source. A dashboard uses [`Migrations`], which starts
//! copiers on demand and deletes the old keys afterwards.
//!
//! Any server since Redis 3.2 can be the source. If it has a replica, the replica is read. Where a
//! fork is cheap and many keys leave, their first values come from a snapshot. A target that
//! refuses the source's `DUMP` format receives each value as the commands that rebuild it.

mod ages;
mod caveats;
mod compare;
mod copier;
mod copy;
mod duplicates;
mod error;
mod features;
mod fence;
mod format;
mod functions;
mod ledger;
mod link;
mod manifest;
mod markers;
mod meaning;
mod migration;
mod obstacle;
mod pace;
mod pieces;
mod portable;
mod preflight;
mod progress;
mod read;
mod receipt;
mod replacement;
mod replicas;
mod replication;
mod request;
mod scan;
mod slots;
mod snapshot;
mod sweep;
mod target;
mod witness;

pub use caveats::{Accepted, Caveat, ELEMENT_LENGTH, Search, find_caveats, find_unstorable};
pub use compare::{Comparison, Tally, compare, compare_filtered, compare_pinned};
pub use copier::Copier;
pub use duplicates::duplicates;
pub use error::Error;
pub use fence::{Name, Names};
pub use functions::copy_libraries;
pub use manifest::Manifest;
pub use migration::{Copying, Migrations, Product, SlotCall};
pub use obstacle::{Obstacle, STOPPED};
pub use pace::{Limits, Pace};
pub use preflight::{Survey, Watcher, check_migration, watchers};
pub use progress::{OVERTAKEN, Progress};
pub use receipt::delete_receipt;
pub use replacement::{KeyFilter, Replacement};
pub use replication::{Position, ReplicationStream};
pub use request::{Done, Failure, Request, Route};
pub use slots::Slots;
pub use snapshot::download::{Download, stream_database};
pub use sweep::{Act, sweep, sweep_pinned};
pub use witness::{Records, Witness};
