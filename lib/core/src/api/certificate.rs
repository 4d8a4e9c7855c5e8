//! The TLS certificates of a process.

use serde::{Deserialize, Serialize};

/// The period in which a certificate is valid, in Unix seconds.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validity {
    pub not_before: i64,
    pub not_after: i64,
}

/// An element of the reply to `GET /certificates`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The file on the host of the process.
    pub file: String,
    /// When the loaded certificate is valid.
    #[serde(flatten)]
    pub validity: Validity,
    /// Why the files have changed but were not loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload_error: Option<String>,
}
