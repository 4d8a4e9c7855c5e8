//! What happens to slots while requests go on: another route table, slots that migrate, and what
//! waits for them.

pub mod apply;
pub mod broadcast;
pub mod dispatch;
pub mod migrate;
pub mod parking;
pub mod split;
pub mod together;
