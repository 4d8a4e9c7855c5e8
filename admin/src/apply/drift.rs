//! Compares the tables that `init` adds with the running processes.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_runtime::peer::Fields;
use codis_topom::servers::settings::{MAXMEMORY, POLICY};
use serde_json::Value;

use super::cluster::Cluster;
use super::settings::Table;

pub(crate) const JOIN: &str = "run `deploy`, or `join` with a current bundle and `restart` there";

/// Returns a note about the servers whose limit of memory or eviction differs from the description.
pub(crate) fn of_servers(
    cluster: &Cluster,
    servers: &BTreeMap<&String, &Fields>,
) -> Option<String> {
    let wanted = cluster.live_values();
    let differs = |info: &Fields| {
        let mut fields = [(MAXMEMORY, "maxmemory"), (POLICY, "maxmemory_policy")].into_iter();
        fields.any(|(name, field)| {
            info.get(field)
                .is_some_and(|it| Some(it) != wanted.get(name))
        })
    };
    let others = servers.iter().filter(|it| differs(it.1));
    let others = Vec::from_iter(others.map(|it| it.0.as_str()));
    (!others.is_empty()).then(|| {
        format!(
            "warning: `maxmemory` or `cache` of the file is not in effect at {}. Write their \
             values into the file, or see \"Change a server setting\" in docs/changes.md",
            others.join(" ")
        )
    })
}

/// Returns a note about the hosts that run one of `addrs`, but are not in the description.
pub(crate) fn of_hosts<'a>(
    cluster: &Cluster,
    addrs: impl Iterator<Item = &'a String>,
) -> Option<String> {
    let hosts = cluster.hosts.iter();
    let known = hosts.flat_map(|it| it.replaces.iter().chain([&it.address]));
    let known = known.chain(cluster.removed.iter().map(|it| &it.address));
    let known = BTreeSet::from_iter(known.map(ToString::to_string));
    let others = addrs.map(|it| host_of(it));
    let others = BTreeSet::from_iter(others.filter(|it| !known.contains(*it)));
    (!others.is_empty()).then(|| {
        format!(
            "the cluster has hosts that the file lacks: {}. If the folder is from an older \
             backup, see \"A lost folder\" in docs/lost-folder.md. To remove a host, restore \
             it in the file, and use `init --remove`",
            Vec::from_iter(others).join(" ")
        )
    })
}

/// Describes the settings of `table` that a process lacks. `shown` has those that it reports.
pub(crate) fn of_settings(process: &str, table: &Table, shown: &Value) -> Option<String> {
    let differing = table.iter().filter_map(|(key, value)| {
        let shown = shown.get(key)?;
        let shown = shown.as_str().map_or(shown.to_string(), str::to_owned);
        (!value.is_shown_as(&shown)).then(|| format!("{key} {shown:?} instead of {}", value.toml()))
    });
    let differing = Vec::from_iter(differing).join(", ");
    (!differing.is_empty()).then(|| format!("{process} has {differing}: {JOIN}"))
}

/// Compares the digest of a proxy's users with that of the folder's. `file` is its
/// `proxy_acl_file`. Returns a fault as an error, and otherwise a note.
pub(crate) fn of_users(
    addr: &str,
    wanted: Option<&str>,
    file: &str,
    reported: Option<&str>,
) -> Result<Option<String>, String> {
    match wanted {
        Some(wanted) if file.is_empty() || reported != Some(wanted) => Err(format!(
            "the proxy {addr} does not have the users of users.acl: {JOIN}"
        )),
        None if !file.is_empty() => Ok(Some(format!(
            "warning: the proxy {addr} has users, and the folder has none. Copy {file} of that \
             host into the folder as users.acl, and run `init`. If you have dropped them, {JOIN}"
        ))),
        _ => Ok(None),
    }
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
    fn a_proxy_must_have_the_users_and_the_settings_of_the_folder() {
        for (wanted, file, reported, is_noted) in [
            (Some("a"), "f", Some("a"), Some(false)),
            (Some("a"), "f", None, None),
            (Some("a"), "f", Some("b"), None),
            (Some("a"), "", None, None),
            (None, "f", Some("b"), Some(true)),
            (None, "", Some(""), Some(false)),
        ] {
            let outcome = of_users("p", wanted, file, reported);
            assert_eq!(outcome.ok().map(|it| it.is_some()), is_noted);
        }
        let settings = cluster("maxmemory = '1gb'\n[proxy]\ndrain_delay = '60s'").settings;
        let table = settings.0.values().next().unwrap();
        let differs = |shown| of_settings("p", table, &serde_json::json!({"drain_delay": shown}));
        assert_eq!(differs("1m"), None);
        assert!(
            differs("0")
                .unwrap()
                .contains("drain_delay \"0\" instead of \"60s\"")
        );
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
