//! The servers and the number of sentinels that a dashboard has on record for a group.
//!
//! A sentinel learns replicas from their master. So after a reset or a lost state it does not know
//! a replica that is down, nor any while the master is down. Such a replica may have the last copy.

use std::fmt;
use std::str::FromStr;

use codis_core::addr::Addr;
use codis_core::sites::SiteList;

/// The most replicas, and the most sentinels, that are kept for one master.
pub(crate) const INSTANCES_MAX: usize = 1024;

/// The servers on record, whose text is a comma-separated list of addresses. It also carries the
/// lists that [`crate::settings::MasterSettings`] has no field for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerList {
    pub(crate) addrs: Vec<Addr>,
    pub(crate) sites: SiteList,
    pub(crate) removed_sentinels: Vec<Addr>,
}

impl ServerList {
    pub(crate) fn of(addrs: Vec<Addr>) -> Self {
        Self {
            addrs,
            ..Self::default()
        }
    }
}

impl FromStr for ServerList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let addrs = text.split(',').filter(|addr| !addr.is_empty());
        let addrs: Result<Vec<Addr>, _> = addrs.map(str::parse).collect();
        let addrs = addrs.ok().filter(|addrs| addrs.len() <= INSTANCES_MAX);
        let invalid =
            || format!("`{text}`: must be at most {INSTANCES_MAX} comma-separated addresses");
        addrs.map(Self::of).ok_or_else(invalid)
    }
}

impl fmt::Display for ServerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addrs: Vec<String> = self.addrs.iter().map(Addr::to_string).collect();
        f.write_str(&addrs.join(","))
    }
}
