//! A lock that is a named connection to most sentinels (docs/design/0058).

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_runtime::peer::{Login, Peer};
use futures_util::future::try_join_all;
use redis::cmd;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::running::ANSWER_MAX;
use super::secrets::random;
use crate::apply::Waiting;

/// A holder whose host is lost leaves its connections open.
const IDLE_MAX_SECONDS: u64 = 20;
const RENEW_EVERY: Duration = Duration::from_secs(2);

/// Held until it is dropped.
pub(crate) struct Lock {
    claim: Arc<Claim>,
    _renewal: AbortOnDropHandle<()>,
}

struct Claim {
    /// `codis-COMMAND:HOST:RANDOM`.
    name: String,
    login: Login,
    sentinels: Vec<(String, Mutex<Option<Peer>>)>,
}

impl Lock {
    /// Takes the lock of a command, and waits for another holder until `deadline`.
    pub(super) async fn take(
        command: &str,
        (sentinels, password): (&[String], &str),
        deadline: Instant,
        waiting: &mut Waiting,
    ) -> anyhow::Result<Self> {
        let host = codis_runtime::host::hostname()
            .replace(|c: char| !c.is_ascii_graphic() || c == ':', "-");
        loop {
            let id = random(4)?;
            let claim = Arc::new(Claim {
                name: format!("codis-{command}:{host}:{id}"),
                login: Login::with_password(password),
                sentinels: sentinels
                    .iter()
                    .map(|it| (it.clone(), Mutex::new(None)))
                    .collect(),
            });
            let Err(error) = claim.check(true).await else {
                let renewed = claim.clone();
                let renewal = tokio::spawn(async move {
                    loop {
                        sleep(RENEW_EVERY).await;
                        // The holder checks the lock itself before it acts.
                        let _ = renewed.check(false).await;
                    }
                });
                let _renewal = AbortOnDropHandle::new(renewal);
                return Ok(Self { claim, _renewal });
            };
            // Two contenders that have seen each other return at different times.
            drop(claim);
            sleep(Duration::from_millis(u64::from_str_radix(&id, 16)? % 700)).await;
            waiting.pause(deadline, &[format!("{error:#}")]).await?;
        }
    }

    /// Fails unless the lock is still held. A contender that is just trying is no loss.
    pub(super) async fn check(&self) -> anyhow::Result<()> {
        for _ in 0..3 {
            if self.claim.check(false).await.is_ok() {
                return Ok(());
            }
            sleep(Duration::from_millis(130)).await;
        }
        self.claim.check(false).await.context("the lock is lost")
    }
}

impl Claim {
    /// A contender yields to the first rival at once, so that the holder rarely sees its name.
    async fn check(&self, is_contender: bool) -> anyhow::Result<()> {
        let lists = self.sentinels.iter().map(async |(addr, kept)| {
            let list = self.list(addr, &mut *kept.lock().await).await;
            let rival = list.as_ref().ok().filter(|_| is_contender);
            rival.map_or(Ok(()), |it| refuse_rival(&self.name, it))?;
            anyhow::Ok(list)
        });
        judge(&self.name, &try_join_all(lists).await?)
    }

    async fn list(&self, addr: &str, kept: &mut Option<Peer>) -> anyhow::Result<String> {
        let mut peer = match kept.take() {
            Some(peer) => peer,
            None => Peer::connect_unchecked(addr, &self.login, ANSWER_MAX).await?,
        };
        peer.call::<()>(cmd("CLIENT").arg("SETNAME").arg(&self.name))
            .await?;
        let list = peer.call(cmd("CLIENT").arg("LIST")).await?;
        *kept = Some(peer);
        Ok(list)
    }
}

/// `list` is a sentinel's answer to `CLIENT LIST`.
fn refuse_rival(name: &str, list: &str) -> anyhow::Result<()> {
    let command = name.split(':').next().unwrap_or_default();
    for client in list.lines() {
        let field = |key| client.split(' ').find_map(|it| it.strip_prefix(key));
        let is_gone =
            field("idle=").and_then(|it| it.parse::<u64>().ok()) >= Some(IDLE_MAX_SECONDS);
        let other = field("name=")
            .filter(|it| *it != name && !is_gone)
            .unwrap_or_default();
        if let [same, host, _] = Vec::from_iter(other.split(':'))[..]
            && same == command
        {
            bail!(
                "another `{}` is running, on {host}",
                command.trim_start_matches("codis-")
            );
        }
    }
    Ok(())
}

/// `lists` are the sentinels' lists of clients, after each has got the `name`.
fn judge(name: &str, lists: &[anyhow::Result<String>]) -> anyhow::Result<()> {
    (lists.iter().flatten()).try_for_each(|it| refuse_rival(name, it))?;
    let errors = Vec::from_iter(
        lists
            .iter()
            .filter_map(|it| Some(it.as_ref().err()?.to_string())),
    );
    ensure!(
        2 * errors.len() < lists.len(),
        "most sentinels must answer, because they keep two runs apart: {}",
        errors.join("; ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_needs_a_majority_and_no_live_rival_at_any_sentinel() {
        const OWN: &str = "id=1 name=codis-restart:a:1 idle=0\n";
        let holds = |answers: [Option<&str>; 3]| {
            let list = |it: Option<&str>| it.map(|it| format!("{OWN}{it}")).context("silent");
            judge("codis-restart:a:1", &answers.map(list)).is_ok()
        };
        assert!(holds([Some(""), Some(""), None]) && !holds([Some(""), None, None]));
        for (other, is_held) in [
            ("id=2 name=codis-restart:a:2 idle=3", false),
            ("id=2 name=codis-restart:b:2 idle=20", true),
            ("id=2 name=codis-deploy:b:2 idle=0", true),
            ("id=2 name= idle=0 lib-name=codis-restart:b:2", true),
        ] {
            assert_eq!(holds([Some(""), Some(""), Some(other)]), is_held, "{other}");
        }
    }
}
