//! The servers and the number of sentinels that a dashboard has on record for a group.
//!
//! A sentinel learns replicas from their master. So after a reset or a lost state it does not know
//! a replica that is down, nor any while the master is down. Such a replica may have the last copy.

use std::fmt;
use std::str::FromStr;

use codis_core::addr::Addr;

/// The most replicas, and the most sentinels, that are kept for one master.
pub(crate) const INSTANCES_MAX: usize = 1024;

/// Addresses, whose text is a comma-separated list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddrList {
    pub(crate) addrs: Vec<Addr>,
}

impl FromStr for AddrList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let addrs = text.split(',').filter(|addr| !addr.is_empty());
        let addrs: Result<Vec<Addr>, _> = addrs.map(str::parse).collect();
        let addrs = addrs.ok().filter(|addrs| addrs.len() <= INSTANCES_MAX);
        let invalid =
            || format!("`{text}`: must be at most {INSTANCES_MAX} comma-separated addresses");
        addrs.map(|addrs| Self { addrs }).ok_or_else(invalid)
    }
}

impl fmt::Display for AddrList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addrs: Vec<String> = self.addrs.iter().map(Addr::to_string).collect();
        f.write_str(&addrs.join(","))
    }
}
