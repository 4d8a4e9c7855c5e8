//! The error of an API call, and what it means for the change that was requested.

use axum::response::{IntoResponse, Response};
use codis_runtime::http::change::{Code, Outcome};
use codis_runtime::http::{ApiError, WARNING};
use codis_topom::Refusal;

/// An error whose text is returned to the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub(crate) struct Failure {
    cause: String,
    kind: Kind,
    warnings: Vec<String>,
}

/// What the origin of a failure knows beyond the [`Traces`] of its request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Other,
    /// No leader has received the request.
    NoLeader,
    /// The term has ended during the request.
    Deposed,
    /// The work has begun, and its result has not arrived.
    Unanswered,
    /// A process cannot have the requested role.
    Unfit,
    /// What the request has stored was only a preparation.
    Undone,
    /// A part of the change is stored.
    Partial,
    /// The change is stored, and only proxies lack it.
    ProxiesBehind,
}

/// What a request has done so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Traces {
    pub has_stored: bool,
    /// A commit has failed, and may still reach the coordinator.
    pub may_have_stored: bool,
    /// The orders to peers that were not refused.
    pub orders: usize,
}

impl Kind {
    pub(crate) const fn undone_if(is_undone: bool) -> Self {
        if is_undone { Self::Undone } else { Self::Other }
    }

    /// Returns the outcome of a request that has failed in this way.
    pub(crate) fn outcome(self, traces: Traces) -> (Outcome, Option<Code>) {
        match self {
            Self::Deposed => (Outcome::Unknown, Some(Code::Deposed)),
            _ if traces.may_have_stored => (Outcome::Unknown, None),
            Self::Unanswered => (Outcome::Unknown, None),
            Self::ProxiesBehind => (Outcome::Stored, Some(Code::ProxiesBehind)),
            Self::Partial => (Outcome::Stored, None),
            _ if traces.has_stored && self != Self::Undone => (Outcome::Stored, None),
            _ if traces.orders > 0 => (Outcome::Unknown, None),
            Self::NoLeader => (Outcome::Refused, Some(Code::NoLeader)),
            Self::Unfit => (Outcome::Refused, Some(Code::Unfit)),
            Self::Other | Self::Undone => (Outcome::Refused, None),
        }
    }

    /// Returns a failure of this kind with the text `cause`.
    pub(crate) fn failure(self, cause: impl Into<String>) -> Failure {
        Failure {
            cause: cause.into(),
            kind: self,
            warnings: Vec::new(),
        }
    }
}

impl Failure {
    /// Creates a failure with the text `cause`.
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Kind::Other.failure(cause)
    }

    /// Returns the failure for a caller that lacks the product's secret.
    pub(crate) fn wrong_xauth() -> Self {
        Self::new("invalid xauth, please check product name & auth")
    }

    pub(crate) fn of(error: impl ToString) -> Self {
        Self::new(error.to_string())
    }

    pub(crate) const fn kind(&self) -> Kind {
        self.kind
    }

    /// Sets the kind, unless the origin has set one.
    pub(crate) fn or_kind(mut self, kind: Kind) -> Self {
        if self.kind == Kind::Other {
            self.kind = kind;
        }
        self
    }

    /// Adds warnings about the part of the change that was made.
    pub(crate) fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }
}

/// Adds warnings as headers, because the tools of Codis 3.2 compare the body.
pub(crate) fn with_warnings(mut response: Response, warnings: Vec<String>) -> Response {
    for value in warnings.into_iter().filter_map(|text| text.try_into().ok()) {
        response.headers_mut().append(WARNING, value);
    }
    response
}

/// The response has the outcome of a request without traces, and the `Kind` for correcting that.
impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = ApiError::new(self.cause).into_response();
        let (outcome, code) = self.kind.outcome(Traces::default());
        outcome.write(code, response.headers_mut());
        response.extensions_mut().insert(self.kind);
        with_warnings(response, self.warnings)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::SpareInGroup { .. } => Kind::Unfit.failure(refusal.to_string()),
            _ => Self::of(refusal),
        }
    }
}

impl From<codis_runtime::peer::Error> for Failure {
    fn from(error: codis_runtime::peer::Error) -> Self {
        Self::of(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_refused_only_if_nothing_of_it_can_remain() {
        use Outcome::{Refused, Stored, Unknown};
        let none = Traces::default();
        let all = [
            none,
            Traces {
                has_stored: true,
                ..none
            },
            Traces { orders: 1, ..none },
            Traces {
                has_stored: true,
                may_have_stored: true,
                ..none
            },
        ];
        for (kind, expected) in [
            (Kind::Other, [Refused, Stored, Unknown, Unknown]),
            (Kind::NoLeader, [Refused, Stored, Unknown, Unknown]),
            (Kind::Unfit, [Refused, Stored, Unknown, Unknown]),
            (Kind::Undone, [Refused, Refused, Unknown, Unknown]),
            (Kind::Partial, [Stored, Stored, Stored, Unknown]),
            (Kind::ProxiesBehind, [Stored, Stored, Stored, Unknown]),
            (Kind::Deposed, [Unknown; 4]),
            (Kind::Unanswered, [Unknown; 4]),
        ] {
            assert_eq!(
                all.map(|traces| kind.outcome(traces).0),
                expected,
                "{kind:?}"
            );
        }
    }
}
