//! Runs the tool as an operator does: against coordinators, a scripted dashboard, and closed ports.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on stops")]

mod advice;
mod apply;
mod backup;
mod caches;
mod calls;
mod conditions;
mod dumps;
mod import;
mod init;
mod legacy;
mod life;
mod mock_dashboard;
mod outcomes;
mod password;
mod records;
mod rights;
mod terminal;
mod tls;
mod usage;
mod wait;

use codis_bed::tool;
