//! What drills and benchmarks share: where programs are, queries to servers and sentinels, the
//! resource usage of processes, state directories, and output for people.

pub mod programs;
pub mod progress;
pub mod query;
pub mod state;
pub mod table;
pub mod usage;
