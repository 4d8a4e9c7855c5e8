//! The program with real servers and sentinels.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod bed;
mod disks;
mod failovers;
mod files;
mod init;
mod last_copy;
mod parked;
mod settings;
mod sharing;
mod stops;
mod systemd;
mod torn;
mod usage;
