//! The origin of a change, as a dashboard's audit log records it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The header that names the person behind a call, percent-encoded.
pub const USER_HEADER: &str = "x-codis-user";

/// Who requested a change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The address of the peer, `dashboard` for a part of the dashboard itself, or `sentinel` with
    /// an address for what the sentinels decided.
    #[serde(rename = "from")]
    pub peer: String,
    /// The client on whose behalf the peer claims to forward the request.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub forwarded: Option<String>,
    /// The program that the peer claims to be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The person that the peer names: the login at codis-fe, or the account that runs codis-admin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl Origin {
    /// Creates the origin of a direct request from an unnamed program.
    pub fn peer(peer: impl Into<String>) -> Self {
        Self {
            peer: peer.into(),
            forwarded: None,
            agent: None,
            user: None,
        }
    }

    /// Returns the origin of a change that the dashboard makes on its own.
    pub fn own() -> Self {
        Self::peer("dashboard")
    }

    /// The sentinel at `source`, or the `majority` of them.
    pub fn sentinels(source: &str) -> Self {
        Self::peer(format!("sentinel {source}"))
    }

    /// Returns the user, or else the host that the call came from.
    pub fn name(&self) -> &str {
        let first = self
            .forwarded
            .as_deref()
            .and_then(|it| it.split(',').next());
        let host = || match self.peer.strip_prefix("sentinel ") {
            Some(_) => "sentinels",
            None => self.peer.rsplit_once(':').map_or(&*self.peer, |it| it.0),
        };
        self.user.as_deref().or(first).unwrap_or_else(host)
    }

    /// Returns true if the dashboard made the change on its own.
    pub fn is_own(&self) -> bool {
        self.peer == "dashboard"
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.peer)?;
        match &self.forwarded {
            Some(origin) => write!(f, " for {origin}"),
            None => Ok(()),
        }
    }
}
