//! Publishes the checkpoints of a master, and stores those that a replica receives
//! (`docs/design/0065-checkpoints.md`).

mod file;

use std::convert::Infallible;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use codis_core::identity::{Announcement, Checkpoint, ServerId};
use codis_runtime::peer::{Connection, Error, Fields, Peer};
use codis_runtime::probes::Target;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::file::CheckpointFile;
use crate::data::Position;
use crate::local::{Local, Log};

/// How often a master's files are checked for a change.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How often a master repeats its last checkpoint, for new replicas and sentinels.
const REPEAT_EVERY: Duration = Duration::from_secs(5);
/// How long the task rests after the server has denied a command.
const DENIED_FOR: Duration = Duration::from_secs(60);
const SUBSCRIBE_MAX: Duration = Duration::from_secs(2);

/// The task of the companion.
pub(crate) struct Keeper<'a> {
    pub(crate) pid: u32,
    pub(crate) id: ServerId,
    pub(crate) file: CheckpointFile,
    /// Returns where the append-only files end now.
    pub(crate) position: &'a dyn Fn() -> Option<Position>,
    /// Returns the server with its present passwords.
    pub(crate) local: &'a dyn Fn() -> anyhow::Result<Local>,
}

/// A connection to the server, and its last report.
struct Session {
    local: Local,
    server: Peer,
    info: Fields,
}

impl Keeper<'_> {
    /// Runs until the process ends.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        let mut has_warned = false;
        loop {
            sleep(LOOK_EVERY).await;
            // The server closes its connections at each change of its role.
            let Err(error) = self.serve().await;
            if error.downcast_ref().is_some_and(is_denial) {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        "an old copy of this disk is only recognised by its file times: {error}. \
                         Allow `+publish +subscribe &{}` for masteruser",
                        Checkpoint::CHANNEL
                    );
                }
                // A disk that cannot be written keeps its last checkpoints, which stay true.
                let _kept = self.file.turn_off();
                sleep(DENIED_FOR).await;
            }
        }
    }

    async fn serve(&mut self) -> anyhow::Result<Infallible> {
        let local = (self.local)()?;
        let (server, info) = local.connect(Some(self.pid)).await?;
        let mut session = Session {
            local,
            server,
            info,
        };
        loop {
            // Redis 6.2 does not number its files.
            let has_files = session.is("aof_enabled", "1") && session.has("aof_rewrites");
            if session.is("loading", "1") {
                sleep(LOOK_EVERY).await;
            } else if !has_files {
                self.file.turn_off()?;
                sleep(REPEAT_EVERY).await;
            } else if session.is("role", "master") {
                self.lead(&mut session).await?;
            } else {
                self.follow(&mut session).await?;
            }
            session.refresh().await?;
        }
    }

    /// Publishes checkpoints, and returns when the server is no longer a master with files.
    async fn lead(&mut self, session: &mut Session) -> anyhow::Result<()> {
        // The position of the last checkpoint, and when that was stored and published.
        let mut last = None::<(Position, Instant, Instant)>;
        loop {
            let position = (self.position)();
            let is_new = |now: Position| {
                last.is_none_or(|(then, stored, _)| {
                    // A rewrite removes the commands by which the files could be compared instead.
                    now != then && (now.file != then.file || stored.elapsed() >= Checkpoint::PERIOD)
                })
            };
            let new = position.filter(|it| is_new(*it));
            if new.is_some() || last.is_none_or(|it| it.2.elapsed() >= REPEAT_EVERY) {
                session.refresh().await?;
                if !(session.is("role", "master") && session.is("aof_enabled", "1")) {
                    return Ok(());
                }
                if let Some(position) = new.filter(|_| session.has_complete_files()) {
                    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
                    let next = Checkpoint::after(self.id, self.file.reached().reach, now);
                    self.file.add(next, position)?;
                    last = Some((position, Instant::now(), Instant::now()));
                }
                if let Some((.., published)) = &mut last {
                    *published = Instant::now();
                    self.publish(session).await?;
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Stores checkpoints, and returns when the server is no longer a replica with files.
    async fn follow(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let subscription = timeout(SUBSCRIBE_MAX, subscribe(session)).await;
        let mut subscription = subscription.context("the server does not answer")??;
        let mut due = Instant::now();
        loop {
            let received = match timeout_at(due, subscription.wait_for_reply()).await {
                Ok(len) => {
                    let message = subscription.take_value(len?)?;
                    let text = message.as_array().and_then(|it| it.last()?.as_str());
                    let announced = text.and_then(|it| it.parse::<Announcement>().ok());
                    let is_new = |it: &Announcement| {
                        !session.is("run_id", &it.run_id) && !self.has_stored(it.checkpoint)
                    };
                    match announced.filter(is_new).map(|it| it.checkpoint) {
                        None => continue,
                        new => new,
                    }
                }
                Err(_) => None,
            };
            session.refresh().await?;
            if session.is("role", "master") || !session.is("aof_enabled", "1") {
                return Ok(());
            }
            due = Instant::now() + Checkpoint::PERIOD;
            if !session.has_complete_files() {
                continue;
            }
            if let Some((checkpoint, mut position)) = received.zip((self.position)()) {
                // The server may not have written the commands before the checkpoint yet.
                let buffered = session.info.get("aof_buffer_length");
                position.bytes += buffered.and_then(|it| it.parse().ok()).unwrap_or(0);
                self.file.add(checkpoint, position)?;
            } else if session.is("master_link_status", "down") {
                // A sentinel that starts now has not seen what this replica has received.
                self.publish(session).await?;
            }
        }
    }

    /// Returns true if this is the last checkpoint, and no rewrite has followed it.
    fn has_stored(&self, checkpoint: Checkpoint) -> bool {
        let reached = (self.position)().and_then(|it| self.file.reached_at(it));
        Some(checkpoint) == self.file.reached().last && !reached.is_some_and(|it| it.is_rewritten)
    }

    async fn publish(&self, session: &mut Session) -> Result<(), Error> {
        let run_id = session.info.get("run_id").cloned();
        let Some((checkpoint, run_id)) = self.file.reached().last.zip(run_id) else {
            return Ok(());
        };
        let text = Announcement { checkpoint, run_id }.to_string();
        let mut command = redis::cmd("PUBLISH");
        command.arg(Checkpoint::CHANNEL).arg(text);
        session.server.call(&command).await
    }
}

impl Session {
    async fn refresh(&mut self) -> Result<(), Error> {
        self.info = self.server.info().await?;
        Ok(())
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.info.get(name).is_some_and(|it| it == value)
    }

    fn has(&self, name: &str) -> bool {
        self.info.contains_key(name)
    }

    /// Returns false while the files lack data, as after a full sync.
    fn has_complete_files(&self) -> bool {
        self.local.log(&self.info) == Log::Complete
    }
}

async fn subscribe(session: &Session) -> anyhow::Result<Connection> {
    let addr = session.server.addr();
    let ways = session.local.ways();
    for (_, login) in ways.filter(|(own, _)| own.to_string() == addr) {
        if let Ok(mut connection) = Target::server(addr, login, None).connect().await {
            connection.call(&["SUBSCRIBE", Checkpoint::CHANNEL]).await?;
            return Ok(connection);
        }
    }
    anyhow::bail!("cannot log in to the server")
}

fn is_denial(error: &Error) -> bool {
    matches!(error, Error::Refused(reply) if codis_core::orders::is_unsupported(reply))
}
