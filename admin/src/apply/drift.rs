//! Compares `[cluster]` and `[[hosts]]` with the running processes. `apply` changes neither.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_runtime::peer::Fields;

use super::cluster::Cluster;

/// Returns a note about the servers whose limit of memory or eviction differs from the description.
pub fn of_servers(cluster: &Cluster, servers: &BTreeMap<&String, &Fields>) -> Option<String> {
    let limit = cluster.maxmemory.bytes().to_string();
    let differs = |info: &Fields| {
        let policy = info.get("maxmemory_policy");
        info.get("maxmemory").is_some_and(|it| *it != limit)
            || policy.is_some_and(|it| it.starts_with("allkeys") != cluster.is_cache)
    };
    let others = servers.iter().filter(|it| differs(it.1));
    let others = Vec::from_iter(others.map(|it| it.0.as_str()));
    (!others.is_empty()).then(|| {
        format!(
            "warning: `maxmemory` or `cache` of the file is not in effect at {}. Run `init`, and \
             `join` on their hosts. Then restart these servers, or see \"Change a server setting\" \
             in docs/runbook.md",
            others.join(" ")
        )
    })
}

/// Returns a note about the hosts that run one of `addrs`, but are not in the description.
pub fn of_hosts<'a>(cluster: &Cluster, addrs: impl Iterator<Item = &'a String>) -> Option<String> {
    let hosts = cluster.hosts.iter();
    let known = hosts.flat_map(|it| it.replaces.iter().chain([&it.address]));
    let known = BTreeSet::from_iter(known.map(ToString::to_string));
    let others = addrs.map(|it| host_of(it));
    let others = BTreeSet::from_iter(others.filter(|it| !known.contains(*it)));
    (!others.is_empty()).then(|| {
        format!(
            "warning: the cluster has hosts that the file lacks: {}. If the folder is from an \
             older backup, do not use --prune, and see \"A lost folder\" in \
             docs/reference/hosts.md",
            Vec::from_iter(others).join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::file;

    fn cluster(settings: &str) -> Cluster {
        let text = format!(
            "[cluster]\nname = 'shop'\n{settings}\n\
             [[hosts]]\naddress = '10.0.0.1'\nreplaces = ['10.0.0.9']\n\
             [[groups]]\nid = 1\nservers = ['10.0.0.1:6379']"
        );
        file::parse(&text).unwrap().cluster.unwrap()
    }

    #[test]
    fn a_server_with_another_limit_or_eviction_is_named() {
        let addr = "10.0.0.1:6379".to_owned();
        let info = [
            ("maxmemory", "1073741824"),
            ("maxmemory_policy", "noeviction"),
        ];
        let info = Fields::from_iter(info.map(|it| (it.0.to_owned(), it.1.to_owned())));
        let note = |settings| of_servers(&cluster(settings), &BTreeMap::from([(&addr, &info)]));
        assert_eq!(note("maxmemory = '1gb'"), None);
        for settings in ["maxmemory = '2gb'", "maxmemory = '1gb'\ncache = true"] {
            assert!(note(settings).unwrap().contains(&addr), "{settings}");
        }
    }

    #[test]
    fn only_a_host_that_the_file_has_never_had_is_named() {
        let cluster = cluster("maxmemory = '1gb'");
        let addrs = ["10.0.0.1:6379", "10.0.0.9:6379", "10.0.0.4:6379"].map(str::to_owned);
        assert_eq!(of_hosts(&cluster, addrs[..2].iter()), None);
        let note = of_hosts(&cluster, addrs.iter()).unwrap();
        assert!(note.contains("lacks: 10.0.0.4. "), "{note}");
    }
}
