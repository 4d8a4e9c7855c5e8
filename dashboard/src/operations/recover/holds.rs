//! Recovers the records without an operator if clients of a held slot would wait for that.

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::RecoveryRequest;
use codis_core::backoff::Backoff;
use codis_topom::dashboard::Trust;
use codis_topom::recover;
use tokio::time::sleep;

use super::{STOPPED_AFTER, gather, recover_by};
use crate::base::failure::Failure;
use crate::term::context::Context;
use crate::term::state::Audit;

const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// Runs until the term ends.
pub(crate) async fn release(context: Arc<Context>) {
    loop {
        let is_outdated = |it: &Trust| matches!(it, Trust::Outdated(_));
        context.lease.until_trust(is_outdated).await;
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX, 0);
        loop {
            if let Err(error) = release_once(&context).await {
                tracing::warn!(%error, "cannot release the held slots; run records recover");
            }
            sleep(backoff.next_delay()).await;
            if context.lease.objection().is_none() {
                break;
            }
        }
    }
}

async fn release_once(context: &Context) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let conflict = context.lease.objection().map(|it| it.conflict);
    let (evidence, _) = gather(context, &cluster, None).await?;
    context.polls.notes().rival.clone_from(&evidence.rival);
    let may_be_lost = conflict.is_some_and(|conflict| recover::may_be_lost(&cluster, conflict));
    let Some(hold) = evidence.abandoned_hold().filter(|_| may_be_lost) else {
        return Ok(());
    };
    // A dashboard with the newer records would end its hold meanwhile.
    sleep(STOPPED_AFTER).await;
    let (evidence, lines) = gather(context, &cluster, None).await?;
    if evidence.abandoned_hold() != Some(hold) || evidence.other_user().is_some() {
        return Ok(());
    }
    let request = RecoveryRequest {
        confirm: true,
        ..RecoveryRequest::default()
    };
    let audit = Audit::own("records/recover");
    let report = recover_by(context, audit, request, &cluster, (evidence, lines)).await?;
    if let Some(question) = report.questions.first() {
        return Err(Failure::new(question.clone()));
    } else if report.is_stored {
        let (changes, unknown) = (report.changes.join("; "), report.unknown.join("; "));
        let leftovers = report.leftovers.join("; ");
        tracing::warn!(
            changes,
            unknown,
            leftovers,
            "recovered the records to release held slots"
        );
        let now = crate::term::polls::unixtime();
        context.health.judge().note_recovery(now, leftovers);
    }
    Ok(())
}
