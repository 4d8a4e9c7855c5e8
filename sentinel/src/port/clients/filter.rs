//! The filters of CLIENT KILL.

use super::Client;
use crate::pubsub::SessionId;

/// A client type, as Redis defines it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Type {
    /// A client without subscriptions.
    Normal,
    /// A client with at least one subscription.
    PubSub,
    /// A replica; a sentinel has none.
    Replica,
    /// A master; a sentinel has none.
    Master,
}

impl Type {
    /// Parses a type name, ignoring case.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "normal" => Some(Self::Normal),
            "pubsub" => Some(Self::PubSub),
            "replica" | "slave" => Some(Self::Replica),
            "master" => Some(Self::Master),
            _ => None,
        }
    }

    /// Returns the type of a client.
    pub(crate) fn of(client: &Client) -> Self {
        if client.subscriptions.all() > 0 {
            Self::PubSub
        } else {
            Self::Normal
        }
    }
}

/// Conditions that a session must all meet.
#[derive(Debug, Default)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) struct Filter {
    pub id: Option<SessionId>,
    /// The address of the peer.
    pub addr: Option<String>,
    /// The local address.
    pub local: Option<String>,
    pub kind: Option<Type>,
    pub user: Option<String>,
    /// The minimum age of the connection, in seconds.
    pub age_min: u64,
    /// Exclude the requesting session (`SKIPME`).
    pub skip_own: bool,
}

impl Filter {
    /// Returns true if a session matches. `own` is the requesting session.
    pub(crate) fn selects(&self, id: SessionId, client: &Client, own: SessionId) -> bool {
        let Self {
            id: wanted,
            addr,
            local,
            kind,
            user,
            age_min,
            skip_own,
        } = self;
        wanted.is_none_or(|wanted| wanted == id)
            && addr.as_ref().is_none_or(|addr| *addr == client.ends.addr)
            && local.as_ref().is_none_or(|addr| *addr == client.ends.local)
            && kind.is_none_or(|kind| kind == Type::of(client))
            && user.as_ref().is_none_or(|user| *user == client.user)
            && client.since.elapsed().as_secs() >= *age_min
            && !(*skip_own && id == own)
    }
}
