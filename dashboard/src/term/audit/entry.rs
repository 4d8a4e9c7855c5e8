//! The entries of the audit log. Their JSON form is a public interface.

use codis_core::audit::Origin;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A call, change or order, with its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// When the operation ended, in UTC.
    pub at: String,
    /// A request, a change of records, or an order to a peer.
    pub kind: Kind,
    /// Who requested the operation.
    #[serde(flatten)]
    pub from: Origin,
    /// The route and its parameters without the secret, or the dashboard's own activity.
    pub what: String,
    /// For an order: the command and its recipient.
    #[serde(flatten)]
    pub ordered: Option<Ordered>,
    /// The records that were changed, or would have been.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<Changed>,
    /// How many records were omitted because the entry was too long to store. Set only in entries
    /// from an earlier leader.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub records_left_out: usize,
    /// The duration of the operation, in milliseconds.
    pub took_ms: u64,
    /// Whether the operation succeeded, and if not, why.
    #[serde(flatten)]
    pub outcome: Outcome,
}

impl Entry {
    /// Returns a copy that has the number of records instead of the records.
    #[must_use]
    pub(crate) fn without_records(&self) -> Self {
        Self {
            records: Vec::new(),
            records_left_out: self.records.len(),
            ..self.clone()
        }
    }

    /// Returns true if both entries describe the same event, ignoring their records.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let event = |entry: &Self| (entry.kind, entry.took_ms);
        self.at == other.at
            && event(self) == event(other)
            && self.what == other.what
            && self.from == other.from
            && self.ordered == other.ordered
    }
}

const fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// What an entry is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    /// An HTTP request.
    Call,
    /// A change of records.
    Change,
    /// An order to a server, a sentinel or a proxy.
    Order,
}

/// An order to a peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Ordered {
    /// The peer's address.
    pub to: String,
    /// The command without its secrets, or the call to a proxy's API.
    pub order: String,
}

/// A record before and after a change. Adjacent slots with the same change are merged into one
/// value, without their ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Changed {
    /// `slot-[7]`, `slot-[0-511]`, `group-[1]`, `proxy-[TOKEN]`, `sentinel`, `ha group-[1]`.
    pub record: String,
    /// The epoch of the record's group after the change; 0 if there is none.
    pub epoch: u64,
    /// The old value; null if the record did not exist.
    pub before: Value,
    /// The new value; null if the record was deleted.
    pub after: Value,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", content = "cause", rename_all = "lowercase")]
pub(crate) enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation broke a rule and changed nothing, or the peer rejected the order.
    Refused(String),
    /// The operation started but did not finish, or the peer did not answer and may have executed
    /// the order.
    Failed(String),
}

impl Outcome {
    /// Returns the name that the JSON form uses.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Refused(_) => "refused",
            Self::Failed(_) => "failed",
        }
    }
}
