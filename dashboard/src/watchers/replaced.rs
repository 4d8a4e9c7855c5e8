//! Removes the records of proxies that have returned under another address and token.

use std::sync::Arc;
use std::time::Duration;

use codis_topom::Cluster;
use codis_topom::edit::{self, Newcomers};

use crate::term::context::Context;
use crate::term::state::Audit;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs until the term ends.
pub(crate) async fn remove_proxies(context: Arc<Context>) {
    let (mut suspects, mut newcomers) = (Vec::new(), Newcomers::new(&context.state.cluster()));
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        let answers = |token: &str| context.polls.proxy_answers(token);
        let found = newcomers.superseded(&cluster, answers);
        // Without leases, a proxy that is only cut off would keep serving its old routes.
        let has_leases = context.state.view().layout.leases;
        for token in found
            .iter()
            .filter(|it| has_leases && suspects.contains(*it))
        {
            let (audit, own) = (Audit::own(format!("proxy/replace/{token}")), token.clone());
            let remove = move |cluster: &Cluster| edit::remove_proxy(cluster, &own);
            if let Err(error) = context.state.edit(audit, remove).await {
                tracing::warn!(proxy = token, %error, "cannot remove a replaced proxy; retrying");
            }
        }
        suspects = found;
    }
}
