//! The machines under simulation, and the simulator under test.

mod checker;
mod determinism;
mod durable;
mod guard;
mod in_sync;
mod orders;
mod product;
mod runbook;
mod runs;
mod seeds;
mod sites;
mod spares;
mod topom;
