//! The tool run as an operator runs it: on coordinators, on a dashboard that says what the test
//! says, and on addresses where nobody listens.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on stops")]

mod advice;
mod calls;
mod conditions;
mod dumps;
mod import;
mod legacy;
mod life;
mod mock_dashboard;
mod password;
mod records;
mod rights;
mod terminal;
mod tls;
mod tool;
mod usage;
mod wait;
