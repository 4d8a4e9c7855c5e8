//! A connection to one server of the cluster, with failover to the next server.

use etcd_client::{Client, ConnectOptions, Error as Fault};
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Code;

use super::address::Address;
use super::channel::{self, CONNECT_MAX};
use crate::{At, CALL_MAX, Credentials, Error, Member};

/// The key that is read to probe a new connection. It need not exist or be readable.
const PROBE_KEY: &str = "/";

/// The messages with which etcd rejects a call for a stale or missing token. Other rejections use
/// the same status codes, so the text must be matched. A rejected call has no effect.
const LOGIN_NEEDED: [&str; 4] = [
    "revision of auth store is old",
    "user name is empty",
    "invalid auth token",
    LOGIN_OFF,
];
/// The message with which etcd rejects a login while authentication is disabled.
const LOGIN_OFF: &str = "authentication is not enabled";
/// The message with which a learner rejects a call.
const LEARNER: &str = "not supported for learner";

/// A connection to a cluster, established on demand.
#[derive(Debug)]
pub(crate) struct Connection {
    address: Address,
    auth: Option<Credentials>,
    current: Mutex<Current>,
}

#[derive(Default)]
struct Current {
    /// The server to use, an index that wraps around.
    server: usize,
    client: Option<Client>,
    /// Identifies the connection, so that a failure on an old one does not close its replacement.
    number: u64,
}

impl std::fmt::Debug for Current {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Current")
            .field("server", &self.server)
            .field("connected", &self.client.is_some())
            .finish()
    }
}

/// A failed call, before the operation and the path are added to the error.
enum Failure {
    Unreachable(String),
    Unanswered(String),
    Refused(String),
}

impl Connection {
    pub(super) fn new(address: Address, auth: Option<Credentials>) -> Self {
        Self {
            address,
            auth,
            current: Mutex::default(),
        }
    }

    /// Describes the store for error messages.
    fn store(&self) -> String {
        format!("etcd {}", self.address.endpoints.join(","))
    }

    /// Returns the servers.
    pub(super) const fn address(&self) -> &Address {
        &self.address
    }

    /// Makes a linearizable read at each server.
    pub(super) async fn members(&self) -> Vec<Member> {
        let endpoints = &self.address.endpoints;
        let mut clients = join_all(endpoints.iter().map(|it| self.connect(it))).await;
        let mut known = Vec::new();
        if let Some(client) = clients.iter_mut().flatten().next()
            && let Ok(Ok(list)) = timeout(CONNECT_MAX, client.member_list()).await
        {
            known = list.members().to_vec();
        }
        let member = |(url, client): (&String, Result<Client, Failure>)| Member {
            addr: url.rsplit("://").next().unwrap_or(url).to_owned(),
            is_working: client.is_ok(),
            is_voter: match &client {
                Err(Failure::Unreachable(why) | Failure::Refused(why)) if why.contains(LEARNER) => {
                    Some(false)
                }
                _ => {
                    let listed = known.iter().find(|it| it.client_urls().contains(url));
                    listed
                        .map(|it| !it.is_learner())
                        .or(client.is_ok().then_some(true))
                }
            },
        };
        endpoints.iter().zip(clients).map(member).collect()
    }

    /// Runs `call`, connecting first if necessary, all within [`CALL_MAX`].
    pub(super) async fn call<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        operation: &'static str,
        path: &str,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Error> {
        let failure = match self.try_call(call).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };
        let at = At {
            operation,
            path: path.to_owned(),
            store: self.store(),
        };
        Err(match failure {
            Failure::Unreachable(reason) => Error::Unreachable { at, reason },
            Failure::Unanswered(reason) => Error::Unanswered { at, reason },
            Failure::Refused(reason) => Error::Refused { at, reason },
        })
    }

    async fn try_call<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + CALL_MAX;
        let (client, number) = match timeout_at(deadline, self.client()).await {
            Ok(connected) => connected?,
            Err(_) => {
                return Err(Failure::Unreachable(format!(
                    "timed out after {CALL_MAX:?}"
                )));
            }
        };
        let failure = match timeout_at(deadline, self.logged_in(client, call)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(fault)) => failure(&fault),
            Err(_) => Failure::Unanswered(format!("timed out after {CALL_MAX:?}")),
        };
        if !matches!(failure, Failure::Refused(_)) {
            self.give_up(number).await;
        }
        Err(failure)
    }

    /// Runs `call`, and retries once with a new token if the token was rejected. Tokens expire, a
    /// `jwt` token becomes invalid when any user changes, and authentication may be enabled or
    /// disabled while this process runs.
    async fn logged_in<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        mut client: Client,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Fault> {
        if self.auth.is_none() {
            return call(client).await;
        }
        match call.clone()(client.clone()).await {
            Err(fault) if says(&fault, &LOGIN_NEEDED) => {
                self.log_in(&mut client).await?;
                call(client).await
            }
            outcome => outcome,
        }
    }

    /// Obtains a token for all clones of `client`. Uses none while authentication is disabled, so
    /// that operators can distribute the password before they enable it.
    async fn log_in(&self, client: &mut Client) -> Result<(), Fault> {
        let Some(Credentials { user, password }) = self.auth.clone() else {
            return Ok(());
        };
        match client.update_user(Some((user, password))).await {
            Err(fault) if says(&fault, &[LOGIN_OFF]) => client.update_user(None).await,
            outcome => outcome,
        }
    }

    /// Returns the current connection, or connects to the first server that responds.
    async fn client(&self) -> Result<(Client, u64), Failure> {
        let mut current = self.current.lock().await;
        if let Some(client) = &current.client {
            return Ok((client.clone(), current.number));
        }
        let servers = self.address.endpoints.len();
        let mut last = Failure::Unreachable(String::new());
        for _ in 0..servers {
            let endpoint = &self.address.endpoints[current.server % servers];
            match self.connect(endpoint).await {
                Ok(client) => {
                    current.number += 1;
                    current.client = Some(client.clone());
                    return Ok((client, current.number));
                }
                Err(failure) => last = failure,
            }
            current.server = (current.server + 1) % servers;
        }
        Err(last)
    }

    async fn connect(&self, endpoint: &str) -> Result<Client, Failure> {
        let certificates = self.address.tls.as_ref();
        let connect = async {
            let channel = channel::open(endpoint, certificates)?;
            let options = ConnectOptions::new().with_require_leader(true);
            let mut client = Client::from_channel(channel, Some(options)).await?;
            self.log_in(&mut client).await?;
            // A learner, or a server without a quorum, does not serve this read. Any other reply,
            // even a rejection, is acceptable: the actual call reports its own errors.
            match client.get(PROBE_KEY, None).await {
                Err(fault) if !matches!(failure(&fault), Failure::Refused(_)) => Err(fault),
                _ => Ok(client),
            }
        };
        match timeout(CONNECT_MAX, connect).await {
            Ok(Ok(client)) => Ok(client),
            Ok(Err(fault)) => Err(match failure(&fault) {
                Failure::Unanswered(reason) => {
                    let cause = match certificates {
                        Some(certificates) => channel::diagnose(endpoint, certificates).await,
                        None => None,
                    };
                    Failure::Unreachable(format!("{endpoint}: {}", cause.unwrap_or(reason)))
                }
                other => other,
            }),
            Err(_) => {
                let reason = format!("{endpoint}: no answer within {CONNECT_MAX:?}");
                Err(Failure::Unreachable(reason))
            }
        }
    }

    /// Drops connection `number`, so that the next call connects to the next server.
    async fn give_up(&self, number: u64) {
        let mut current = self.current.lock().await;
        if current.number == number && current.client.take().is_some() {
            current.server = (current.server + 1) % self.address.endpoints.len();
        }
    }
}

/// Returns true if the server reports that the lease does not exist.
pub(crate) fn is_not_found(fault: &Fault) -> bool {
    matches!(fault, Fault::GRpcStatus(status) if status.code() == Code::NotFound)
}

fn says(fault: &Fault, words: &[&str]) -> bool {
    matches!(fault, Fault::GRpcStatus(status)
        if words.iter().any(|words| status.message().contains(words)))
}

fn failure(fault: &Fault) -> Failure {
    let Fault::GRpcStatus(status) = fault else {
        return Failure::Unanswered(fault.to_string());
    };
    // The root cause is the most useful: "tcp connect error" alone does not say that the connection
    // was refused.
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(deeper) = cause.and_then(std::error::Error::source) {
        cause = Some(deeper);
    }
    if let Some(cause) = cause {
        text = format!("{text}: {cause}");
    }
    match status.code() {
        Code::InvalidArgument
        | Code::NotFound
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented => Failure::Refused(text),
        _ => Failure::Unanswered(text),
    }
}
