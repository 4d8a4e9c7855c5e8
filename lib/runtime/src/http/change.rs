//! How a change at a dashboard has ended, and the wait for the proxies
//! (`docs/design/0048-outcomes-of-changes.md`).

mod codis32;

use std::fmt;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Method};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{Client, ClientError};

const OUTCOME_HEADER: &str = "x-codis-outcome";
const CODE_HEADER: &str = "x-codis-code";
/// The longest wait for the proxies in one call.
pub const WAIT_SECONDS_MAX: u64 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// What has become of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// Nothing has changed.
    Refused,
    /// The records have it, but it is not in effect everywhere.
    Stored,
    /// It is done, and each proxy that it concerns has it.
    Confirmed,
    /// It may have been made, or may still be.
    Unknown,
}

/// Why a change is not confirmed, where that decides what its caller does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Code {
    /// No leader has received it, so another dashboard may be asked.
    NoLeader,
    /// The dashboard has lost the leadership meanwhile.
    Deposed,
    /// A process cannot have the requested role, so waiting does not help.
    Unfit,
    /// Only the confirmation of some proxies is missing.
    ProxiesBehind,
}

impl Outcome {
    /// Sets it in the headers of a response.
    pub fn write(self, code: Option<Code>, headers: &mut HeaderMap) {
        for (name, word) in [(OUTCOME_HEADER, word(self)), (CODE_HEADER, word(code))] {
            match word {
                Some(word) => headers.insert(name, word),
                None => headers.remove(name),
            };
        }
    }
}

fn word(value: impl Serialize) -> Option<HeaderValue> {
    serde_json::to_value(value).ok()?.as_str()?.try_into().ok()
}

fn read<T: DeserializeOwned>(headers: &HeaderMap, name: &str) -> Option<T> {
    serde_json::from_value(headers.get(name)?.to_str().ok()?.into()).ok()
}

/// A proxy that has not confirmed the records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyBehind {
    /// Its token.
    pub token: String,
    /// The address of its HTTP port.
    pub admin_addr: String,
    /// It may serve clients meanwhile. One that is stalled or down first waits for the routes.
    pub may_serve: bool,
    /// It is behind, but its leases keep it from writing to a former master.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fenced: bool,
}

impl fmt::Display for ProxyBehind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.may_serve {
            true => "may still serve clients without it",
            false if self.is_fenced => "is behind, but cannot write to a former master",
            false => "is stalled or down",
        };
        write!(f, "proxy {} {state}", self.admin_addr)
    }
}

/// The answer of the route that waits for the proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// Empty if all have confirmed.
    pub behind: Vec<ProxyBehind>,
}

/// A change that has ended.
#[derive(Debug)]
pub struct Change {
    /// What has become of it.
    pub outcome: Outcome,
    /// Why it is not confirmed.
    pub code: Option<Code>,
    /// The proxies that have not confirmed it, as far as they are known.
    pub behind: Vec<ProxyBehind>,
    /// The route's answer. An error that only a slow proxy has caused becomes `"OK"`.
    pub answer: Result<Value, ClientError>,
}

impl Change {
    fn new(headers: &HeaderMap, answer: Result<Value, ClientError>) -> Self {
        let (outcome, code) = match (read(headers, OUTCOME_HEADER), &answer) {
            (Some(outcome), _) => (outcome, read(headers, CODE_HEADER)),
            (None, Ok(_)) => (Outcome::Stored, None),
            (None, Err(error)) if has_no_leader(error) => (Outcome::Refused, Some(Code::NoLeader)),
            (None, Err(ClientError::Remote(text))) => codis32::classify(text),
            (None, Err(ClientError::Status { code: 400..500, .. })) => (Outcome::Refused, None),
            (None, Err(_)) => (Outcome::Unknown, None),
        };
        Self {
            outcome,
            code,
            behind: Vec::new(),
            answer,
        }
    }

    fn confirm(&mut self, Confirmation { behind }: Confirmation) {
        if self.answer.is_err() && !behind.iter().any(|proxy| proxy.may_serve) {
            self.answer = Ok("OK".into());
        }
        if behind.is_empty() {
            (self.outcome, self.code) = (Outcome::Confirmed, None);
        }
        self.behind = behind;
    }
}

/// Returns true if a call has reached no leading dashboard.
pub fn has_no_leader(error: &ClientError) -> bool {
    error.is_unsent() || matches!(error, ClientError::Remote(text) if codis32::is_offline(text))
}

impl Client {
    /// Waits for a bounded time until the proxies have the records of the dashboard at `addr`.
    /// `after` is the path of the change.
    async fn await_proxies(
        &self,
        addr: &str,
        xauth: &str,
        after: &str,
    ) -> Result<Confirmation, ClientError> {
        let route = after.split(xauth).next().unwrap_or_default();
        let route = route.strip_prefix("/api/topom/").unwrap_or_default();
        let path = format!("/api/topom/confirm/{xauth}?wait={WAIT_SECONDS_MAX}&after={route}");
        let deadline = Instant::now() + Duration::from_secs(WAIT_SECONDS_MAX);
        loop {
            match self.get(addr, &path).await {
                // A new term may be about to begin, as after a recovery of the records.
                Err(ClientError::Remote(_)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                answer => return answer,
            }
        }
    }

    /// Sends a change to the dashboard at `addr`, once, and waits for the proxies that are behind.
    pub async fn change(
        &self,
        addr: &str,
        xauth: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Change {
        let bytes = body.map(codis_core::json::encode).unwrap_or_default();
        let mut headers = HeaderMap::new();
        let answer = self
            .call_with_headers(Method::PUT, addr, path, bytes.into(), &mut headers)
            .await;
        let mut change = Change::new(&headers, answer);
        let is_waiting = change.code == Some(Code::ProxiesBehind);
        // Without an answer of the waiting route, the change stays stored and unconfirmed.
        if is_waiting && !headers.contains_key(OUTCOME_HEADER) {
            codis32::confirm(self, addr, xauth, (path, body), &mut change).await;
        } else if is_waiting {
            if let Ok(confirmation) = self.await_proxies(addr, xauth, path).await {
                change.confirm(confirmation);
            }
        } else if change.outcome == Outcome::Stored && change.answer.is_err() {
            let confirmation = self.get(addr, &format!("/api/topom/confirm/{xauth}")).await;
            change.behind = confirmation.map_or(Vec::new(), |now: Confirmation| now.behind);
        }
        change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote(text: &str) -> Result<Value, ClientError> {
        Err(ClientError::Remote(text.to_owned()))
    }

    #[test]
    fn the_headers_decide_whatever_the_text_says() {
        let mut headers = HeaderMap::new();
        Outcome::Unknown.write(Some(Code::Deposed), &mut headers);
        assert_eq!(
            [&headers[OUTCOME_HEADER], &headers[CODE_HEADER]],
            ["unknown", "deposed"]
        );
        let change = Change::new(&headers, remote("use of closed topom"));
        assert_eq!(
            (change.outcome, change.code),
            (Outcome::Unknown, Some(Code::Deposed))
        );
    }

    #[test]
    fn without_headers_only_a_certain_refusal_counts_as_one() {
        let lost = ClientError::Broken {
            reason: "reset".to_owned(),
            url: String::new(),
        };
        for (answer, outcome, code) in [
            (Err(lost), Outcome::Unknown, None),
            (
                remote("store: update slot-[1] failed"),
                Outcome::Unknown,
                None,
            ),
            (
                remote("topom is not online, no leader"),
                Outcome::Refused,
                Some(Code::NoLeader),
            ),
            (
                remote("server-[s] can't be added: it has keys"),
                Outcome::Refused,
                Some(Code::Unfit),
            ),
            (
                remote("server-[s] can't be added: try again"),
                Outcome::Refused,
                None,
            ),
        ] {
            let change = Change::new(&HeaderMap::new(), answer);
            assert_eq!((change.outcome, change.code), (outcome, code), "{change:?}");
        }
    }

    #[test]
    fn only_a_proxy_that_may_serve_keeps_the_error_and_any_proxy_prevents_the_confirmation() {
        let mut headers = HeaderMap::new();
        Outcome::Stored.write(Some(Code::ProxiesBehind), &mut headers);
        for (may_serve, outcome, is_ok) in [
            (None, Outcome::Confirmed, true),
            (Some(false), Outcome::Stored, true),
            (Some(true), Outcome::Stored, false),
        ] {
            let mut change = Change::new(&headers, remote("late"));
            let proxy = may_serve.map(|may_serve| ProxyBehind {
                may_serve,
                ..ProxyBehind::default()
            });
            change.confirm(Confirmation {
                behind: Vec::from_iter(proxy),
            });
            assert_eq!((change.outcome, change.answer.is_ok()), (outcome, is_ok));
        }
    }
}
