use codis_core::write_ack::WriteAck;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::apply::file;
use crate::setup::bundle::{Bundle, Issue};
use crate::setup::folder::authorities;
use crate::setup::secrets::Secrets;

pub(crate) fn ip(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, host)
}

pub(crate) fn machine(host: u8) -> Machine {
    Machine {
        address: ip(host),
        name: None,
        zone: None,
    }
}

fn placed(machines: &[Machine], groups: usize, replicas: usize) -> anyhow::Result<Layout> {
    let cluster = Cluster {
        name: "shop".to_owned(),
        ..Cluster::default()
    };
    let mut layout = Layout::new(cluster, machines, false)?;
    layout.add_groups(groups, replicas)?;
    layout.size_for(ByteSize::from_mib(12 << 10));
    Ok(layout)
}

/// Returns three groups on the hosts 1 to `hosts`.
pub(crate) fn layout(hosts: u8) -> Layout {
    placed(&Vec::from_iter((1..=hosts).map(machine)), 3, 1).unwrap()
}

/// Returns the bundle of a host. Each secret is its own file name in angle brackets.
pub(crate) fn bundle(layout: &Layout, host: u8) -> Bundle {
    let host = layout.cluster.host(ip(host)).unwrap().clone();
    let files = authorities(&layout.cluster).flat_map(|it| [it.certificates, it.key, it.identity]);
    let all = crate::setup::Secret::PASSWORDS.into_iter().chain(files);
    let own = all.filter(|it| it.is_for(&host, layout));
    Bundle {
        secrets: Secrets(
            own.map(|it| (it, format!("<{}>", it.file_name())))
                .collect(),
        ),
        layout: layout.clone(),
        host,
        issue: Issue::default(),
    }
}

fn groups(layout: &Layout) -> String {
    let groups = layout.wanted.groups.values().map(|it| it.join(" "));
    Vec::from_iter(groups).join(", ").replace("10.0.0.", "")
}

fn with(layout: &Layout, role: Role) -> Vec<u8> {
    let hosts = layout.cluster.hosts_with(role);
    hosts.map(|it| it.address.octets()[3]).collect()
}

#[test]
fn three_hosts_share_all_roles_and_each_has_a_master() {
    let layout = layout(3);
    assert_eq!(
        groups(&layout),
        "1:6379 2:6380, 2:6379 3:6380, 3:6379 1:6380"
    );
    let roles = Role::ALL.map(|it| with(&layout, it));
    assert_eq!(roles, [vec![1, 2, 3], vec![1, 2], vec![1, 2, 3]]);
    assert_eq!(layout.wanted.write_ack, Some(WriteAck::Sync));
    assert_eq!(
        layout.cluster.maxmemory,
        ByteSize::from_mib(4096 + 1365 + 64)
    );
}

#[test]
fn six_hosts_keep_the_servers_apart_also_when_one_is_added() {
    let mut layout = layout(6);
    layout.add_host(&machine(7)).unwrap();
    layout.add_groups(1, 1).unwrap();
    let expected = "1:6379 2:6380, 2:6379 3:6380, 3:6379 1:6380, 7:6379 1:6381";
    assert_eq!(groups(&layout), expected);
    let roles = Role::ALL.map(|it| with(&layout, it));
    assert_eq!(roles, [vec![4, 5, 6], vec![5, 6], vec![4, 5, 6]]);
}

#[test]
fn a_fourth_host_gets_a_proxy_and_no_vote() {
    let mut layout = layout(3);
    layout.add_host(&machine(4)).unwrap();
    assert_eq!(layout.cluster.hosts[3].roles, [Role::Proxy].into());
    assert_eq!(layout.wanted.all_sentinels().len(), 3);
}

#[test]
fn a_replacement_takes_all_addresses_and_remembers_each_predecessor() {
    let mut layout = layout(3);
    layout.replace(ip(2), &machine(12)).unwrap();
    layout.replace(ip(12), &machine(22)).unwrap();
    assert_eq!(
        groups(&layout),
        "1:6379 22:6380, 22:6379 3:6380, 3:6379 1:6380"
    );
    assert_eq!(layout.wanted.all_sentinels()[1], "10.0.0.22:26379");
    assert_eq!(Vec::from_iter(layout.cluster.lost_hosts()), [ip(2), ip(12)]);
    let refusal = |it: anyhow::Result<()>| it.unwrap_err().to_string();
    assert!(refusal(layout.clone().add_host(&machine(2))).contains("was replaced by"));
    assert!(refusal(layout.clone().replace(ip(1), &machine(3))).contains("two hosts"));
}

#[test]
fn a_description_that_one_lost_host_would_stop_is_refused() {
    let layout = layout(3);
    let text = layout.wanted.text(&layout.cluster);
    for (from, to, problem) in [
        (
            "\"10.0.0.2:6380\"",
            "\"10.0.0.1:6390\"",
            "each on another host",
        ),
        (", \"10.0.0.2:6380\"", "", "two servers or more"),
        (", \"10.0.0.3:26379\"", "", "three or more"),
        ("10.0.0.2:6380", "10.0.0.9:6380", "at no `address`"),
        ("10.0.0.2:6380", "10.0.0.2:19000", "port of another program"),
        ("[\"etcd\", \"proxy\"]", "[\"proxy\"]", "role \"etcd\""),
        ("\"dashboard\", ", "", "role \"dashboard\""),
        ("tls = false", "etcd = \"a:1\"", "no host may have"),
        ("write_ack = \"sync\"", "", "`write_ack` is missing"),
    ] {
        let edited = file::parse(&text.replace(from, to)).unwrap();
        let error = Layout::of(&edited).unwrap_err().to_string();
        assert!(error.contains(problem), "{to}: {error}");
    }
}

proptest! {
    #![proptest_config(Config {
        cases: 64,
        rng_seed: RngSeed::Fixed(52),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn any_layout_is_safe_and_survives_its_text(
        hosts in 3..10_u8,
        zones in 0..5_u8,
        groups in 1..12_usize,
        replicas in 1..3_usize,
    ) {
        let zoned = |host| Machine {
            name: Some(format!("host-{host}")),
            zone: (zones > 0).then(|| format!("zone.{}", host % zones)),
            ..machine(host)
        };
        let layout = match placed(&Vec::from_iter((1..=hosts).map(zoned)), groups, replicas) {
            Ok(layout) => layout,
            Err(error) => {
                prop_assert!(zones > 0 && usize::from(zones) <= replicas, "{error}");
                return Ok(());
            }
        };
        for servers in layout.wanted.groups.values().filter(|_| zones > 0) {
            let all = layout.wanted.zones.as_ref().unwrap();
            let zones = BTreeSet::from_iter(servers.iter().map(|it| &all[host_of(it)]));
            prop_assert_eq!(zones.len(), replicas + 1);
        }
        prop_assert_eq!(layout.critical_zone().is_some(), zones == 2);
        let parsed = file::parse(&layout.wanted.text(&layout.cluster)).unwrap();
        prop_assert_eq!(Layout::of(&parsed).unwrap(), layout);
    }

    #[test]
    fn a_damaged_bundle_is_refused_or_has_the_same_secrets(
        at: prop::sample::Index,
        byte: u8,
        is_cut: bool,
    ) {
        let bundle = bundle(&layout(3), 1);
        let mut bytes = bundle.encode().unwrap();
        prop_assert_eq!(&Bundle::decode(&bytes[..]).unwrap().secrets, &bundle.secrets);
        let at = at.index(bytes.len());
        match is_cut {
            true => bytes.truncate(at),
            false => bytes[at] = byte,
        }
        if let Ok(read) = Bundle::decode(&bytes[..]) {
            prop_assert_eq!((read.layout, read.secrets), (bundle.layout, bundle.secrets));
        }
    }

    #[test]
    fn an_edited_description_never_panics(
        at: prop::sample::Index,
        cut in 0..9_usize,
        new in "\\PC{0,4}",
    ) {
        let layout = layout(3);
        let mut text = layout.wanted.text(&layout.cluster);
        let at = at.index(text.len() - cut);
        text.replace_range(at..at + cut, &new);
        if let Ok(Ok(edited)) = file::parse(&text).map(|it| Layout::of(&it)) {
            let again = file::parse(&edited.wanted.text(&edited.cluster)).unwrap();
            prop_assert_eq!(Layout::of(&again).unwrap(), edited);
        }
    }
}

#[test]
fn a_standby_zone_outlasts_changes_and_gets_its_copy_of_a_new_group() {
    let zoned = |host: u8| Machine {
        zone: Some(if host == 1 { "east" } else { "west" }.to_owned()),
        ..machine(host)
    };
    let mut layout = placed(&Vec::from_iter((1..=3).map(zoned)), 1, 1).unwrap();
    let addr = |host: u8, port: u16| format!("{}:{port}", machine(host).address);
    layout
        .wanted
        .groups
        .insert(1, [1, 2, 3].map(|it| addr(it, 6379)).into());
    layout.wanted.roles = Roles {
        standby: Some(["east".to_owned()].into()),
        preferred: Some(["west".to_owned()].into()),
    };
    layout.replace(machine(1).address, &machine(9)).unwrap();
    layout.add_groups(1, 2).unwrap();
    assert_eq!(layout.wanted.servers(2), [2, 3, 9].map(|it| addr(it, 6380)));
    let read = crate::apply::file::parse(&layout.wanted.text(&layout.cluster));
    assert_eq!(Layout::of(&read.unwrap()).unwrap(), layout);
}
