//! Starts a stock Redis or Valkey server in the role that the sentinels assign to it.
//!
//! A server that was down during a failover is still a master according to its files. Started in
//! that role, it would accept writes until a sentinel reconfigures it, and those writes would be
//! lost. So the role is decided first ([`decide`], pure), from what the sentinels list ([`ask`]).
//! Then a `redis.conf` for this start is generated ([`state`]) on top of the operator's file
//! ([`operator`]), which is never modified, and the process executes the server ([`start`]).

#![forbid(unsafe_code)]

pub mod admit;
mod args;
mod ask;
mod checkpoints;
mod companion;
mod data;
pub mod decide;
mod default_user;
mod encodings;
mod endpoint;
mod followers;
mod identity;
mod listing;
mod local;
pub mod locate;
mod memory;
mod operator;
mod owner;
mod preserver;
mod product;
mod renewal;
mod reserve;
mod running;
mod seal;
mod start;
mod state;
mod stop;
mod stopper;
mod tls;
mod waits;

pub use start::main;
