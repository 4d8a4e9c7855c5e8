//! Which server gets a request, and where the request waits while that is undecided.
//!
//! A request for one open slot goes straight to a connection. One for a held slot is parked
//! ([`parking`]), and one for a migrating slot runs through [`migrate`]. A command with several
//! slots or servers is a [`Composite`](crate::data::request::Composite): [`split`], [`together`]
//! or [`broadcast`].

pub(crate) mod broadcast;
pub(crate) mod dispatch;
pub(crate) mod migrate;
pub(crate) mod parking;
pub(crate) mod split;
pub(crate) mod together;
