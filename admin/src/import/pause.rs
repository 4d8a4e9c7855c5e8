//! Keeps writes paused at the sources during the cut-over, and verifies that none got through.
//!
//! Until the comparison has passed, the pause is short and renewed, so an import that is killed
//! blocks the clients of its sources only briefly.

use std::time::{Duration, Instant};

use anyhow::ensure;
use codis_core::escape::shell_word;

use super::sources::Source;

/// The pause after a successful import: about 30 years. A forgotten client must never get a reply
/// to a write that the product lacks.
const FOREVER: Duration = Duration::from_secs(1_000_000_000);
/// How long a pause lasts unless it is renewed.
const LEASE: Duration = Duration::from_secs(20);
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// A source may have taken a write that the product lacks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Leak {
    #[error(
        "{0} can't pause its clients, and took writes after the cut-over: stop the clients that \
         write, and import again"
    )]
    Unpausable(String),
    #[error(
        "the pause at {0} ended during the cut-over, so this cluster may lack its last writes: \
         make sure that no other client runs `CLIENT UNPAUSE`, and import again"
    )]
    Ended(String),
}

/// The pauses of all sources that have clients.
pub(crate) struct Pause<'a>(Vec<Held<'a>>);

struct Held<'a> {
    source: &'a Source,
    /// The earliest end of the pause; `None` if the source refuses to pause.
    until: Option<Instant>,
    /// The last value of its write counter; `None` if a paused source reports none.
    changes: Option<u64>,
}

impl<'a> Pause<'a> {
    /// Pauses the sources. After an error the caller must resume them.
    pub(super) async fn begin(sources: &'a [Source]) -> anyhow::Result<Self> {
        let mut held = Vec::new();
        for source in sources.iter().filter(|it| !it.is_file()) {
            let until = Instant::now() + LEASE;
            let until = source.pause(LEASE).await?.then_some(until);
            let changes = match until {
                Some(_) => source.changes().await?,
                None => Some(source.writes().await?.changes),
            };
            held.push(Held {
                source,
                until,
                changes,
            });
        }
        Ok(Self(held))
    }

    /// Returns the sources that refuse to pause.
    pub(super) fn refused(&self) -> impl Iterator<Item = &Source> {
        let refused = self.0.iter().filter(|it| it.until.is_none());
        refused.map(|it| it.source)
    }

    /// Renews the pauses until a write may have got through. Cancel-safe.
    pub(crate) async fn keep(&mut self) -> Leak {
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            for held in &mut self.0 {
                // Any other error is retried, and becomes a leak when the pause expires.
                if let Err(Ok(leak)) = held.renew(LEASE).await.map_err(anyhow::Error::downcast) {
                    return leak;
                }
            }
        }
    }

    /// Fails if a write may have got through since the start.
    pub(super) async fn check(&mut self) -> anyhow::Result<()> {
        self.renew(LEASE).await
    }

    /// Says how the operator reopens the sources.
    pub(super) fn describe(&self) -> String {
        let paused = self.0.iter().filter(|it| it.until.is_some());
        let line = |Held { source, .. }: &Held<'_>| {
            let (addr, (host, port)) = (&source.addr, source.addr.rsplit_once(':')?);
            let host = shell_word(host.trim_matches(['[', ']']));
            let sentinels = match source.sentinels.is_empty() {
                true => "",
                false => "  Stop its sentinels within a day, or they promote a replica\n",
            };
            Some(format!(
                "codis-admin: {addr} takes no writes until it restarts, or you run: redis-cli -h \
                 {host} -p {port} CLIENT UNPAUSE\n{sentinels}"
            ))
        };
        paused.filter_map(line).collect()
    }

    /// Checks for the last time, and makes the pauses permanent.
    pub(super) async fn extend(&mut self) -> anyhow::Result<()> {
        self.renew(FOREVER).await
    }

    async fn renew(&mut self, span: Duration) -> anyhow::Result<()> {
        for held in &mut self.0 {
            held.renew(span).await?;
        }
        Ok(())
    }
}

impl Held<'_> {
    async fn renew(&mut self, span: Duration) -> anyhow::Result<()> {
        let addr = || self.source.addr.clone();
        if let Some(until) = self.until {
            let sent = Instant::now();
            let is_paused = self.source.pause(span).await?;
            ensure!(is_paused && Instant::now() < until, Leak::Ended(addr()));
            self.until = Some(sent + span);
        }
        // The counter falls when a snapshot ends, so each value is compared with the previous one.
        let changes = self.source.changes().await?;
        if changes > self.changes {
            let leak = self
                .until
                .map_or(Leak::Unpausable(addr()), |_| Leak::Ended(addr()));
            return Err(leak.into());
        }
        self.changes = changes;
        Ok(())
    }
}
