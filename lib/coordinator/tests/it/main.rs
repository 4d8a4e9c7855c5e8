//! One contract on every store: a directory, memory, and the real etcd and ZooKeeper.

#![allow(clippy::unwrap_used, reason = "a test stops where it fails")]

mod answers;
mod child;
mod contract;
mod ensemble;
mod etcd;
mod etcd_front;
mod faults;
mod files;
mod processes;
mod servers;
mod support;
mod tls;
