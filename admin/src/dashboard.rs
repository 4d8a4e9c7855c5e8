//! The client of a dashboard, and the commands that only call its routes.

mod actions;
pub(crate) mod addresses;
pub(crate) mod clients;
pub(crate) mod databases;
pub(crate) mod description;
pub(crate) mod failovers;
pub(crate) mod groups;
pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod listings;
pub(crate) mod logs;
mod problems;
pub(crate) mod proxies;
mod rebalance;
pub(crate) mod records;
pub(crate) mod releases;
pub(crate) mod sentinels;
pub(crate) mod servers;
pub(crate) mod sharding;
pub(crate) mod slots;
pub(crate) mod spares;
pub(crate) mod standard;
pub(crate) mod status;
mod views;
pub(crate) mod wait;
pub(crate) mod write_ack;
pub(crate) mod zones;

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use codis_core::api::Stats;
use codis_core::model::Topom;
use codis_core::probes::is_tls_failure;
use codis_core::xauth;
use codis_runtime::http::change::{
    Change, Code, Confirmation, ProxyBehind, WAIT_SECONDS_MAX, has_no_leader,
};
use codis_runtime::http::{ClientError, percent_decoded, percent_encoded};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::changes::{Failed, has_code};
use crate::output::Answer;
use crate::verbose_client::{VerboseClient, is_locked};

/// How long a dashboard may take to identify itself before the next one is tried.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// How long `--reload` waits for a new leader after a restore has ended the previous term.
const NEW_TERM_MAX: Duration = Duration::from_secs(15);
const NEW_TERM_POLL: Duration = Duration::from_millis(100);
/// A standby dashboard has taken over after this time.
pub(crate) const LEADS_AFTER: Duration = Duration::from_secs(25);

/// The dashboards of one product, at least one of which has answered and accepted our `xauth`.
///
/// Calls go to the dashboard that answered last. A change is retried on another one only if it
/// certainly had no effect; a read is also retried if its response was lost.
#[derive(Clone)]
pub(crate) struct Dashboard {
    pub(crate) client: VerboseClient,
    pub(crate) addrs: Vec<String>,
    pub(crate) current: Cell<usize>,
    pub(crate) xauth: String,
    /// A change that would harm the product needs `--force`. Otherwise it causes a warning.
    pub(crate) is_checked: bool,
}

/// Formats a boolean as a path parameter.
const fn flag(value: bool) -> &'static str {
    if value { "1" } else { "0" }
}

impl Dashboard {
    /// Connects to the first dashboard that answers and accepts our `xauth`, which is derived from
    /// the product name that the dashboard reports.
    pub(crate) async fn connect(client: VerboseClient, addrs: Vec<String>) -> anyhow::Result<Self> {
        let (mut failures, mut refusal) = (Vec::new(), None);
        for (index, addr) in addrs.iter().enumerate() {
            match handshake(&client, addr).await {
                Ok(xauth) => {
                    let current = Cell::new(index);
                    return Ok(Self {
                        client,
                        addrs,
                        current,
                        xauth,
                        is_checked: false,
                    });
                }
                // This one may have missed a rotation.
                Err(error) if is_locked(&error) => {
                    refusal.get_or_insert(anyhow!(error).context(format!("dashboard {addr}")));
                }
                Err(error) => failures.push(format!("{addr}: {error}")),
            }
        }
        refusal.map_or(Ok(()), Err)?;
        let (failures, addrs) = (failures.join("; "), addrs.join(", "));
        let context = match is_tls_failure(&failures) {
            true => format!("cannot connect to a dashboard at {addrs}"),
            false => format!("no dashboard answers at {addrs}: is codis-dashboard running there?"),
        };
        Err(anyhow!(failures).context(context))
    }

    /// Sets whether a harmful change needs `--force`.
    pub(crate) fn with_checks(self, is_checked: bool) -> Self {
        Self { is_checked, ..self }
    }

    /// Calls the current dashboard, then the others in turn while `should_retry` accepts the error.
    pub(crate) async fn call_with_retry<T>(
        &self,
        call: impl AsyncFn(&str) -> Result<T, ClientError>,
        should_retry: fn(&ClientError) -> bool,
    ) -> Result<T, ClientError> {
        let mut index = self.current.get();
        let mut outcome = call(&self.addrs[index]).await;
        for _ in 1..self.addrs.len() {
            if !outcome.as_ref().is_err_and(should_retry) {
                break;
            }
            index = (index + 1) % self.addrs.len();
            let next = call(&self.addrs[index]).await;
            // The first error is more useful than that of a dead or an outdated dashboard.
            if !(next.as_ref()).is_err_and(|it| it.is_unsent() || is_locked(it)) {
                self.current.set(index);
                outcome = next;
            }
        }
        outcome
    }

    pub(crate) async fn get_path<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.call_with_retry(
            async |addr: &str| self.client.get(addr, path).await,
            can_retry_read,
        )
        .await
    }

    pub(crate) async fn get_json<T: DeserializeOwned>(&self, what: &str) -> anyhow::Result<T> {
        let path = format!("/api/topom/{what}/{}", self.xauth);
        let answer = self.get_path(&path).await;
        answer.with_context(|| format!("cannot read {what}"))
    }

    /// Sends a query about keys or clients.
    pub(crate) async fn query<T: DeserializeOwned>(
        &self,
        call: &str,
        body: &(impl serde::Serialize + Sync),
    ) -> anyhow::Result<T> {
        let answer = match self.try_query(call, body).await {
            missing @ Err(ClientError::Status { code: 404, .. }) => with_advice(missing),
            other => other.map_err(anyhow::Error::from),
        };
        answer.with_context(|| format!("cannot read {call}"))
    }

    /// Like [`Self::query`], for a caller that can do without the route.
    async fn try_query<T: DeserializeOwned>(
        &self,
        call: &str,
        body: &(impl serde::Serialize + Sync),
    ) -> Result<T, ClientError> {
        let path = self.path(call, &[]);
        let query = async |addr: &str| self.client.query(addr, &path, body).await;
        self.call_with_retry(query, can_retry_read).await
    }

    /// Builds the path of a call: its name, the `xauth`, then the parameters.
    pub(crate) fn path(&self, call: &str, parameters: &[&str]) -> String {
        let mut path = format!("/api/topom/{call}/{}", self.xauth);
        for parameter in parameters {
            path.push('/');
            path.push_str(&percent_encoded(parameter));
        }
        path
    }

    /// Sends a change to `path` and returns the dashboard's response.
    pub(crate) async fn put_path<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        Ok(serde_json::from_value(self.change(path, None).await?)?)
    }

    /// Sends a change, waits for the proxies, and records the outcome. Every change takes this way.
    async fn change(&self, path: &str, body: Option<&Value>) -> anyhow::Result<Value> {
        let send = async |addr: &str| match self.client.change(addr, &self.xauth, path, body).await
        {
            Change {
                code: Some(Code::NoLeader),
                answer: Err(error),
                ..
            } => Err(error),
            change => Ok(change),
        };
        let changes = &self.client.changes;
        changes.set_in_flight(Some(self.name_of(path)));
        let change = self.call_with_retry(send, |_| true).await;
        changes.set_in_flight(None);
        let change = change?;
        changes.add(self.name_of(path), &change);
        let (outcome, code) = (change.outcome, change.code);
        change.answer.map_err(|error| {
            advised(
                advice(&error),
                Failed {
                    outcome,
                    code,
                    error,
                },
            )
        })
    }

    /// Waits for the proxies once more, at the end of a command with several steps. Returns those
    /// that are behind.
    pub(crate) async fn await_proxies(&self) -> anyhow::Result<Vec<ProxyBehind>> {
        let path = format!("{}?wait={WAIT_SECONDS_MAX}", self.path("confirm", &[]));
        let Confirmation { behind, .. } = match self.get_path(&path).await {
            // Codis 3.2 lacks the route.
            Err(ClientError::Status { code: 404, .. }) => return Ok(Vec::new()),
            answer => answer.context("cannot check the proxies")?,
        };
        self.client.changes.set_behind(behind.clone());
        Ok(behind)
    }

    /// Returns the name and the parameters of the call at `path`.
    fn name_of(&self, path: &str) -> String {
        let route = path
            .split('?')
            .next()
            .unwrap_or_default()
            .trim_start_matches("/api/topom/");
        let (call, parameters) = route
            .split_once(&format!("/{}", self.xauth))
            .unwrap_or((route, ""));
        let parameters = percent_decoded(&parameters.replace('/', " "));
        format!("{call}{}", parameters.unwrap_or_default())
    }

    /// Sends a change.
    pub(crate) async fn put(&self, call: &str, parameters: &[&str]) -> anyhow::Result<Answer> {
        self.put_with_note(call, parameters, None).await
    }

    /// Returns the query that makes the dashboard refuse a harmful change.
    const fn check(&self, force: bool) -> Option<&'static str> {
        match self.is_checked && !force {
            true => Some("check=1"),
            false => None,
        }
    }

    /// Sends a change that the dashboard judges first.
    pub(crate) async fn put_judged(
        &self,
        call: &str,
        parameters: &[&str],
        force: bool,
    ) -> anyhow::Result<Answer> {
        self.put_with_query(call, parameters, self.check(force))
            .await
    }

    /// Sends a change, with an optional note for other operators.
    pub(crate) async fn put_with_note(
        &self,
        call: &str,
        parameters: &[&str],
        note: Option<&str>,
    ) -> anyhow::Result<Answer> {
        let query = note.map(|note| format!("note={}", percent_encoded(note)));
        self.put_with_query(call, parameters, query.as_deref())
            .await
    }

    pub(crate) async fn put_with_query(
        &self,
        call: &str,
        parameters: &[&str],
        query: Option<&str>,
    ) -> anyhow::Result<Answer> {
        let query = query.map(|it| format!("?{it}"));
        let path = self.path(call, parameters) + &query.unwrap_or_default();
        let changed = self.change(&path, None).await;
        changed.with_context(|| self.name_of(&path))?;
        Ok(Answer::Done)
    }

    /// A restore raises the leader's term, so the first reload after it makes the leader step down.
    /// The next leader reads the restored records.
    pub(crate) async fn reload(&self) -> anyhow::Result<Answer> {
        let mut outcome = self.put("reload", &[]).await;
        if outcome
            .as_ref()
            .is_err_and(|error| has_code(error, Code::Deposed))
        {
            let deadline = Instant::now() + NEW_TERM_MAX;
            while outcome.is_err() && Instant::now() < deadline {
                tokio::time::sleep(NEW_TERM_POLL).await;
                outcome = self.put("reload", &[]).await;
            }
        }
        outcome
    }

    pub(crate) async fn stats(&self) -> anyhow::Result<Stats> {
        self.get_json("stats").await
    }

    /// Returns the leader's statistics. Without a leader, a standby would answer with records that
    /// are some seconds old and miss the latest changes.
    pub(crate) async fn fresh_stats(&self) -> anyhow::Result<Stats> {
        let path = format!("/api/topom/stats/{}", self.xauth);
        let client = self.client.fresh_only();
        let get = async |addr: &str| client.get(addr, &path).await;
        self.call_with_retry(get, can_retry_read)
            .await
            .context("cannot read stats")
    }

    /// Returns the overview, or a part of it, as raw JSON, which preserves the fields of other
    /// versions.
    pub(crate) async fn overview(&self, part: Option<&str>) -> anyhow::Result<Answer> {
        let overview: Value = self
            .get_path("/topom")
            .await
            .context("cannot read the overview")?;
        match part {
            None => Ok(Answer::Json(overview)),
            Some(part @ ("config" | "model" | "stats")) => Answer::json(&overview[part]),
            Some(part) => Answer::json(&overview["stats"][part]),
        }
    }
}

/// Reads the product name from a dashboard, and returns the `xauth` if the dashboard accepts it.
async fn handshake(client: &VerboseClient, addr: &str) -> Result<String, ClientError> {
    let client = client.within(HANDSHAKE_MAX);
    let model: Topom = client.get(addr, "/api/topom/model").await?;
    let xauth = xauth::dashboard(&model.product_name);
    let _: String = client
        .get(addr, &format!("/api/topom/xping/{xauth}"))
        .await?;
    Ok(xauth)
}

/// Returns true if a failed read may succeed on another dashboard.
pub(crate) fn can_retry_read(error: &ClientError) -> bool {
    has_no_leader(error)
        || matches!(
            error,
            ClientError::Timeout { .. } | ClientError::Broken { .. }
        )
}

/// Adds advice to those errors that have none.
fn with_advice<T>(outcome: Result<T, ClientError>) -> anyhow::Result<T> {
    outcome.map_err(|error| advised(advice(&error), error))
}

fn advised(advice: Option<&'static str>, error: impl Into<anyhow::Error>) -> anyhow::Error {
    match advice {
        Some(advice) => error.into().context(advice),
        None => error.into(),
    }
}

const fn advice(error: &ClientError) -> Option<&'static str> {
    match error {
        ClientError::Status { code: 404, .. } => {
            Some("the dashboard does not support this call; it may be Codis 3.2")
        }
        ClientError::Timeout { .. } | ClientError::Broken { .. } => {
            Some("no answer received, the change may have been applied: check before you try again")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_cannot_leave_their_segment() {
        assert_eq!(percent_encoded("127.0.0.1:6379"), "127.0.0.1:6379");
        assert_eq!(percent_encoded("a/b c?"), "a%2Fb%20c%3F");
    }

    #[test]
    fn a_change_is_tried_elsewhere_only_when_it_was_not_done() {
        let remote = |text: &str| ClientError::Remote(text.to_owned());
        assert!(has_no_leader(&remote("topom is not online, no leader")));
        assert!(!has_no_leader(&remote("group-[1] already exists")));
        let lost = ClientError::Broken {
            reason: "reset".to_owned(),
            url: String::new(),
        };
        assert!(!has_no_leader(&lost) && can_retry_read(&lost));
        let text = format!("{:#}", with_advice::<()>(Err(lost)).unwrap_err());
        assert!(text.contains("check before you try again"), "{text}");
    }
}
