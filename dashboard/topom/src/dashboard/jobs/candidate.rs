//! Checks that the candidate of a promotion has its master's data.
//!
//! A replica whose link has not been up since it started has only the data from its disk, if any.
//! While the master answers, the promotion itself checks the link. If the master is dead, only a
//! comparison with the other replicas can show this.

use codis_core::link;

use super::{Audit, CALL_MAX, Job, Results, Scope, ServerCall, Step, server_call};
use crate::sentinels::watchlist::Fields;

/// Refuses a candidate that has never been linked if another replica has.
pub(crate) struct Check {
    audit: Audit,
    group: u32,
    candidate: String,
    asked: Option<Vec<String>>,
}

impl Check {
    pub(super) const fn new(audit: Audit, group: u32, candidate: String) -> Self {
        Self {
            audit,
            group,
            candidate,
            asked: None,
        }
    }
}

impl Job for Check {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let Some(asked) = self.asked.take() else {
            let servers = match cx.cluster.group(self.group) {
                Ok(group) => group.servers.iter().map(|server| &server.addr),
                Err(refusal) => return Step::End(Err(refusal.to_string())),
            };
            self.asked = Some(servers.clone().cloned().collect());
            let calls = servers.map(|addr| server_call(&self.audit, addr, ServerCall::Info));
            return Step::Call(CALL_MAX, calls.collect());
        };
        let answers = asked.iter().zip(results.servers());
        let answers = answers.filter_map(|(addr, report)| Some((addr, report.ok()?.info)));
        let answers: Vec<(&String, Fields)> = answers.collect();
        let of = |addr: &str| answers.iter().find(|(server, _)| *server == addr);
        let candidate = &self.candidate;
        let lacks_data = of(candidate)
            .is_some_and(|(_, info)| info.contains_key("master_host") && !has_data(info));
        let is_in_doubt = lacks_data && of(cx.cluster.master(self.group)).is_none();
        let better = answers.iter().find(|(_, it)| is_in_doubt && has_data(it));
        Step::End(better.map_or(Ok(()), |(other, _)| {
            Err(format!(
                "server-[{candidate}] can't be promoted: it has not replicated from its master \
                 since it started, and server-[{other}] has, so it holds more of the data: promote \
                 that one, or use --force"
            ))
        }))
    }
}

fn has_data(info: &Fields) -> bool {
    let link = info.get("master_link_status");
    link.is_some_and(|link| link == "up") || link::down_for(info).is_some()
}
