//! The connections of clients. `connection` reads requests and writes replies through [`io`], and
//! `execute` carries out what the command layer decides for each request.

pub(crate) mod connection;
pub(crate) mod departed;
mod execute;
mod handshake;
pub mod inbox;
pub mod io;
pub mod listen;
mod monitored;
mod paused;
pub(crate) mod registry;
