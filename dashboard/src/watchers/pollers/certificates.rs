//! Checks the TLS certificates of this dashboard and the proxies.

use std::sync::Arc;
use std::time::Duration;

use codis_core::api::Certificate;
use codis_findings::CheckedCertificate;
use codis_runtime::http::ClientError;
use codis_runtime::tls;
use futures_util::stream::{self, StreamExt as _};

use crate::term::context::Context;

/// The pause between two rounds.
const EVERY: Duration = Duration::from_secs(10);
/// How long one check may take. Other findings report a peer that does not answer.
const CHECK_MAX: Duration = Duration::from_secs(3);
/// Checks in flight.
const PARALLEL_MAX: usize = 16;

/// Checks the certificates until the task is aborted.
pub(crate) async fn poll(context: Arc<Context>) {
    loop {
        let cluster = context.state.cluster();
        let mut checked = files(&context.model.admin_addr, tls::certificates());
        let proxies: Vec<String> = cluster.proxies().map(|it| it.admin_addr.clone()).collect();
        let proxies = stream::iter(proxies).map(|addr| of_proxy(&context, addr));
        checked.extend(proxies.buffered(PARALLEL_MAX).concat().await);
        context.polls.set_certificates(checked);
        tokio::time::sleep(EVERY).await;
    }
}

fn files(addr: &str, certificates: Vec<Certificate>) -> Vec<CheckedCertificate> {
    let checked = |it: Certificate| CheckedCertificate {
        holder: format!("{addr} ({})", it.file),
        outcome: Ok(it.validity),
        reload_error: it.reload_error,
    };
    certificates.into_iter().map(checked).collect()
}

async fn of_proxy(context: &Context, addr: String) -> Vec<CheckedCertificate> {
    match tokio::time::timeout(CHECK_MAX, context.proxies.certificates(&addr)).await {
        Ok(Ok(certificates)) => files(&addr, certificates),
        Ok(Err(ClientError::Connect { reason, .. })) => Vec::from_iter(rejected(addr, reason)),
        // Codis 3.2 lacks the route.
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// Returns the result for a handshake that has failed, if the peer's certificate is the cause.
pub(super) fn rejected(holder: String, error: String) -> Option<CheckedCertificate> {
    tls::is_about_certificate(&error).then_some(CheckedCertificate {
        holder,
        outcome: Err(error),
        reload_error: None,
    })
}
