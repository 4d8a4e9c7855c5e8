//! Groups with an in-sync set that the order fence does not protect.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::Observed;
use super::{Code, Symptom};
use codis_core::api::Severity;
use codis_core::orders::{DENYING_FIELD, Refusal, UNFENCED_FIELD};

/// Reports each process that lacks or denies a command of the fence. Those of one kind share an id.
/// `at_dashboard` has those that refuse it to the dashboard.
pub(super) fn check(
    seen: &Observed<'_>,
    at_dashboard: &BTreeMap<String, Refusal>,
    out: &mut Vec<Symptom>,
) {
    let is_sentinel = |addr: &str| {
        seen.stats
            .sentinels
            .model
            .servers
            .iter()
            .any(|it| it == addr)
    };
    for group in &seen.stats.group.models {
        let monitors = seen.monitors(group.id).into_iter();
        let (mut refusing, mut has_set) = (BTreeSet::new(), false);
        let mut denying = BTreeSet::new();
        for monitor in monitors.filter_map(|(_, monitor)| monitor) {
            // A denial also keeps a group from its first set. In other modes it does no harm.
            let is_fenced = monitor.contains_key(UNFENCED_FIELD);
            let denials = monitor.get(DENYING_FIELD).filter(|_| is_fenced).into_iter();
            denying.extend(denials.flat_map(|it| it.split(',')));
            if !monitor.contains_key("in-sync-set") {
                continue;
            }
            has_set = true;
            let listed = monitor.get(UNFENCED_FIELD).into_iter();
            refusing.extend(
                listed
                    .flat_map(|it| it.split(','))
                    .filter(|it| !it.is_empty()),
            );
        }
        let is_server = |addr: &str| group.servers.iter().any(|it| it.addr == addr);
        let at_dashboard = at_dashboard
            .iter()
            .filter(|(it, _)| has_set && (is_sentinel(it) || is_server(it)));
        let lacking = refusing.difference(&denying);
        let found = (lacking.map(|it| refuses_sentinels(it, Refusal::Missing)))
            .chain(
                denying
                    .iter()
                    .map(|it| refuses_sentinels(it, Refusal::Denied)),
            )
            .chain(at_dashboard.map(|(it, refusal)| refuses_dashboard(it, *refusal)));
        out.extend(found.map(|it| it.group(group.id)));
    }
}

fn refused(refusal: Refusal) -> Symptom {
    match refusal {
        // A removed command is the operator's choice, so this is no warning.
        Refusal::Missing => Symptom::new(Severity::Info, Code::OrdersUnfenced, "")
            .effect("Failovers work, but a REPLICAOF that arrives seconds late can lose writes."),
        Refusal::Denied => Symptom::new(Severity::Warning, Code::OrdersUnfenced, "rights").effect(
            "A denial is no consent, so failovers and changes of the in-sync set can wait for \
             this right.",
        ),
    }
}

fn refuses_sentinels(addr: &str, refusal: Refusal) -> Symptom {
    refused(refusal)
        .summary(format!(
            "{addr} refuses the sentinels' commands of the order fence."
        ))
        .advice(
            "Grant the sentinels' user +client|setname +client|list +client|kill at servers, \
             which need Redis 6.2 or newer, and +sentinel|promise at sentinels.",
        )
}

fn refuses_dashboard(addr: &str, refusal: Refusal) -> Symptom {
    refused(refusal)
        .summary(format!(
            "{addr} refuses the dashboard's commands of the order fence."
        ))
        .advice(
            "Grant the dashboard's user +client|setname at servers, and +sentinel|promise at \
             sentinels.",
        )
}
