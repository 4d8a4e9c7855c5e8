//! The connections of clients. `connection` reads requests and writes replies through [`io`], and
//! `execute` carries out what the command layer decides for each request.

pub(crate) mod connection;
pub(crate) mod departed;
mod execute;
mod handshake;
pub(crate) mod inbox;
pub(crate) mod io;
pub(crate) mod listen;
mod monitored;
mod paused;
pub(crate) mod registry;
