//! One thing that is wrong with a product. [`crate::findings`] computes them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::api::Code;
use crate::records::Acknowledgement;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Work is in progress, and needs no operator.
    Info,
    /// Clients are served, but something needs repair, or one more fault would hurt them.
    #[default]
    Warning,
    /// Clients get errors, data was lost, or no master can be replaced.
    Critical,
}

impl Severity {
    /// Returns its name in JSON and in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A cause, its effect on clients, and the next step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// `code:object`, or the code alone if there is no object.
    pub id: String,
    /// The kind of cause: a [`Code`], possibly of a newer version.
    pub code: String,
    /// The highest severity of the cause and its consequences.
    pub severity: Severity,
    /// An address, a host or `group-N`; empty if it is about the whole product.
    pub object: String,
    /// The affected groups.
    pub groups: Vec<u32>,
    /// When it began or was first seen, in seconds since 1970.
    pub since: i64,
    /// What is wrong.
    pub summary: String,
    /// What that means for clients.
    pub effect: String,
    /// What to do.
    pub advice: String,
    /// The command for that. Words in capitals, such as `BYTES`, are placeholders.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub command: String,
    /// A command that may lose data or work, for the case that the advice names.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_resort: String,
    /// The error as another process reported it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// Its consequences, worst first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub includes: Vec<Finding>,
    /// Who has seen it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<Acknowledgement>,
}

impl Finding {
    /// Returns the finding itself, followed by its consequences.
    pub fn with_consequences(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.includes)
    }

    /// Returns its code, unless that is of a newer version.
    pub fn kind(&self) -> Option<Code> {
        let mut all = Code::ALL.iter().copied();
        all.find(|code| code.as_str() == self.code)
    }

    /// Returns true if it and all its consequences only report past events.
    pub fn is_past(&self) -> bool {
        self.with_consequences()
            .all(|it| it.kind().is_some_and(Code::is_past))
    }
}
