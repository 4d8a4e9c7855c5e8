//! The leader's probes of new connections. They also check certificates and rights, which an open
//! connection outlives too.

use std::collections::BTreeSet;
use std::sync::Arc;

use codis_core::probes::{Fault, RELOAD_ERROR_FIELD};
use codis_findings::{CheckedCertificate, ServerFiles};
use codis_runtime::http::percent_decoded;
use codis_runtime::peer::Connection;
use codis_runtime::probes::{Prober, Target};
use codis_runtime::tls::REPORT_PREFIX;

use super::certificates::rejected;
use crate::peers::orders::fence;
use crate::term::context::Context;
use crate::term::polls::unixtime;

/// Runs until the task is aborted.
pub(crate) async fn run(context: Arc<Context>) {
    let (context, prober, mut known) = (&*context, Prober::default(), BTreeSet::new());
    loop {
        let own = &context.model.admin_addr;
        context
            .polls
            .set_failed_probes(own, Some(prober.failures()));
        Prober::tick().await;
        let targets = crate::term::probes::targets(&context.settings, &context.state.cluster());
        let before = std::mem::replace(&mut known, targets.keys().cloned().collect());
        let reported = forget_others(context, &known);
        // A finding should end soon after its repair.
        let is_urgent = |addr: &str| !before.contains(addr) || reported.contains(addr);
        prober
            .round(targets, is_urgent, |target| probe(context, target))
            .await;
    }
}

/// Drops the notes on processes that are not `known`. Returns those whose notes cause a finding.
fn forget_others(context: &Context, known: &BTreeSet<String>) -> BTreeSet<String> {
    let (notes, now) = (&mut *context.polls.notes(), unixtime());
    notes.unfenced.retain(|addr, _| known.contains(addr));
    notes.certificates.retain(|addr, _| known.contains(addr));
    notes.server_files.retain(|addr, _| known.contains(addr));
    let failing = notes
        .certificates
        .values()
        .filter(|checked| checked.needs_repair(now));
    let failing = failing.map(|checked| &checked.holder);
    failing.chain(notes.unfenced.keys()).cloned().collect()
}

async fn probe(context: &Context, target: Target) -> Result<(), Fault> {
    let (addr, cluster) = (&target.addr, context.state.cluster());
    let note = |checked| {
        let all = &mut context.polls.notes().certificates;
        match checked {
            Some(checked) => all.insert(addr.clone(), checked),
            None => all.remove(addr),
        };
    };
    let probed = target.connect().await;
    let mut connection =
        probed.inspect_err(|error| note(rejected(addr.clone(), error.text.clone())))?;
    let mut checked = connection
        .stream()
        .peer_validity()
        .map(|validity| CheckedCertificate {
            holder: addr.clone(),
            outcome: Ok(validity),
            reload_error: None,
        });
    let is_sentinel = cluster.sentinel().servers.contains(addr);
    match &mut checked {
        Some(checked) if is_sentinel => checked.reload_error = reload_error(&mut connection).await,
        Some(checked) => check_server(context, &mut connection, checked).await,
        None => {}
    }
    note(checked);
    if cluster.fence().sync && cluster.has_sentinels() {
        fence::try_rights(context, &mut connection, is_sentinel).await;
    }
    Ok(())
}

/// Returns why a sentinel has not loaded its changed files.
async fn reload_error(sentinel: &mut Connection) -> Option<String> {
    let info = sentinel.call(&["INFO", "clients"]).await.ok()?;
    let mut lines = info.as_str()?.lines();
    percent_decoded(
        lines.find_map(|line| line.strip_prefix(RELOAD_ERROR_FIELD)?.strip_prefix(':'))?,
    )
}

/// Adds what a server's settings and its companion say about its certificate.
async fn check_server(
    context: &Context,
    server: &mut Connection,
    checked: &mut CheckedCertificate,
) {
    let files = ServerFiles {
        cert: setting(server, "tls-cert-file").await.unwrap_or_default(),
        key: setting(server, "tls-key-file").await.unwrap_or_default(),
    };
    let addr = checked.holder.clone();
    context.polls.notes().server_files.insert(addr, files);

    // The servers of a group usually have the same rule for clients.
    if let Some(usage) = server.stream().peer_missing_client_usage()
        && setting(server, "tls-client-cert-file").await.as_deref() == Some("")
        && setting(server, "tls-replication").await.as_deref() == Some("yes")
        && setting(server, "tls-auth-clients")
            .await
            .is_some_and(|rule| rule != "no")
    {
        checked.outcome = Err(format!(
            "it lacks {usage}, so this server cannot connect to a new master: issue one for \
             servers and clients"
        ));
    }
    if let Ok(clients) = server.call(&["CLIENT", "LIST", "TYPE", "normal"]).await {
        let words = clients.as_str().unwrap_or_default().split(' ');
        let mut reports =
            words.filter_map(|word| word.strip_prefix("name=")?.strip_prefix(REPORT_PREFIX));
        checked.reload_error = reports.next_back().and_then(percent_decoded);
    }
}

async fn setting(server: &mut Connection, name: &str) -> Option<String> {
    let pair = server.call(&["CONFIG", "GET", name]).await.ok()?;
    Some(pair.as_array()?.get(1)?.as_str()?.to_owned())
}
