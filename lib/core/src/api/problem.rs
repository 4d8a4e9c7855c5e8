//! What keeps clients from writing, or puts their data at risk.

use serde::{Deserialize, Serialize};

/// The effect of a finding on one group or proxy. Codis 3.2 has no such member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// The effect: [`Self::WRITES_FAIL`], [`Self::DATA_AT_RISK`], [`Self::DATA_LOST`] or
    /// [`Self::NOT_FENCED`].
    pub kind: String,
    /// The cause as a machine-readable code, such as `no-lease` or `maxmemory`.
    pub reason: String,
    /// The affected group; 0 if it is not about one group.
    pub group: u32,
    /// The admin address of the affected proxy; empty if all proxies are affected.
    pub proxy: String,
    /// What is wrong, and the next step.
    pub text: String,
}

impl Problem {
    /// Clients get errors for writes now.
    pub const WRITES_FAIL: &str = "writes-fail";
    /// One more fault would lose data.
    pub const DATA_AT_RISK: &str = "data-at-risk";
    /// A recent failover lost acknowledged writes.
    pub const DATA_LOST: &str = "data-lost";
    /// The slot fence does not cover a proxy.
    pub const NOT_FENCED: &str = "not-fenced";
    /// A proxy's reason in the text of `master-unreachable`, while its connection is still open.
    pub const UNANSWERED: &str = "requests are not answered";

    /// Creates a problem that names no proxy.
    pub fn new(kind: &str, reason: &str, group: u32, text: impl Into<String>) -> Self {
        Self {
            kind: kind.to_owned(),
            reason: reason.to_owned(),
            group,
            proxy: String::new(),
            text: text.into(),
        }
    }
}
