//! The types, formats and rules that all parts of Codis HA share. This crate performs no I/O.

#![forbid(unsafe_code)]
#![warn(clippy::wildcard_enum_match_arm)]

pub mod addr;
pub mod api;
pub mod applies;
pub mod audit;
pub mod backoff;
pub mod belief;
pub mod buffers;
pub mod command;
pub mod copies;
pub mod copy;
pub mod defaults;
pub mod description;
pub mod epoch;
pub mod escape;
pub mod failovers;
pub mod fsync;
pub mod fuzzing;
pub mod glob;
pub mod guard;
pub mod history;
pub mod identity;
pub mod in_sync;
pub mod json;
pub mod lease;
pub mod lex;
pub mod link;
pub mod mastership;
pub mod model;
pub mod orders;
pub mod paths;
pub mod pins;
pub mod placement;
pub mod probes;
pub mod records;
pub mod release;
pub mod resp;
pub mod rng;
pub mod series;
pub mod server_settings;
pub mod server_version;
pub mod sickness;
pub mod sites;
pub mod slot;
pub mod stamp;
pub mod table;
pub mod time;
pub mod topology;
pub mod units;
pub mod voters;
pub mod write_ack;
pub mod xauth;
