//! codis-fe: one web page for all products.
//!
//! Browsers need one address, but each product has its own dashboard, which moves between hosts. So
//! codis-fe keeps a table of products and their dashboards ([`directory`]), read from the
//! coordinator or from a file, and forwards each request with `?forward=NAME` unchanged to that
//! product's dashboard. The page itself ([`assets`]) is embedded.
//!
//! Invariants: the last good table is kept if a reload fails; a hung dashboard delays only its own
//! callers; no file outside the assets is served.
//!
//! With `--users`, every call passes through [`login`], which checks the caller's role and sends
//! the caller's name to the dashboard.

mod assets;
mod cli;
mod directory;
mod list;
mod login;
mod run;
mod serve;
mod status;
mod users;

pub use cli::main;
