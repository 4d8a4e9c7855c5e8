//! Records with a lease: etcd deletes them when the lease is no longer renewed.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use etcd_client::{EventType, WatchOptions, WatchStream};
use tokio::runtime::Handle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::connection::{Connection, is_not_found};
use crate::Error;
use crate::hold::{OwnedRecord, Renewer, Validity};

/// The shortest lease that etcd grants with its default settings.
const LEASE_SECONDS_MIN: u64 = 2;
/// How often a failed renewal is retried within the span of a lease. During a rolling restart of
/// etcd, two regular renewals in a row can each meet a server that has just stopped.
const RETRIES_PER_SPAN: u32 = 20;

/// A record that this process owns, with its lease.
pub(crate) struct Leased {
    lease: Lease,
    renewer: Renewer,
    /// Runs the cleanup that a destructor cannot await.
    runtime: Handle,
}

/// A lease for one record.
#[derive(Clone)]
pub(crate) struct Lease {
    connection: Arc<Connection>,
    path: String,
    id: i64,
    span: Duration,
    /// The earliest time at which the lease can expire.
    until: Instant,
}

impl Lease {
    pub(crate) async fn grant(
        connection: &Arc<Connection>,
        path: &str,
        session: Duration,
    ) -> Result<Self, Error> {
        let seconds = session.as_secs().max(LEASE_SECONDS_MIN);
        let sent = Instant::now();
        let grant = connection.call("grant a lease for", path, |mut client| async move {
            let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
            client.lease_grant(seconds, None).await
        });
        let granted = grant.await?;
        let span = Duration::from_secs(u64::try_from(granted.ttl()).unwrap_or(seconds));
        Ok(Self {
            connection: connection.clone(),
            path: path.to_owned(),
            id: granted.id(),
            span,
            until: sent + span,
        })
    }

    pub(super) const fn id(&self) -> i64 {
        self.id
    }

    /// Revokes the lease, which deletes every record that is still attached to it.
    pub(crate) async fn revoke(&self) -> Result<(), Error> {
        let id = self.id;
        let revoked = self
            .connection
            .call("remove", &self.path, |mut client| async move {
                match client.lease_revoke(id).await {
                    Err(fault) if is_not_found(&fault) => Ok(()),
                    answer => answer.map(|_| ()),
                }
            });
        revoked.await
    }

    /// Starts renewing the lease and monitoring its record.
    pub(super) fn keep(self) -> Leased {
        let kept = self.clone();
        Leased {
            renewer: Renewer::spawn(self.until.into_std(), |validity| kept.kept(validity)),
            runtime: Handle::current(),
            lease: self,
        }
    }

    /// Renews the lease three times per span and watches the record. Returns the reason when the
    /// record is lost.
    async fn kept(mut self, validity: Arc<Validity>) -> String {
        let mut ticks = interval(self.span / 3);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut events = None;
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    match self.renew().await {
                        Ok(true) => {}
                        Ok(false) => {
                            ticks.reset_after(self.span / RETRIES_PER_SPAN);
                            continue;
                        }
                        Err(lost) => return lost,
                    }
                    validity.extend(self.until.into_std());
                    if events.is_none() {
                        match self.look().await {
                            Ok(stream) => events = stream,
                            Err(lost) => return lost,
                        }
                    }
                }
                change = next(&mut events) => match change {
                    Change::Nothing => {}
                    // The stream ended; the next tick reads the record directly.
                    Change::Unknown => events = None,
                    Change::Lost(reason) => return reason.to_owned(),
                },
            }
        }
    }

    /// Returns true if the lease was renewed. Waits at most until the lease expires. If it may
    /// already have expired while this process was stalled, etcd is asked once more and decides.
    async fn renew(&mut self) -> Result<bool, String> {
        let (id, sent) = (self.id, Instant::now());
        let renewal = self
            .connection
            .call("renew", &self.path, |mut client| async move {
                let (_, stream) = client.lease_keep_alive(id).await?;
                drop(stream);
                Ok(())
            });
        let renewed = if sent < self.until {
            timeout_at(self.until, renewal).await
        } else {
            Ok(renewal.await)
        };
        match renewed {
            Ok(Ok(())) => {
                self.until = sent + self.span;
                Ok(true)
            }
            // The client library reports an expired lease only by its message.
            Ok(Err(error)) if error.to_string().contains("lease not found") => {
                Err("its lease expired".to_owned())
            }
            Ok(Err(error)) if Instant::now() >= self.until => {
                Err(format!("its lease of {:?} expired: {error}", self.span))
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "lease not renewed");
                Ok(false)
            }
            Err(_) => Err(format!("its lease of {:?} expired", self.span)),
        }
    }

    /// Checks that the record has this lease, and watches it from that revision. Returns `Ok(None)`
    /// if the store is unavailable.
    async fn look(&self) -> Result<Option<WatchStream>, String> {
        let path = self.path.clone();
        let asked = self
            .connection
            .call("watch", &self.path, |mut client| async move {
                let found = client.get(path.as_str(), None).await?;
                let lease = found.kvs().first().map(|record| record.lease());
                let revision = found.header().map_or(0, |header| header.revision());
                let options = WatchOptions::new().with_start_revision(revision + 1);
                Ok((lease, client.watch(path, Some(options)).await?))
            });
        match asked.await {
            Ok((Some(lease), stream)) if lease == self.id => Ok(Some(stream)),
            Ok((Some(_), _)) => Err(CHANGED.to_owned()),
            Ok((None, _)) => Err(DELETED.to_owned()),
            Err(_) => Ok(None),
        }
    }
}

const CHANGED: &str = "it was changed";
const DELETED: &str = "it was deleted";

enum Change {
    Nothing,
    Unknown,
    Lost(&'static str),
}

/// Waits for the next change of the record. Never completes if there is no stream.
async fn next(events: &mut Option<WatchStream>) -> Change {
    let Some(stream) = events else {
        return std::future::pending().await;
    };
    match stream.message().await {
        Ok(Some(response)) if !response.canceled() => match response.events().last() {
            Some(event) if event.event_type() == EventType::Delete => Change::Lost(DELETED),
            Some(_) => Change::Lost(CHANGED),
            None => Change::Nothing,
        },
        _ => Change::Unknown,
    }
}

#[async_trait]
impl OwnedRecord for Leased {
    async fn release(self: Box<Self>) -> Result<(), Error> {
        let Self { lease, renewer, .. } = *self;
        drop(renewer);
        lease.revoke().await
    }

    fn abandon(self: Box<Self>) {
        let Self {
            lease,
            renewer,
            runtime,
        } = *self;
        drop(renewer);
        runtime.spawn(async move {
            if let Err(error) = lease.revoke().await {
                tracing::debug!(%error, "released record not deleted: it expires with its lease");
            }
        });
    }

    async fn lost(&self) -> String {
        self.renewer.lost().await
    }

    fn valid_until(&self) -> std::time::Instant {
        self.renewer.valid_until()
    }
}
