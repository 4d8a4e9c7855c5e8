//! Pub/sub: publish at one master, subscribe at all (`docs/design/0023-pub-sub.md`).
//!
//! One hub for the process keeps a subscriber connection to each master, and passes their messages
//! to the workers, whose sessions hold the clients' subscriptions.

mod connection;
mod hub;
mod links;
mod peers;
mod publish;
pub(crate) mod queries;

pub(crate) use self::hub::Hub;
pub(crate) use self::publish::Publish;
