//! Starts a stock Redis or Valkey server in the role that the sentinels have for it.
//!
//! A server that was away during a failover still has the role of a master on disk. Started with
//! that, it would accept writes until a sentinel reconfigures it, and those writes would be lost.
//! So the role is settled first ([`decide`], pure), from what the sentinels list ([`ask`]). Then
//! the `redis.conf` of this start is written ([`state`]) over the operator's file ([`operator`]),
//! which is only read, and the process becomes the server ([`start`]).

#![forbid(unsafe_code)]

pub mod admit;
pub mod args;
pub mod ask;
pub mod data;
pub mod decide;
mod default_user;
pub mod endpoint;
mod followers;
pub mod operator;
mod owner;
mod preserver;
pub mod start;
pub mod state;
mod tls;
