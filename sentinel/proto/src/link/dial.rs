//! Chooses the IP address of a link whose host has several.

use std::net::IpAddr;
use std::time::Duration;

use codis_core::time::Time;

use super::Link;
use crate::hosts::Hosts;

/// How long a lost link dials only the address that has answered. The refusals of a dead process
/// then count as usual, and a process that restarts keeps its address.
const KEEP_FOR: Duration = Duration::from_secs(3);

/// The address of a link's last attempt to connect.
#[derive(Debug, Default)]
pub(crate) struct Dial {
    pub(crate) ip: Option<IpAddr>,
    pub(super) has_answered: bool,
    /// Another process than the expected one has answered.
    pub(crate) is_wrong: bool,
    /// True from the start of an attempt until it has its address.
    pub(super) is_due: bool,
}

impl Link {
    /// Chooses the address for a command connection that the last sweep has requested.
    pub(crate) fn choose_ip(&mut self, awake: Time, hosts: &Hosts) {
        if !self.dial.is_due {
            return;
        }
        let is_long_down = |since| awake.since(since) >= KEEP_FOR;
        let may_try_others = self.opened == 0 || self.down_since.is_some_and(is_long_down);
        let has_failed = self.dial.is_wrong || (may_try_others && !self.dial.has_answered);
        let failed = self.dial.ip.filter(|_| has_failed);
        let next = failed.and_then(|ip| hosts.ip_after(self.addr.host(), ip));
        self.dial = Dial {
            ip: next.or_else(|| hosts.ip_at(&self.addr)),
            ..Dial::default()
        };
    }
}
