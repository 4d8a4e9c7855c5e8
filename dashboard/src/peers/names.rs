//! The addresses of host names that proxies and the servers that they read from have: a proxy reads
//! from the servers of its own host first.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use codis_topom::dashboard::Input;
use codis_topom::proxies::form;
use futures_util::future::join_all;

use crate::term::context::Context;

/// How long a name may take to resolve.
const RESOLVE_MAX: Duration = Duration::from_secs(1);
/// How long a resolved name is believed.
const RESOLVED_FOR: Duration = Duration::from_secs(60);

/// Resolves them whenever there are others, and now and then.
pub(crate) async fn resolve_all(context: Arc<Context>) {
    let mut views = context.state.subscribe();
    loop {
        let hosts = form::names(&views.borrow_and_update().cluster);
        if !hosts.is_empty() {
            let names = Input::Resolved(resolve(&hosts).await);
            context.state.happened(names).await;
        }
        let others = views.wait_for(|view| form::names(&view.cluster) != hosts);
        if let Ok(Err(_)) = tokio::time::timeout(RESOLVED_FOR, others).await {
            return;
        }
    }
}

async fn resolve(hosts: &BTreeSet<String>) -> BTreeMap<String, IpAddr> {
    let resolved = hosts.iter().map(async |host| {
        let found = codis_runtime::resolver::resolve(host);
        let found = tokio::time::timeout(RESOLVE_MAX, found).await.ok()?.ok();
        Some((host.clone(), *found?.first()?))
    });
    join_all(resolved).await.into_iter().flatten().collect()
}

/// Refuses a text that is too long for an address, before any message or log quotes it.
pub(crate) fn check_length(addr: &str) -> Result<(), crate::base::failure::Failure> {
    /// The longest name in DNS, and a port.
    const BYTES_MAX: usize = 253 + 7;
    let refusal = || {
        format!(
            "an address has at most {BYTES_MAX} bytes, and this one has {}",
            addr.len()
        )
    };
    (addr.len() <= BYTES_MAX)
        .then_some(())
        .ok_or_else(|| crate::base::failure::Failure::new(refusal()))
}
