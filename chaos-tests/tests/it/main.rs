//! `codis-drill`, and the cluster that it brings up.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod bench;
mod cluster;
mod combined;
mod etcd_ca;
mod monitoring;
mod released;
mod secrets;
mod skips;
mod status;
mod succession;
mod tutorial;
