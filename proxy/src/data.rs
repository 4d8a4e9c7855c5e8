//! The data path: what happens between a client's bytes and a backend's bytes.
//!
//! The modules are layers, and each imports only those below it:
//!
//! | Layer | Job |
//! |---|---|
//! | [`worker`] | one thread: the event loop, timers, changes from the control side |
//! | [`client`] | reads requests from a socket, and carries out the action for each |
//! | [`commands`] | turns a request and the client's state into an action; no I/O |
//! | `pubsub` | subscriber connections to the masters; questions to other proxies |
//! | `jobs` | commands that take several steps, as tasks: transactions, blocking reads, scans |
//! | [`routing`] | chooses the server; held and migrating slots; split commands |
//! | [`backend`] | connections to servers, leases, write acknowledgements, retries |
//! | [`request`] | a request, what waits for its reply, and the queue in which it waits |
//! | [`session`] | puts the replies of one client in order; the worker's clock and buffers |
//! | [`shared`] | what all workers and the control side share |
//! | [`reply`], [`stats`], [`net`] | the proxy's own replies; counters; sockets |
//!
//! A reply travels upwards only through three traits: [`request::Composite`],
//! [`request::ReplyHandler`], and `Reroute` for a request that lost its connection. No task, lock
//! or allocation is spent on a plain request.

pub(crate) mod backend;
pub(crate) mod client;
pub(crate) mod commands;
pub(crate) mod jobs;
pub(crate) mod net;
pub(crate) mod pubsub;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod routing;
pub(crate) mod session;
pub(crate) mod shared;
pub(crate) mod stats;
pub(crate) mod worker;

pub(crate) use self::client::listen::files_for_clients;
