//! Groups with an in-sync set that the order fence, or the parked start, does not protect.

use std::collections::{BTreeMap, BTreeSet};

use super::observed::{Info, Observed};
use super::{Code, Symptom};
use crate::api::Severity;
use crate::identity::{INFO_FIELD, Shown};
use crate::orders::{DENYING_FIELD, Refusal, UNFENCED_FIELD};
use crate::topology::CAN_PARK;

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
        let monitors = monitors.filter_map(|(addr, monitor)| Some((addr, monitor?)));
        let (mut older, mut refusing, mut has_set) = (BTreeSet::new(), BTreeSet::new(), false);
        let mut denying = BTreeSet::new();
        for (addr, monitor) in monitors {
            // A denial also keeps a group from its first set. In other modes it does no harm.
            let is_fenced = monitor.contains_key(UNFENCED_FIELD);
            let denials = monitor.get(DENYING_FIELD).filter(|_| is_fenced).into_iter();
            denying.extend(denials.flat_map(|it| it.split(',')));
            if !monitor.contains_key("in-sync-set") {
                continue;
            }
            has_set = true;
            match monitor.get(UNFENCED_FIELD) {
                Some(list) => refusing.extend(list.split(',').filter(|it| !it.is_empty())),
                None => older.extend([addr]),
            }
        }
        let is_server = |addr: &str| group.servers.iter().any(|it| it.addr == addr);
        let at_dashboard = at_dashboard.iter().filter(|(it, _)| {
            has_set && !older.contains(it.as_str()) && (is_sentinel(it) || is_server(it))
        });
        let lacking = refusing.difference(&older);
        let lacking = lacking.filter(|it| !denying.contains(*it));
        let found = (older.iter().copied().map(too_old))
            .chain(lacking.map(|it| refuses_sentinels(it, Refusal::Missing)))
            .chain(
                denying
                    .iter()
                    .map(|it| refuses_sentinels(it, Refusal::Denied)),
            )
            .chain(at_dashboard.map(|(it, refusal)| refuses_dashboard(it, *refusal)));
        let servers = group.servers.iter().map(|it| it.addr.as_str());
        let unparked = servers.filter(|addr| {
            has_set
                && seen
                    .stats
                    .server_poll(addr)
                    .up()
                    .is_some_and(has_older_start)
        });
        let found = found.chain(unparked.map(cannot_park));
        out.extend(found.map(|it| it.group(group.id)));
    }
}

/// It is no warning, because a rolling upgrade passes through this state, and waits for a healthy
/// status at each step.
fn unfenced() -> Symptom {
    Symptom::new(Severity::Info, Code::OrdersUnfenced, "")
        .effect("Failovers work, but a REPLICAOF that arrives seconds late can lose writes.")
}

fn refused(refusal: Refusal) -> Symptom {
    match refusal {
        Refusal::Missing => unfenced(),
        Refusal::Denied => Symptom::new(Severity::Warning, Code::OrdersUnfenced, "rights").effect(
            "A denial is no consent, so failovers and changes of the in-sync set can wait for \
             this right.",
        ),
    }
}

fn too_old(addr: &str) -> Symptom {
    unfenced()
        .summary(format!("Sentinel {addr} is too old for the order fence."))
        .advice("Upgrade all sentinels.")
}

fn has_older_start(info: Info<'_>) -> bool {
    let path = info.text(INFO_FIELD);
    Shown::of_path(path).id.is_some() && path.split('/').all(|name| name != CAN_PARK)
}

fn cannot_park(addr: &str) -> Symptom {
    unfenced()
        .summary(format!(
            "Server {addr} was started by a codis-server-start that cannot park a master."
        ))
        .effect("If that program starts it as a master before its network, writes can be lost.")
        .advice("Upgrade codis-server-start on its host. Its next start ends this finding.")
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
