//! The members of an etcd cluster. Each call needs its quorum.

use etcd_client::Client;

use super::Etcd;
use crate::Error;

/// Stands for the path in errors.
const MEMBERS: &str = "members";

/// A member of an etcd cluster, as the other members know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub id: u64,
    /// Empty if it was added, and has not started yet.
    pub name: String,
    /// The URL by which the other members reach it.
    pub url: String,
    /// It has run as a member, so it may have voted.
    pub has_started: bool,
}

impl Etcd {
    /// Lists the members.
    ///
    /// # Errors
    /// No server with a quorum answers.
    pub async fn peers(&self) -> Result<Vec<Peer>, Error> {
        let list = |mut client: Client| async move {
            // The list alone can be outdated.
            client.get("/", None).await?;
            client.member_list().await
        };
        let listed = self.connection.call("list", MEMBERS, list).await?;
        let peer = |member: &etcd_client::Member| Peer {
            id: member.id(),
            name: member.name().to_owned(),
            url: member.peer_urls().first().cloned().unwrap_or_default(),
            has_started: !member.client_urls().is_empty(),
        };
        Ok(listed.members().iter().map(peer).collect())
    }

    /// Adds a member, which must then start without data.
    ///
    /// # Errors
    /// No server with a quorum answers, or not all members are connected.
    pub async fn add_peer(&self, url: &str) -> Result<(), Error> {
        let urls = vec![url.to_owned()];
        let add = |mut client: Client| async move { client.member_add(urls, None).await };
        self.connection.call("add to", MEMBERS, add).await.map(drop)
    }

    /// Removes a member.
    ///
    /// # Errors
    /// No server with a quorum answers, or the others would have no quorum.
    pub async fn remove_peer(&self, id: u64) -> Result<(), Error> {
        let remove = move |mut client: Client| async move { client.member_remove(id).await };
        let removed = self.connection.call("remove from", MEMBERS, remove);
        removed.await.map(drop)
    }

    /// Returns true if no key was ever written, with either version of the API.
    ///
    /// # Errors
    /// No server with a quorum answers.
    pub async fn is_unused(&self) -> Result<bool, Error> {
        let get = |mut client: Client| async move {
            Ok((client.get("/", None).await?, client.status().await?))
        };
        let (got, status) = self.connection.call("read", "/", get).await?;
        // API v2 has no revisions, and may be off now. But each of its writes is an entry of the
        // log, to which a single member by itself adds two in each term.
        let has_writes = status.raft_index() > 2 * status.raft_term();
        Ok(!has_writes && got.header().is_some_and(|header| header.revision() <= 1))
    }
}
