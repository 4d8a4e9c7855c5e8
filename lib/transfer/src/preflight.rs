//! Checks the servers of a copy before its first write.
//!
//! Nothing here changes a server. Permissions and states are tested by queueing commands in a
//! transaction that is discarded, and sizes are estimated from a sample of the keys.

mod migration;
mod sentinels;
mod size;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use codis_runtime::peer::{Login, is_state};

use crate::error::{Error, Refusal};
use crate::link::{Link, field};
use crate::obstacle::Obstacle;
use crate::{replication, sweep};
pub use migration::check_migration;
pub use sentinels::{Watcher, watchers};

/// The commands without which no source can be read, and no target written.
const READS: &[&[&str]] = &[
    &["SCAN", "0"],
    &["MGET", "k"],
    &["DUMP", "k"],
    &["PTTL", "k"],
    &["TYPE", "k"],
    &["EXISTS", "k"],
];
const WRITES: &[&[&str]] = &[
    &["SET", "k", "v"],
    &["MSET", "k", "v"],
    &["RESTORE", "k", "0", "v"],
    &["DEL", "k"],
];
/// The commands that follow the replication stream.
const FOLLOWS: &[&[&str]] = &[
    &["REPLCONF", "capa", "eof"],
    &["PSYNC", "?", "-1"],
    &["PUBLISH", replication::CHANNEL, ""],
];
/// A server that answers `PING`, but no write within twice this time, is paused.
const PAUSED_AFTER: Duration = Duration::from_millis(1500);
/// Databases beyond this number are not looked for.
const DATABASES_MAX: u32 = 1 << 20;

/// The memory of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The bytes that count against `maxmemory`.
    pub used: u64,
    /// `maxmemory`; 0 without a limit.
    pub limit: u64,
    /// `maxmemory-policy`.
    pub policy: String,
}

impl Memory {
    /// Parses the text of `INFO`.
    pub(crate) fn of(info: &str) -> Self {
        let number = |name| field(info, name).and_then(|it| it.parse().ok());
        let number = |name| number(name).unwrap_or(0_u64);
        Self {
            used: number("used_memory").saturating_sub(number("mem_not_counted_for_evict")),
            limit: number("maxmemory"),
            policy: field(info, "maxmemory_policy").unwrap_or("?").to_owned(),
        }
    }

    /// Returns the bytes left below the limit, if there is one.
    pub fn free(&self) -> Option<u64> {
        (self.limit > 0).then(|| self.limit.saturating_sub(self.used))
    }

    /// Returns true if the server evicts keys when it is full.
    pub(crate) fn evicts(&self) -> bool {
        self.policy != "noeviction"
    }

    /// Returns true if the server has a limit, and evicts keys at it.
    pub fn is_cache(&self) -> bool {
        self.limit > 0 && self.evicts()
    }

    /// Returns true if the server may evict a key with or without a TTL.
    pub(crate) fn may_evict(&self, has_ttl: bool) -> bool {
        self.is_cache() && (has_ttl || self.policy.starts_with("allkeys"))
    }
}

/// What the preflight knows about one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The address.
    pub addr: String,
    /// The ACL user; empty for the default user.
    pub user: String,
    /// The program and its version, such as `Redis 7.0.15`.
    pub version: String,
    /// The number of databases that can be selected.
    pub databases: u32,
    /// The number of keys in each database that has any.
    pub keys: BTreeMap<u32, u64>,
    /// The memory.
    pub memory: Memory,
    /// Refused commands that the copy needs.
    pub denied: Vec<&'static str>,
    /// Refused commands that are needed to follow the writes of a source.
    pub denied_to_follow: Vec<&'static str>,
    /// Whether writes are paused at a source.
    pub is_paused: bool,
    /// The code with which the server refuses the copy in its present state, such as `LOADING`.
    pub state: Option<String>,
}

/// What a server refuses of a list of commands.
#[derive(Default)]
struct Refused {
    /// The commands that are disabled or forbidden.
    denied: Vec<&'static str>,
    /// The code of the first reply that reports a state.
    state: Option<String>,
}

impl Survey {
    /// Surveys a server that is to be read.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login or `INFO`.
    pub async fn of_source(addr: &str, login: &Login) -> Result<Self, Error> {
        let (mut link, mut other) = (
            Link::open(addr, login).await?,
            Link::open(addr, login).await?,
        );
        let mut survey = Self::read(&mut link, READS).await?;
        // A full server refuses to queue a read, but runs it outside of a transaction.
        survey.state.take_if(|code| code == "OOM");
        let follows = refused(&mut link, FOLLOWS);
        let paused = async {
            tokio::time::sleep(PAUSED_AFTER).await;
            other.ping().await?;
            tokio::time::sleep(PAUSED_AFTER).await;
            Ok::<(), Error>(())
        };
        tokio::select! {
            biased;
            refused = follows => survey.denied_to_follow = refused?.denied,
            paused = paused => survey.is_paused = paused.map(|()| true)?,
        }
        Ok(survey)
    }

    /// Surveys a server that is to be written.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login or `INFO`.
    pub async fn of_target(addr: &str, login: &Login) -> Result<Self, Error> {
        Self::read(&mut Link::open(addr, login).await?, WRITES).await
    }

    async fn read(link: &mut Link, commands: &[&[&'static str]]) -> Result<Self, Error> {
        let info = link.info("default").await?;
        let databases = count_databases(link).await?;
        let Refused { denied, state } = refused(link, commands).await?;
        let is_loading = field(&info, "loading") == Some("1");
        Ok(Self {
            denied,
            // The figures of `INFO` are incomplete even if loading has ended since.
            state: is_loading.then(|| "LOADING".to_owned()).or(state),
            user: link.user().to_owned(),
            ..Self::of_info(link.addr(), &info, databases)
        })
    }

    /// Returns a survey without refused commands, from the text of `INFO`.
    fn of_info(addr: &str, info: &str, databases: u32) -> Self {
        let version = match field(info, "valkey_version") {
            Some(version) => format!("Valkey {version}"),
            None => format!("Redis {}", field(info, "redis_version").unwrap_or("?")),
        };
        Self {
            addr: addr.to_owned(),
            user: String::new(),
            version,
            databases,
            keys: sweep::keys_by_database(info),
            memory: Memory::of(info),
            denied: Vec::new(),
            denied_to_follow: Vec::new(),
            is_paused: false,
            state: None,
        }
    }

    /// Returns the obstacles at this server that do not depend on any other server.
    pub fn obstacles(&self) -> Vec<Obstacle> {
        let denied = (!self.denied.is_empty()).then(|| Obstacle::Denied {
            server: self.addr.clone(),
            reason: match self.user.as_str() {
                "" => self.denied.join(", "),
                user => format!("{} for user '{user}'", self.denied.join(", ")),
            },
        });
        let paused = self.is_paused.then(|| Obstacle::Paused(self.addr.clone()));
        denied.into_iter().chain(paused).collect()
    }

    /// Returns the obstacle that the present state of the server is. It may end by itself.
    pub fn state_obstacle(&self) -> Option<Obstacle> {
        Some(Obstacle::of_state(&self.addr, self.state.as_deref()?))
    }

    /// Returns the obstacles to copying `needed` bytes into databases up to `last_db` here.
    pub fn obstacles_as_target(&self, last_db: u32, needed: u64) -> Vec<Obstacle> {
        let mut obstacles = self.obstacles();
        if last_db >= self.databases {
            obstacles.push(Obstacle::NoDatabase {
                target: self.addr.clone(),
                db: last_db,
            });
        }
        if let Some(free) = self.memory.free().filter(|free| *free < needed) {
            obstacles.push(Obstacle::NoRoom {
                target: self.addr.clone(),
                needed,
                free,
                evicts: self.memory.evicts(),
            });
        }
        obstacles
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (version, databases) = (&self.version, self.databases);
        write!(f, "{version}; {databases} databases")?;
        for (db, keys) in &self.keys {
            write!(f, ", {keys} keys in db{db}")?;
        }
        write!(f, "; {} KiB used, ", self.memory.used >> 10)?;
        match self.memory.limit >> 10 {
            0 => f.write_str("no maxmemory")?,
            limit => write!(f, "maxmemory {limit} KiB")?,
        }
        let denied = [&self.denied[..], &self.denied_to_follow].concat();
        let denied = if denied.is_empty() {
            "none".to_owned()
        } else {
            denied.join(", ")
        };
        write!(f, ", {}; refused commands: {denied}", self.memory.policy)
    }
}

/// Returns what a server refuses of these commands. None of them is executed.
async fn refused(link: &mut Link, commands: &[&[&'static str]]) -> Result<Refused, Error> {
    let mut refused = Refused::default();
    match link.call(&["MULTI"]).await {
        Err(Error::Refused { .. }) => {
            refused.denied = denied_without_transaction(link, commands).await?;
            return Ok(refused);
        }
        outcome => outcome?,
    };
    commands.iter().for_each(|command| link.push(command));
    link.push(&["DISCARD"]);
    link.flush().await?;
    for command in commands {
        let reply = link.receive().await?;
        let Some(text) = reply.as_error() else {
            continue;
        };
        // A user may be limited to keys that the probe does not match.
        let refusal = Refusal::of(&text);
        if refusal.is_denial() && refusal != Refusal::ForbiddenKey {
            refused.denied.push(command[0]);
        } else if is_state(&text) && refused.state.is_none() {
            refused.state = text.split(' ').next().map(str::to_owned);
        }
    }
    link.receive().await?;
    Ok(refused)
}

/// Tries only `REPLCONF`, which changes nothing and decides how a source is copied. The refusal of
/// any other command shows at its first use.
async fn denied_without_transaction(
    link: &mut Link,
    commands: &[&[&'static str]],
) -> Result<Vec<&'static str>, Error> {
    let Some(command) = commands.iter().find(|it| it[0] == "REPLCONF") else {
        return Ok(Vec::new());
    };
    match link.call(command).await {
        Err(error) if error.refusal().is_some_and(Refusal::is_denial) => Ok(vec![command[0]]),
        outcome => outcome.map(|_| Vec::new()),
    }
}

/// Returns the number of databases that this connection can select, and selects database 0.
/// `CONFIG GET` may be disabled, and does not show an ACL that forbids `SELECT`.
pub(crate) async fn count_databases(link: &mut Link) -> Result<u32, Error> {
    let (mut present, mut absent) = (0, DATABASES_MAX);
    // Most servers have 16.
    let mut guesses = [15, 16].into_iter();
    while present + 1 < absent {
        let guess = guesses.find(|db| present < *db && *db < absent);
        let db = guess.unwrap_or(u32::midpoint(present, absent));
        match link.call(&["SELECT", &db.to_string()]).await {
            Ok(_) => present = db,
            Err(error) if error.is_unsupported() => absent = db,
            Err(error) => return Err(error),
        }
    }
    if present > 0 {
        link.call(&["SELECT", "0"]).await?;
    }
    Ok(absent)
}
