//! The product's lock, which a dashboard must hold to become the leader.
//!
//! In Codis 3.2 the lock is a record that survives a crash, so a restart needs an operator. This
//! lock ends with the process, but the record remains for clients that look up the address in it.
//! An unlocked record therefore belongs either to a dashboard that has stopped, which is replaced
//! at once, or to a Codis 3.2 dashboard. That one counts as running if its address responds with
//! the identity in the record.

use std::time::Duration;

use anyhow::Context as _;
use codis_coordinator::{Lock, LockError, Shared, Takeover};
use codis_core::description::StoredDescription;
use codis_core::json;
use codis_core::model::Topom;
use codis_core::paths;
use codis_core::records::LeaderRecord;
use codis_runtime::http::{Client, ClientError};

use crate::base::config::Settings;
use crate::term::standby::{LEADER_PATH, Who};

/// How long the dashboard in the record may take to answer.
const ASK_MAX: Duration = Duration::from_secs(1);

/// The result of an attempt to take the lock.
#[derive(Debug)]
pub(crate) enum Attempt {
    /// This dashboard now holds the lock.
    Taken {
        /// Must be kept for as long as the dashboard leads.
        lock: Lock,
        /// The record of the last leader, byte for byte.
        last: Option<Vec<u8>>,
    },
    /// Another dashboard holds the lock.
    Held {
        /// The holder's address, if its record has one.
        by: Option<String>,
        /// A message for the log.
        why: String,
    },
    /// The store failed.
    Failed {
        /// The store's error.
        why: String,
    },
}

/// Refuses a dashboard that was off during a rotation. As the leader, it would reach no proxy, and
/// would send the old password of the servers to the sentinels, which would end all failovers.
pub(crate) async fn check_passwords(coordinator: &Shared, own: &Settings) -> Result<(), Attempt> {
    let passwords = [&own.product_auth, &own.sentinel_auth_pass, &own.admin_auth];
    // A cluster of `init` has all of them.
    if passwords.iter().any(|it| it.is_empty()) {
        return Ok(());
    }
    let (product, path) = (&own.product_name, paths::ha_description(&own.product_name));
    let bytes = coordinator.read(&path).await.map_err(failed)?;
    let stored = bytes.and_then(|it| serde_json::from_slice::<StoredDescription>(&it).ok());
    let rotation = stored.unwrap_or_default().rotation;
    match passwords.iter().any(|it| rotation.has_ended(product, it)) {
        false => Ok(()),
        true => Err(Attempt::Held {
            by: None,
            why: "this dashboard has missed a change of the passwords, so it does not lead: run \
                  `codis-admin deploy`, or `join` and `restart` on this host"
                .to_owned(),
        }),
    }
}

/// Tries to take the lock for `model`; `password` is that of the dashboards.
pub(crate) async fn attempt(coordinator: &Shared, model: &Topom, password: &str) -> Attempt {
    let path = paths::topom(&model.product_name);
    let record = json::encode(model);
    let lock = match coordinator.lock(&path, &record, Takeover::Refuse).await {
        Ok(lock) => lock,
        Err(LockError::Held { path, record }) => {
            let by = record.as_deref().and_then(addr);
            let why = LockError::Held { path, record }.to_string();
            return Attempt::Held { by, why };
        }
        Err(LockError::Stale { record: stale, .. }) => {
            if let Some(addr) = living(coordinator, &stale, model, password).await {
                let why = format!("a dashboard of Codis 3.2 at {addr} holds {path}");
                return Attempt::Held {
                    by: Some(addr),
                    why,
                };
            }
            match take_over(coordinator, &path, &record, &stale).await {
                Ok(lock) => lock,
                Err(error) => return failed(error),
            }
        }
        Err(LockError::Store(error)) => return failed(error),
    };
    let last = coordinator
        .read(&paths::ha_leader(&model.product_name))
        .await;
    match last {
        Ok(last) => Attempt::Taken { lock, last },
        Err(error) => failed(error),
    }
}

/// Starts a new term by replacing the leader record `last` with `to`. Returns the bytes that guard
/// every commit of that term.
///
/// # Errors
/// Another dashboard changed the record first, or the store failed. In the second case the record
/// may have been written.
pub(crate) async fn fence(
    coordinator: &Shared,
    product: &str,
    last: Option<&[u8]>,
    to: &LeaderRecord,
) -> Result<Vec<u8>, codis_coordinator::Error> {
    use codis_coordinator::Expected;
    let path = paths::ha_leader(product);
    let expected = last.map_or(Expected::Missing, Expected::Value);
    let own = json::encode(to);
    coordinator
        .write_if(&path, expected, Some(&own), &[])
        .await?;
    Ok(own)
}

/// Deletes the lock record, for an operator who knows that its dashboard has stopped.
///
/// The leader record is kept, because terms must only increase. The lock of a running leader is
/// kept too: it ends when that leader dies, and a `--remove-lock` left in a unit file must not
/// depose the leader at each start.
///
/// # Errors
/// The store failed.
pub(crate) async fn remove(
    coordinator: &Shared,
    model: &Topom,
    password: &str,
) -> anyhow::Result<()> {
    let path = paths::topom(&model.product_name);
    let record = coordinator.read(&path).await;
    let record = record.with_context(|| format!("store: read lock {path}"))?;
    let leader = record.as_deref().and_then(addr);
    if let Some(leader) = leader.filter(|leader| *leader != model.admin_addr) {
        let client = Client::new(ASK_MAX, ASK_MAX).with_password(password);
        match client.get::<Who>(&leader, LEADER_PATH).await {
            Ok(who) if who.leading => {
                tracing::warn!(
                    path,
                    leader,
                    "lock not removed: its dashboard is the leader"
                );
                return Ok(());
            }
            // Codis 3.2 has no password, so this dashboard's lock ends by itself.
            Err(ClientError::Status { code: 401, .. }) => {
                tracing::warn!(
                    path,
                    leader,
                    "lock not removed: its dashboard is running with another admin_auth"
                );
                return Ok(());
            }
            Ok(_) | Err(_) => {}
        }
    }
    coordinator
        .delete(&path)
        .await
        .with_context(|| format!("store: remove lock {path}"))?;
    tracing::warn!(path, "lock removed");
    Ok(())
}

fn failed(error: impl ToString) -> Attempt {
    let why = error.to_string();
    Attempt::Failed { why }
}

/// Returns the admin address in a lock record.
fn addr(record: &[u8]) -> Option<String> {
    let wrote: Topom = json::decode(record).ok()?;
    Some(wrote.admin_addr).filter(|addr| !addr.is_empty())
}

async fn take_over(
    coordinator: &Shared,
    path: &str,
    record: &[u8],
    stale: &[u8],
) -> Result<Lock, LockError> {
    let lock = coordinator.lock(path, record, Takeover::Allow).await?;
    let stale = String::from_utf8_lossy(stale)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    tracing::warn!(
        path,
        stale,
        "took over the lock of a dashboard that is not running"
    );
    Ok(lock)
}

/// Returns the address of the Codis 3.2 dashboard that wrote the record, if it is running.
///
/// A restart on the same host and port yields the same token, so the start time and process id must
/// match too. A running Codis HA dashboard without the lock has only left the record behind when it
/// stepped down. The last leader is recognized from the leader record without a request, which
/// would be slow if that dashboard hangs.
async fn living(
    coordinator: &Shared,
    record: &[u8],
    own: &Topom,
    password: &str,
) -> Option<String> {
    let wrote: Topom = json::decode(record).ok()?;
    if is_same(&wrote, own) {
        return None;
    }
    let path = paths::ha_leader(&own.product_name);
    let last = coordinator.read(&path).await.ok().flatten();
    let last = last.and_then(|last| json::decode::<LeaderRecord>(&last).ok());
    if last.is_some_and(|last| is_of(&wrote, &last)) {
        return None;
    }
    let client = Client::new(ASK_MAX, ASK_MAX).with_password(password);
    let answers: Topom = client.get(&wrote.admin_addr, "/topom/model").await.ok()?;
    let ours = client.get::<Who>(&wrote.admin_addr, LEADER_PATH).await;
    (is_same(&wrote, &answers) && ours.is_err()).then_some(wrote.admin_addr)
}

/// Returns true if the process that wrote the lock record also wrote the leader record.
fn is_of(lock: &Topom, leader: &LeaderRecord) -> bool {
    let known = !leader.token.is_empty() && !leader.start_time.is_empty();
    known
        && (&lock.token, &lock.start_time, lock.pid)
            == (&leader.token, &leader.start_time, leader.pid)
}

fn is_same(one: &Topom, other: &Topom) -> bool {
    one.token == other.token && one.start_time == other.start_time && one.pid == other.pid
}

#[cfg(test)]
mod tests {
    use codis_core::records::Term;

    use super::*;

    #[test]
    fn a_lock_is_ours_only_when_the_same_run_raised_the_term() {
        let lock = Topom {
            token: "t".to_owned(),
            start_time: "then".to_owned(),
            pid: 1,
            ..Topom::default()
        };
        let leader = LeaderRecord {
            term: Term(3),
            token: "t".to_owned(),
            start_time: "then".to_owned(),
            pid: 1,
            ..LeaderRecord::default()
        };
        assert!(is_of(&lock, &leader));
        // Codis 3.2 started in the same container has the same token and process id.
        let original = Topom {
            start_time: "later".to_owned(),
            ..lock.clone()
        };
        assert!(!is_of(&original, &leader));
        assert!(!is_of(&Topom::default(), &LeaderRecord::default()));
        let unknown = LeaderRecord {
            start_time: String::new(),
            ..leader
        };
        assert!(!is_of(&lock, &unknown), "written before there were times");
    }
}
