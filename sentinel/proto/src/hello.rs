//! The hello that sentinels exchange about a master: eight comma-separated fields on the channel
//! `__sentinel__:hello` (Redis Sentinel documentation, "Sentinels and replicas auto discovery").
//! A sentinel that uses an in-sync set adds two fields, each of which may be empty. The first
//! begins with `+` unless the sender abstains.

use std::fmt;
use std::str::FromStr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::ids::SentinelId;

/// The pub/sub channel on which hellos are published.
pub const CHANNEL: &str = "__sentinel__:hello";

/// A sentinel's announcement of itself and of its configuration for one master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The sender's address.
    pub from: Addr,
    /// The sender's id.
    pub id: SentinelId,
    /// The sender's current epoch.
    pub current_epoch: Epoch,
    /// The monitored name.
    pub master_name: String,
    /// The master's address.
    pub master: Addr,
    /// The config epoch of that address.
    pub config_epoch: Epoch,
    /// The sender's `in-sync-min`, if it is configured to use an in-sync set.
    pub wanted_min: Option<u8>,
    /// Whether the sender has its state. One that has lost it abstains, so its hello justifies no
    /// command to a server.
    pub has_state: bool,
    /// The in-sync set of the config epoch.
    pub set: Option<InSyncSet>,
}

impl Hello {
    /// Parses a payload. Returns `None` unless it has eight or ten valid fields.
    pub fn parse(payload: &str) -> Option<Self> {
        let mut fields: Vec<&str> = payload.split(',').collect();
        if fields.len() == 8 {
            fields.extend(["", ""]);
        }
        let [
            ip,
            port,
            id,
            current_epoch,
            name,
            master_ip,
            master_port,
            config_epoch,
            wanted_min,
            set,
        ] = <[&str; 10]>::try_from(fields).ok()?;
        Some(Self {
            from: Addr::new(ip, port.parse().ok()?),
            id: SentinelId::new(id),
            current_epoch: Epoch(current_epoch.parse().ok()?),
            master_name: name.to_owned(),
            master: Addr::new(master_ip, master_port.parse().ok()?),
            config_epoch: Epoch(config_epoch.parse().ok()?),
            has_state: wanted_min.starts_with('+'),
            wanted_min: optional(wanted_min).ok()?,
            set: optional(set).ok()?,
        })
    }
}

fn optional<T: FromStr>(field: &str) -> Result<Option<T>, T::Err> {
    (!field.is_empty()).then(|| field.parse()).transpose()
}

impl fmt::Display for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{},{},{},{},{},{},{},{}",
            self.from.host(),
            self.from.port(),
            self.id,
            self.current_epoch,
            self.master_name,
            self.master.host(),
            self.master.port(),
            self.config_epoch
        )?;
        if self.wanted_min.is_none() && self.set.is_none() {
            return Ok(());
        }
        let sign = if self.has_state { "+" } else { "" };
        let min = self.wanted_min.map(|it| format!("{sign}{it}"));
        let set = self.set.as_ref().map(InSyncSet::to_string);
        write!(
            f,
            ",{},{}",
            min.unwrap_or_default(),
            set.unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_round_trip() {
        let text = "127.0.0.1,26379,4f0a,7,demo-1,127.0.0.2,6379,5";
        for added in ["", ",0,", ",,1/a/b", ",1,0/a/b/c@127.0.0.3:6379"] {
            let text = format!("{text}{added}");
            assert_eq!(Hello::parse(&text).unwrap().to_string(), text);
        }
        assert!(Hello::parse(&format!("{text},0,x")).is_none());
        assert!(Hello::parse("127.0.0.1,26379,4f0a,7,demo-1,127.0.0.2,6379").is_none());
        assert!(Hello::parse("127.0.0.1,x,4f0a,7,demo-1,127.0.0.2,6379,5").is_none());
    }
}
