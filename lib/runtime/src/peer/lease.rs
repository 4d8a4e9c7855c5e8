//! `SENTINEL LEASE` and `SENTINEL FENCE`.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim, FenceVerdict, Verdict};
use codis_core::table::Revision;

use super::{Error, Peer};

impl Peer {
    /// `SENTINEL LEASE`: returns one answer per claim, in order. A holder numbers its requests in
    /// increasing order.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn lease(
        &mut self,
        request: (&str, u64),
        claims: &[(String, Claim)],
    ) -> Result<Vec<Answer>, Error> {
        let answers = self.lease_with_sets(request, claims).await?;
        Ok(answers.into_iter().map(|(answer, _)| answer).collect())
    }

    /// Like [`Self::lease`], with the in-sync set of each answer's epoch.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn lease_with_sets(
        &mut self,
        request: (&str, u64),
        claims: &[(String, Claim)],
    ) -> Result<Vec<(Answer, Option<InSyncSet>)>, Error> {
        let rows = self.send_claims(request, false, claims).await?;
        Ok(rows.into_iter().map(|it| (it.1, it.2)).collect())
    }

    /// `SENTINEL LEASE ... CHANGES`: also repeats this connection's requests and releases for other
    /// names. Returns the names and answers of `claims`, and then those whose answer has changed.
    ///
    /// # Errors
    /// See [`Error`]; a sentinel of 0.1 refuses.
    pub async fn lease_changes(
        &mut self,
        request: (&str, u64),
        claims: &[(String, Claim)],
    ) -> Result<Vec<(String, Answer, Option<InSyncSet>)>, Error> {
        self.send_claims(request, true, claims).await
    }

    async fn send_claims(
        &mut self,
        (holder, number): (&str, u64),
        only_changes: bool,
        claims: &[(String, Claim)],
    ) -> Result<Vec<(String, Answer, Option<InSyncSet>)>, Error> {
        let mut command = redis::cmd("SENTINEL");
        command.arg("LEASE").arg(holder).arg(number);
        command.arg(only_changes.then_some("CHANGES"));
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
        let extra = |answers: &Vec<_>| answers.len().checked_sub(claims.len());
        let answers = answers.filter(|it| extra(it).is_some_and(|n| n == 0 || only_changes));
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
