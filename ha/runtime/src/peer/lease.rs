//! `SENTINEL LEASE` and `SENTINEL FENCE`.

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::lease::{Answer, Claim, FenceVerdict, Verdict};
use codis_core::table::Revision;

use super::{Error, Peer};

/// A row of the reply: name, verdict, milliseconds, epoch of the master, epoch of the last vote.
type Row = (String, String, u64, u64, u64);

impl Peer {
    /// `SENTINEL LEASE`: the answers to claims about monitored names, in their order. The requests
    /// of a holder have rising numbers.
    ///
    /// # Errors
    /// See [`Error`]; a stock sentinel refuses.
    pub async fn lease(
        &mut self,
        (holder, number): (&str, u64),
        claims: &[(String, Claim)],
    ) -> Result<Vec<Answer>, Error> {
        let mut command = redis::cmd("SENTINEL");
        command.arg("LEASE").arg(holder).arg(number);
        for (name, claim) in claims {
            let (kind, epoch) = match claim {
                Claim::Applied(epoch) => ("APPLIED", epoch),
                Claim::Table(epoch, revision, sentinels) => {
                    let value = format!("{epoch}/{revision}/{sentinels}");
                    command.arg("TABLE").arg(name).arg(value);
                    continue;
                }
                Claim::Fenced(epoch) => ("FENCED", epoch),
                Claim::Wrote(epoch) => ("WROTE", epoch),
                Claim::Lost(epoch) => ("LOST", epoch),
            };
            command.arg(kind).arg(name).arg(epoch.0);
        }
        let rows: Vec<Row> = self.call(&command).await?;
        let answers: Option<Vec<Answer>> = rows.into_iter().map(answer).collect();
        let answers = answers.filter(|answers| answers.len() == claims.len());
        answers.ok_or_else(|| Error::Broken {
            addr: self.addr.clone(),
            reason: "a reply to SENTINEL LEASE that makes no sense".to_owned(),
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

fn answer((_, verdict, millis, config_epoch, fence_epoch): Row) -> Option<Answer> {
    Some(Answer {
        verdict: Verdict::parse(&verdict)?,
        lasts: Duration::from_millis(millis),
        config_epoch: Epoch(config_epoch),
        fence_epoch: Epoch(fence_epoch),
    })
}
