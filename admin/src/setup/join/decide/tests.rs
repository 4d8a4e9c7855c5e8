use super::*;
use crate::setup::files::render;
use crate::setup::layout::tests::{bundle, ip, layout, machine};
use crate::setup::rotation::Stage;

/// Returns started members at these hosts.
fn members(hosts: &[u8]) -> Vec<Peer> {
    let member = |host: &u8| {
        let mut peer = Peer::default();
        (peer.id, peer.name) = (u64::from(*host), ip(*host).to_string());
        (peer.url, peer.has_started) = (etcd_peer_url(ip(*host)), true);
        peer
    };
    hosts.iter().map(member).collect()
}

/// Returns what an empty host sees of a running cluster.
fn running(hosts: &[u8]) -> Facts {
    Facts {
        members: Some(members(hosts)),
        witness: Some("a sentinel".to_owned()),
        ..Facts::default()
    }
}

fn replaced(lost: u8, new: u8) -> Layout {
    let mut layout = layout(3);
    layout.replace(ip(lost), &machine(new)).unwrap();
    layout
}

#[track_caller]
fn assert_refused(bundle: &Bundle, facts: &Facts, cause: &str) {
    let error = admit(bundle, facts).unwrap_err().to_string();
    assert!(error.contains(cause), "{error}");
}

#[track_caller]
fn changes(bundle: &Bundle, facts: &Facts) -> String {
    admit(bundle, facts).unwrap().changes().join(", ")
}

#[test]
fn only_an_explicit_creation_founds_an_etcd() {
    let mut first = bundle(&layout(3), 1);
    let new = Facts {
        is_new: true,
        ..Facts::default()
    };
    assert_eq!(admit(&first, &new).unwrap(), Admission::Found);
    assert_refused(&first, &Facts::default(), "add --new");
    assert_refused(&bundle(&layout(6), 1), &Facts::default(), "add --new");
    let exists: [fn(&mut Facts); 2] = [
        |it| it.witness = Some("a server".to_owned()),
        |it| it.has_joined = true,
    ];
    for change in exists {
        let mut facts = new.clone();
        change(&mut facts);
        assert_refused(&first, &facts, "--new is wrong");
    }
    first.issue.is_created = true;
    assert_refused(&first, &new, "--new is wrong");
    assert_refused(&first, &Facts::default(), "no quorum");
}

#[test]
fn the_last_founder_starts_although_the_others_have_a_quorum() {
    let mut members = members(&[1, 2, 3]);
    let mut facts = Facts {
        is_new: true,
        members: Some(members.clone()),
        ..Facts::default()
    };
    assert_refused(&bundle(&layout(3), 3), &facts, "--replace 10.0.0.3");
    members[2].has_started = false;
    facts.members = Some(members);
    assert_eq!(
        admit(&bundle(&layout(3), 3), &facts).unwrap(),
        Admission::Found
    );
}

#[test]
fn an_old_bundle_on_an_empty_disk_starts_nothing() {
    let first = bundle(&layout(3), 2);
    assert_refused(&first, &running(&[1, 2, 3]), "--replace 10.0.0.2");
    assert_refused(&first, &running(&[1, 12, 3]), "outdated");
    assert_refused(&first, &running(&[1, 3]), "--replace 10.0.0.2");
    assert_refused(
        &bundle(&replaced(2, 12), 12),
        &running(&[1, 22, 3]),
        "outdated",
    );
    assert_refused(
        &bundle(&replaced(2, 12), 12),
        &running(&[1, 12, 3]),
        "--replace 10.0.0.12",
    );
}

#[test]
fn a_replacement_continues_after_each_of_its_steps() {
    for new in [2, 12] {
        let bundle = bundle(&replaced(2, new), new);
        let both = "remove https://10.0.0.2:2380 from etcd, add this host to etcd";
        assert_eq!(changes(&bundle, &running(&[1, 2, 3])), both);
        assert_eq!(changes(&bundle, &running(&[1, 3])), "add this host to etcd");
        let mut added = running(&[1, 3, new]);
        let own = &mut added.members.as_mut().unwrap()[2];
        (own.name, own.has_started) = (String::new(), false);
        let others = Vec::from_iter(members(&[1, 3]).into_iter().map(|it| (it.name, it.url)));
        let (remove, adds) = (Vec::new(), false);
        assert_eq!(
            admit(&bundle, &added).unwrap(),
            Admission::Enter {
                others,
                remove,
                adds
            }
        );
        (added.members, added.is_being_added) = (None, true);
        assert_eq!(admit(&bundle, &added).unwrap(), Admission::Resume);
    }
}

#[test]
fn a_replacement_needs_a_silent_host_a_quorum_and_a_master_for_each_group() {
    let mut bundle = bundle(&replaced(2, 12), 12);
    let with = |change: fn(&mut Facts)| {
        let mut facts = running(&[1, 2, 3]);
        change(&mut facts);
        facts
    };
    assert_refused(
        &bundle,
        &with(|it| it.answering = [etcd_peer_url(ip(2))].into()),
        "not lost",
    );
    assert_refused(&bundle, &with(|it| it.members = None), "no quorum");
    assert_refused(
        &bundle,
        &with(|it| it.stranger = Some(String::new())),
        "other secrets",
    );
    let masterless = with(|it| it.masterless = [2].into());
    assert_refused(&bundle, &masterless, "last copy of group 2");
    bundle.issue.accepts_loss = true;
    assert!(admit(&bundle, &masterless).is_ok());
}

#[test]
fn a_member_with_data_needs_no_peer_but_a_current_bundle() {
    let with_data = |facts| Facts {
        has_etcd_data: true,
        ..facts
    };
    let (old, new) = (bundle(&layout(3), 1), bundle(&replaced(2, 12), 1));
    for facts in [Facts::default(), running(&[1, 2, 3]), running(&[1, 12, 3])] {
        assert_eq!(admit(&new, &with_data(facts)).unwrap(), Admission::Unneeded);
    }
    assert_refused(&old, &with_data(running(&[1, 12, 3])), "outdated");
    assert_refused(
        &old,
        &with_data(running(&[2, 3])),
        "no longer has this host",
    );
}

fn installation(bundle: &Bundle) -> Installation {
    render(&bundle.layout, &bundle.host, &bundle.secrets).unwrap()
}

#[test]
fn a_joined_host_refuses_a_folder_that_has_missed_its_change() {
    let revised = |id: &str, earlier: &[&str]| {
        let mut bundle = bundle(&layout(3), 1);
        bundle.issue.revision = Some(codis_core::description::Revision {
            id: id.to_owned(),
            content: id.to_owned(),
            earlier: earlier.iter().map(ToString::to_string).collect(),
        });
        bundle
    };
    let (joined, older) = (revised("b", &["a"]), bundle(&layout(3), 1));
    let record =
        Record::default().before_writing(&joined, &installation(&joined), &BTreeMap::new());
    assert!(check_joined(&older, &Record::default()).is_ok());
    for (bundle, is_taken) in [
        (joined, true),
        (revised("c", &["a", "b"]), true),
        (revised("a", &[]), false),
        (revised("d", &["a"]), false),
        (older, false),
    ] {
        assert_eq!(check_joined(&bundle, &record).is_ok(), is_taken);
    }
}

#[test]
fn a_joined_host_refuses_other_secrets_and_older_bundles() {
    let mut first = bundle(&layout(3), 1);
    first.issue.serial = 5;
    let files = installation(&first);
    let record = Record::default().before_writing(&first, &files, &BTreeMap::new());
    let present = BTreeMap::from_iter(
        files
            .files
            .into_iter()
            .map(|it| (it.path, it.text.into_bytes())),
    );
    let mismatch = |change: &dyn Fn(&mut Bundle)| {
        let mut bundle = first.clone();
        change(&mut bundle);
        mismatch(&bundle, &installation(&bundle), &record, &present).unwrap_or_default()
    };
    let with =
        |secret, text: &'static str| mismatch(&|it| it.secrets.insert(secret, text).unwrap());
    assert_eq!(with(Secret::EtcdIdentity, "renewed"), "");
    assert_eq!(with(Secret::EtcdCa, "<etcd-ca.pem>\nanother"), "");
    for secret in Secret::PASSWORDS.into_iter().chain([Secret::EtcdCa]) {
        assert!(
            with(secret, "unknown").contains("other secrets"),
            "{secret:?}"
        );
    }
    for (password, stage) in Password::ALL
        .into_iter()
        .zip(Stage::ALL.into_iter().cycle())
    {
        let rotate = |it: &mut Bundle| {
            let old = it.secrets.0.insert(password.secret(), "new".to_owned());
            (it.secrets.0).insert(Secret::Rotated(password, stage), old.unwrap());
        };
        assert_eq!(mismatch(&rotate), "", "{password:?}");
    }
    assert!(mismatch(&|it| it.issue.serial = 4).contains("a newer bundle"));
    assert!(mismatch(&|it| it.layout.cluster.name = "blog".into()).contains("cluster shop"));
    assert!(mismatch(&|it| drop(it.secrets.0.remove(&Secret::EtcdIdentity))).contains("--recover"));
}
