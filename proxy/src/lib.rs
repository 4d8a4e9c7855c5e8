//! Drop-in for codis-proxy: shards Redis over slots and follows failovers by epoch.
//!
//! The data path ([`data`]) runs on worker threads that share nothing but the route table; the
//! control side ([`control`]) runs on a thread of its own, so a hung backend never delays an
//! answer to a dashboard. What decides routes is pure ([`route`]).

#![deny(unsafe_code)]

mod cli;
mod control;
mod data;
pub mod fuzzing;
mod route;
mod run;
mod settings;

pub use cli::main;
// For the tests, the benchmarks and the fuzz targets.
pub use data::net::outgoing::Outgoing;
pub use data::reply::Reply;
pub use data::routing::split::{Kind, Split};
pub use data::session::ring::{Done, Meta, Ring};
pub use data::stats::metrics::LinkMetrics;
pub use run::{Options, Proxy};
pub use settings::{CrossSlots, Multi, Settings};
