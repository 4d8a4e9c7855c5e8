//! What `codis-runtime` does with real files, sockets, signals and processes.

#![allow(clippy::unwrap_used, reason = "a test stops where it fails")]

mod child;
mod config;
mod config_spellings;
mod host;
mod http_client;
mod http_connection;
mod http_forward;
mod http_guard;
mod http_post;
mod http_server;
mod peer_first_login;
mod peer_partition;
mod processes;
mod support;
mod tls;
