//! `SENTINEL LEASE` and `SENTINEL FENCE`.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, FenceVerdict, Verdict};
use codis_core::table::Revision;

use super::{Error, Peer};

impl Peer {
    /// `SENTINEL LEASE ... CHANGES`, which also repeats this connection's claims for other names.
    /// Returns the name, the answer and the in-sync set for each of `claims`, and then for each
    /// name whose answer has changed. A holder numbers its requests in increasing order.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn lease(
        &mut self,
        (holder, number): (&str, u64),
        claims: &[(String, Claim)],
    ) -> Result<Vec<(String, Answer, Option<InSyncSet>)>, Error> {
        let mut command = redis::cmd("SENTINEL");
        command.arg("LEASE").arg(holder).arg(number).arg("CHANGES");
        for (name, claim) in claims {
            let (kind, epoch) = match claim {
                Claim::Applied(epoch) => ("APPLIED", epoch),
                Claim::Table(epoch, revision, sentinels) => {
                    let value = format!("{epoch}/{revision}/{sentinels}");
                    command.arg("TABLE").arg(name).arg(value);
                    continue;
                }
                Claim::Late(epoch, member) => {
                    command
                        .arg("LATE")
                        .arg(name)
                        .arg(format!("{epoch}/{member}"));
                    continue;
                }
                Claim::Vouch(epoch, member, ticket) => {
                    let value = format!("{epoch}/{member}/{ticket}");
                    command.arg("VOUCH").arg(name).arg(value);
                    continue;
                }
                Claim::Fenced(epoch) => ("FENCED", epoch),
                Claim::Wrote(epoch) => ("WROTE", epoch),
                Claim::Lost(epoch) => ("LOST", epoch),
            };
            command.arg(kind).arg(name).arg(epoch.0);
        }
        let rows: Vec<Vec<String>> = self.call(&command).await?;
        let answers: Option<Vec<_>> = rows.iter().map(|row| answer(row)).collect();
        let answers = answers.filter(|it| it.len() >= claims.len());
        answers.ok_or_else(|| Error::Broken {
            addr: self.addr.clone(),
            reason: "an invalid reply to SENTINEL LEASE".to_owned(),
        })
    }

    /// `SENTINEL FENCE`: ends the leases for slot tables below `floor`, if the master of `name` is
    /// still that of `epoch`.
    ///
    /// # Errors
    /// See [`Error`]; a sentinel without the slot fence refuses.
    pub async fn fence(
        &mut self,
        name: &str,
        epoch: Epoch,
        floor: Revision,
    ) -> Result<FenceVerdict, Error> {
        let mut command = redis::cmd("SENTINEL");
        command.arg("FENCE").arg(name).arg(epoch.0);
        let word: String = self.call(command.arg(floor.to_string())).await?;
        FenceVerdict::parse(&word).ok_or_else(|| Error::Broken {
            addr: self.addr.clone(),
            reason: "an invalid reply to SENTINEL FENCE".to_owned(),
        })
    }
}

fn answer(row: &[String]) -> Option<(String, Answer, Option<InSyncSet>)> {
    let [name, verdict, millis, config_epoch, fence_epoch, rest @ ..] = row else {
        return None;
    };
    let answer = Answer {
        verdict: Verdict::parse(verdict)?,
        lasts: Duration::from_millis(millis.parse().ok()?),
        config_epoch: Epoch(config_epoch.parse().ok()?),
        fence_epoch: Epoch(fence_epoch.parse().ok()?),
    };
    let set = rest.first().map(|set| set.parse()).transpose().ok()?;
    Some((name.clone(), answer, set))
}
