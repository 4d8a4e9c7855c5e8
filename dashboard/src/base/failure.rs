//! The error of an API call.

use codis_topom::Refusal;

/// An error whose text is returned to the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

impl Failure {
    /// Creates a failure with the text `cause`.
    pub fn new(cause: impl Into<String>) -> Self {
        Self(cause.into())
    }

    /// Returns the failure for a caller that lacks the product's secret.
    pub fn wrong_xauth() -> Self {
        Self::new("invalid xauth, please check product name & auth")
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self(refusal.to_string())
    }
}

impl From<codis_runtime::peer::Error> for Failure {
    fn from(error: codis_runtime::peer::Error) -> Self {
        Self(error.to_string())
    }
}
