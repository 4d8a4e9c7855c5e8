//! Restores the replica priorities that a promotion through stock sentinels has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Audit, Claim, Job, Results, Scope, ServerCall, Step, server_call};
use crate::edit::{self, Lent};

/// The name of the replica priority that all versions accept.
pub(crate) const PRIORITY: &str = "slave-priority";
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Restores the priorities that interrupted promotions have left.
#[derive(Default)]
pub(crate) struct RestoreAll {
    is_restoring: bool,
}

impl Job for RestoreAll {
    fn resume(&mut self, cx: &Scope<'_>, _: Results) -> Step {
        self.is_restoring = !self.is_restoring;
        if !self.is_restoring {
            return Step::Sleep(cx.now.next_beat(CHECK_EVERY));
        }
        let groups = cx.cluster.groups().map(|group| group.id);
        let groups = groups.filter(|id| !edit::lent(cx.cluster, *id, Lent::Promotion).is_empty());
        let job = |group| -> Box<dyn Job> {
            let audit = Audit::own(format!("group/promote {group} given back"));
            Box::new(Restore {
                has_claim: true,
                ..Restore::new(cx, audit, group)
            })
        };
        Step::Run(groups.map(job).collect())
    }
}

/// Restores the stored priorities of one group. Those of servers that do not answer stay stored.
pub(crate) struct Restore {
    audit: Audit,
    group: u32,
    /// False if it is a part of a promotion, which has the claim.
    has_claim: bool,
    left: BTreeMap<String, u32>,
    /// The server whose priority is being set.
    asked: Option<String>,
    restored: Vec<String>,
}

impl Restore {
    pub(super) fn new(cx: &Scope<'_>, audit: Audit, group: u32) -> Self {
        Self {
            audit,
            group,
            has_claim: false,
            left: edit::lent(cx.cluster, group, Lent::Promotion),
            asked: None,
            restored: Vec::new(),
        }
    }
}

impl Job for Restore {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let group = self.group;
        match (self.asked.take(), results.outcome()) {
            (Some(addr), Ok(())) => self.restored.push(addr),
            (None, Err(error)) => tracing::warn!(
                group,
                %error,
                "cannot remove the restored replica priorities from the records"
            ),
            // The audit log has the error of a server, and `RestoreAll` retries it.
            (Some(_), Err(_)) | (None, Ok(())) => {}
        }
        while let Some((addr, priority)) = self.left.pop_first() {
            if cx.cluster.find_server(&addr).is_some() {
                let call = server_call(&self.audit, &addr, ServerCall::Set(PRIORITY, priority));
                self.asked = Some(addr);
                return Step::call(call);
            }
            self.restored.push(addr);
        }
        if self.restored.is_empty() {
            return Step::End(Ok(()));
        }
        let (servers, at) = (std::mem::take(&mut self.restored), cx.date.to_owned());
        Step::store(&self.audit, move |it| {
            edit::give_back(it, group, Lent::Promotion, &servers, &at)
        })
    }

    fn claim(&self) -> Option<Claim> {
        self.has_claim.then_some(Claim::Group(self.group))
    }
}
