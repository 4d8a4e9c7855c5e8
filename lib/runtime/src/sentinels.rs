//! Follows the sentinels of a product.
//!
//! Each sentinel has a task with two connections. One is subscribed to `+topology` and
//! `+switch-master`. The other requests the list of all masters: after connecting, every second,
//! and whenever a stock sentinel announces a switch. So a lost message causes a delay of one
//! second, and a frozen sentinel is detected when its list times out. The reports go into a
//! channel; [`codis_core::belief`] and the receiver decide which of them to accept.

use std::time::Duration;

use codis_core::backoff::Backoff;
use codis_core::belief::Listed;
use codis_core::mastership::Mastership;
use codis_core::topology::{CHANNEL, Topology};
use futures_util::StreamExt as _;
use redis::aio::PubSubSink;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::peer::{self, Error, Login, Peer, parse_topology};

/// The capacity of the channel. When it is full, the tasks wait.
pub const SAID_MAX: usize = 256;
/// How often a sentinel is asked for its list.
const LIST_EVERY: Duration = Duration::from_secs(1);
/// With [`Listening::start_lazy`], one in so many lists is requested without a reason.
const LAZY_LISTS: u32 = 5;
/// How long the list may take before the sentinel counts as lost.
const LIST_MAX: Duration = Duration::from_secs(2);
/// The first pause between two attempts to connect.
const RETRY_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two attempts to connect.
const RETRY_MAX: Duration = Duration::from_secs(1);
/// What a stock sentinel publishes once a failover is over.
const SWITCH_MASTER: &str = "+switch-master";

/// A report from a sentinel, or the loss of its connection.
#[derive(Clone, Debug)]
pub enum Said {
    /// A topology record from a Codis HA sentinel.
    Record(Box<Topology>),
    /// A complete list. For a Codis HA sentinel, its records have been sent before.
    Answer {
        /// The address of the sentinel, as in the product's records.
        sentinel: String,
        /// One entry for each group that the sentinel monitors.
        groups: Vec<Listed>,
    },
    /// The sentinel is unreachable.
    Lost {
        /// The address of the sentinel, as in the product's records.
        sentinel: String,
        /// The error message.
        why: String,
    },
}

/// The listening tasks, which end when this is dropped.
#[derive(Debug, Default)]
pub struct Listening {
    tasks: Vec<JoinHandle<()>>,
}

impl Listening {
    /// Starts a task for each of `sentinels`. The tasks also end when the receiver is dropped.
    pub fn start(
        product: &str,
        sentinels: &[String],
        login: &Login,
        said: &mpsc::Sender<Said>,
    ) -> Self {
        Self::spawn(product, sentinels, login, said, false)
    }

    /// Like [`Self::start`], for a receiver that needs only what sentinels publish. While nothing
    /// is published, a `PING` on the subscription replaces most lists: it shows that no message
    /// was lost, at a cost that does not grow with the groups.
    pub fn start_lazy(
        product: &str,
        sentinels: &[String],
        login: &Login,
        said: &mpsc::Sender<Said>,
    ) -> Self {
        Self::spawn(product, sentinels, login, said, true)
    }

    fn spawn(
        product: &str,
        sentinels: &[String],
        login: &Login,
        said: &mpsc::Sender<Said>,
        is_lazy: bool,
    ) -> Self {
        let listener = |sentinel: &String| Listener {
            product: product.to_owned(),
            sentinel: sentinel.clone(),
            login: login.clone(),
            said: said.clone(),
            is_lazy,
        };
        let tasks = sentinels
            .iter()
            .map(listener)
            .map(|one| tokio::spawn(one.run()))
            .collect();
        Self { tasks }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Connects to a sentinel, without credentials if it has no password yet and so rejects `AUTH`.
/// This allows a password to be rolled out to the clients first, and then to one sentinel at a
/// time.
///
/// # Errors
/// See [`Error`].
pub async fn connect(sentinel: &str, login: &Login, limit: Duration) -> Result<Peer, Error> {
    let (peer, _) = greet(sentinel, login, limit).await?;
    Ok(peer)
}

/// Like [`connect`], and also returns the login that the sentinel accepted.
async fn greet(sentinel: &str, login: &Login, limit: Duration) -> Result<(Peer, Login), Error> {
    let refusal = match Peer::connect_as(sentinel, login, limit).await {
        Err(refusal @ Error::WrongPassword { .. }) => refusal,
        connected => return connected.map(|peer| (peer, login.clone())),
    };
    let nobody = Login::default();
    let mut peer = Peer::connect_as(sentinel, &nobody, limit).await?;
    // A sentinel that requires a password rejects the first command.
    let answered = peer.call::<redis::Value>(&redis::cmd("PING")).await;
    answered.map_or(Err(refusal), |_| Ok((peer, nobody)))
}

struct Listener {
    product: String,
    sentinel: String,
    login: Login,
    said: mpsc::Sender<Said>,
    is_lazy: bool,
}

impl Listener {
    async fn run(self) {
        let seed = self.sentinel.bytes().fold(7, |seed: u64, byte| {
            seed.wrapping_mul(31).wrapping_add(u64::from(byte))
        });
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX, seed);
        let mut reported = false;
        loop {
            let mut heard = false;
            let Err(error) = self.session(&mut heard).await else {
                return;
            };
            if heard {
                backoff.reset();
                reported = false;
            }
            if !reported {
                tracing::warn!(sentinel = self.sentinel, %error, "no connection to sentinel");
                reported = true;
            }
            let lost = Said::Lost {
                sentinel: self.sentinel.clone(),
                why: error.to_string(),
            };
            if self.said.send(lost).await.is_err() {
                return;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Runs one pair of connections until either fails. Returns `Ok` if the receiver was dropped.
    async fn session(&self, heard: &mut bool) -> Result<(), Error> {
        let (mut peer, login) = greet(&self.sentinel, &self.login, LIST_MAX).await?;
        let subscription =
            peer::subscribe(&self.sentinel, &login, &[CHANNEL, SWITCH_MASTER]).await?;
        let (mut sink, mut messages) = subscription.split();
        let mut ticks = tokio::time::interval(LIST_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // How many of the next lists a PING may replace.
        let mut skips = 0;
        loop {
            let going = tokio::select! {
                biased;
                message = messages.next() => {
                    let message = message.ok_or_else(|| self.ended())?;
                    skips = 0;
                    if message.get_channel_name() == CHANNEL {
                        let text: String = message.get_payload().unwrap_or_default();
                        self.send_records(parse_topology(&text)).await
                    } else {
                        self.list(&mut peer, &mut skips).await?
                    }
                }
                _ = ticks.tick() => {
                    if skips > 0 && self.is_ping_answered(&mut sink).await? {
                        skips -= 1;
                        continue;
                    }
                    self.list(&mut peer, &mut skips).await?
                }
            };
            if !going {
                return Ok(());
            }
            if !*heard {
                tracing::info!(sentinel = self.sentinel, "subscribed to sentinel");
                *heard = true;
            }
        }
    }

    /// Returns false if the sentinel refuses the command.
    async fn is_ping_answered(&self, sink: &mut PubSubSink) -> Result<bool, Error> {
        match tokio::time::timeout(LIST_MAX, sink.ping::<redis::Value>()).await {
            Ok(reply) => Ok(reply.is_ok()),
            Err(_) => Err(Error::Broken {
                addr: self.sentinel.clone(),
                reason: format!("no answer to PING within {LIST_MAX:?}"),
            }),
        }
    }

    fn ended(&self) -> Error {
        let reason = "the subscription ended".to_owned();
        Error::Broken {
            addr: self.sentinel.clone(),
            reason,
        }
    }

    /// Requests the list with `SENTINEL TOPOLOGY`, or with `SENTINEL MASTERS` from a stock
    /// sentinel. Sets `skips` if a PING may replace the next lists.
    async fn list(&self, peer: &mut Peer, skips: &mut u32) -> Result<bool, Error> {
        let groups = match peer.topology(&format!("{}-*", self.product)).await {
            Ok(records) => {
                *skips = if self.is_lazy { LAZY_LISTS - 1 } else { 0 };
                let of_record = |record| Mastership::of_record(&self.product, record);
                let groups = records.iter().filter_map(of_record).map(Listed::from);
                let groups = groups.collect();
                if !self.send_records(records).await {
                    return Ok(false);
                }
                groups
            }
            Err(error) if error.is_refusal() => {
                let masters = peer.masters().await?;
                let of_fields = |fields| Listed::of_fields(&self.product, fields);
                masters.iter().filter_map(of_fields).collect()
            }
            Err(error) => return Err(error),
        };
        let answer = Said::Answer {
            sentinel: self.sentinel.clone(),
            groups,
        };
        Ok(self.said.send(answer).await.is_ok())
    }

    /// Forwards records to the channel. Returns false if the receiver was dropped.
    async fn send_records(&self, records: impl IntoIterator<Item = Topology>) -> bool {
        for record in records {
            if self
                .said
                .send(Said::Record(Box::new(record)))
                .await
                .is_err()
            {
                return false;
            }
        }
        true
    }
}
