//! The description that a cluster stores (`docs/design/0057-one-description.md`).

use std::net::IpAddr;

use anyhow::Context as _;
use codis_core::description::{DescribedHost, StoredDescription};

use super::{Dashboard, can_retry_read};

impl Dashboard {
    /// Reads the stored description from the leader.
    pub(crate) async fn description(&self) -> anyhow::Result<Option<Box<StoredDescription>>> {
        let (client, path) = (self.client.fresh_only(), self.path("description", &[]));
        let get = async |addr: &str| client.get(addr, &path).await;
        let record = self.call_with_retry(get, can_retry_read).await;
        super::with_advice(record).context("cannot read the stored description")
    }

    /// Stores `record`, if the id of the stored revision is still `expected`.
    pub(crate) async fn store_description(
        &self,
        expected: &str,
        record: &StoredDescription,
    ) -> anyhow::Result<()> {
        let path = self.path("description", &[expected]);
        let body = serde_json::to_value(record)?;
        let stored = self.change(&path, Some(&body)).await;
        stored.context("cannot store the description")?;
        Ok(())
    }

    /// Returns the address of a host that the description names, and any other host unchanged.
    pub(super) async fn host_address(&self, host: &str) -> anyhow::Result<String> {
        if host.parse::<IpAddr>().is_ok() {
            return Ok(host.to_owned());
        }
        Ok(match self.description().await? {
            Some(record) => address_of(&record.hosts, host).to_owned(),
            None => host.to_owned(),
        })
    }
}

fn address_of<'a>(hosts: &'a [DescribedHost], host: &'a str) -> &'a str {
    let is_named = |it: &&DescribedHost| !host.is_empty() && it.name.eq_ignore_ascii_case(host);
    let found = hosts.iter().find(|it| it.address == host);
    (found.or_else(|| hosts.iter().find(is_named))).map_or(host, |it| &it.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_takes_precedence_over_a_name() {
        let hosts = [("10.0.0.1", "db1"), ("10.0.0.2", "db3"), ("db3", "")];
        let hosts = hosts.map(|(address, name)| DescribedHost {
            address: address.to_owned(),
            name: name.to_owned(),
            roles: Vec::new(),
        });
        let found = ["db1", "DB1", "db3", "other", ""].map(|it| address_of(&hosts, it));
        assert_eq!(found, ["10.0.0.1", "10.0.0.1", "db3", "other", ""]);
    }
}
