//! Decides which callers the dashboard serves.

use codis_core::addr::Addr;
use codis_runtime::http::Guard;
use codis_topom::Cluster;

use super::{App, Role};
use crate::base::config::Settings;

/// Returns the guard of the API. Host names in the records are allowed, because the operator chose
/// them.
pub(crate) fn guard(settings: &Settings, host_admin: Option<&str>, app: &App) -> Guard {
    let asked = app.clone();
    Guard::new(&settings.admin_auth, &settings.admin_hosts)
        .with_address(&settings.admin_addr)
        .with_address(host_admin.unwrap_or_default())
        .with_address(&app.model().admin_addr)
        .with_records(move |host| match &*asked.role() {
            Role::Leading(context) => names(&context.state.cluster(), host),
            Role::Standby(standby) => standby
                .cluster()
                .is_some_and(|cluster| names(&cluster, host)),
            Role::Starting | Role::Closed => false,
        })
}

/// Returns true if any record has an address on this host.
fn names(cluster: &Cluster, host: &str) -> bool {
    let servers = cluster.groups().flat_map(|group| &group.servers);
    let proxies = cluster
        .proxies()
        .flat_map(|proxy| [&proxy.admin_addr, &proxy.proxy_addr]);
    let mut addrs = servers
        .map(|server| &server.addr)
        .chain(proxies)
        .chain(&cluster.sentinel().servers);
    addrs.any(|addr| {
        let addr = addr.parse::<Addr>();
        addr.is_ok_and(|addr| addr.host().eq_ignore_ascii_case(host))
    })
}

#[cfg(test)]
mod tests {
    use codis_core::model::{Group, GroupServer, Proxy, Sentinel};
    use codis_topom::Records;

    use super::*;

    #[test]
    fn each_record_names_hosts() {
        let cluster = Cluster::load(Records {
            groups: vec![Group {
                id: 1,
                servers: vec![GroupServer {
                    addr: "db1.prod.example:6379".to_owned(),
                    ..GroupServer::default()
                }],
                ..Group::default()
            }],
            proxies: vec![Proxy {
                admin_addr: "proxy1.prod.example:11080".to_owned(),
                proxy_addr: "/run/codis.sock".to_owned(),
                ..Proxy::default()
            }],
            sentinel: Sentinel {
                servers: vec!["Watch1.prod.example:26379".to_owned()],
                ..Sentinel::default()
            },
            ..Records::default()
        });
        for known in ["db1", "proxy1", "watch1"] {
            assert!(names(&cluster, &format!("{known}.prod.example")), "{known}");
        }
        assert!(!names(&cluster, "prod.example") && !names(&cluster, ""));
    }
}
