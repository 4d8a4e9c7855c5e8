use super::*;
use crate::setup::files::render;
use crate::setup::folder::State;
use crate::setup::layout::tests::{bundle, ip, layout};

fn content() -> Content {
    let mut content = Content {
        layout: layout(3),
        secrets: bundle(&layout(3), 1).secrets,
        state: State::default(),
    };
    content.revise().unwrap();
    content
}

/// Returns the folder before a rotation of all passwords, and in each of its rounds.
fn rounds() -> Vec<Content> {
    let (mut content, mut all) = (content(), vec![content()]);
    let mut run = |content: &mut Content| {
        while content.round().is_some() {
            content.revise().unwrap();
            all.push(content.clone());
            content.advance(BTreeSet::new());
        }
    };
    content.begin_rotation(&Password::ALL.into()).unwrap();
    run(&mut content);
    content
        .finish_rotation(&[Password::Client, Password::Admin].into())
        .unwrap();
    run(&mut content);
    all
}

fn sent(secrets: &Secrets, password: Password) -> &str {
    secrets.get(password.secret()).unwrap()
}

#[test]
fn hosts_of_consecutive_rounds_accept_each_other_and_the_old_passwords_end() {
    let rounds = rounds();
    let texts = Vec::from_iter(rounds.iter().filter_map(Content::round));
    let expected = [
        "accept a new password (client, server, sentinel, admin)",
        "use the new password (client, server, sentinel, admin)",
        "end the old password (server, sentinel)",
        "end the old password (client, admin)",
    ];
    assert_eq!(texts, expected);
    for password in Password::ALL {
        for pair in rounds.windows(2) {
            for (from, to) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                let value = sent(&from.secrets, password);
                assert!(to.secrets.accepted(password).any(|it| it == value));
            }
            // A dashboard of the earlier round may still have to lead.
            let value = sent(&pair[0].secrets, password);
            assert!(!pair[1].rotation().has_ended("shop", value));
        }
        let (old, last) = (sent(&rounds[0].secrets, password), &rounds[4]);
        assert!(last.secrets.accepted(password).all(|it| it != old));
        assert_eq!(Vec::from_iter(last.secrets.former(password)), [old]);
        let has_ended = last.rotation().has_ended(&last.layout.cluster.name, old);
        assert_eq!(has_ended, password != Password::Client);
    }
}

#[test]
fn an_interruption_after_any_file_leaves_each_password_in_one_of_the_two_rounds() {
    for pair in rounds().windows(2) {
        let (before, after) = (&pair[0], &pair[1]);
        let mut files = before.secrets.clone();
        for (secret, text) in after.secrets.writes() {
            match text {
                Some(text) => files.0.insert(secret, text.to_owned()),
                None => files.0.remove(&secret),
            };
            let mut read = before.clone();
            read.secrets = files.clone();
            read.secrets.tidy().unwrap();
            read.state.rotation = Progress::default();
            read.note_rounds();
            for password in Password::ALL {
                let values = |it: &Content| {
                    let known = Vec::from_iter(it.secrets.known(password)).join(" ");
                    (known, it.secrets.accepted(password).count())
                };
                assert!([values(before), values(after)].contains(&values(&read)));
                let is_changing = read.state.rotation.changing.contains(&password);
                assert!(is_changing || values(&read) == values(before));
            }
        }
        assert_eq!(files, after.secrets);
    }
}

#[test]
fn a_repetition_begins_no_second_rotation_and_ends_no_password_early() {
    for content in &rounds()[1..4] {
        let mut repeated = content.clone();
        repeated.begin_rotation(&Password::ALL.into()).unwrap();
        assert_eq!(repeated.secrets, content.secrets);
        assert!(
            repeated
                .finish_rotation(&[Password::Client].into())
                .is_err()
        );
    }
    let mut waiting = rounds().swap_remove(3);
    waiting.advance(BTreeSet::new());
    assert_eq!(waiting.rotation().unfinished, ["client", "admin"]);
    let error = waiting
        .clone()
        .begin_rotation(&Password::ALL.into())
        .unwrap_err();
    assert!(error.to_string().contains("--finish"), "{error}");
    waiting.begin_rotation(&[Password::Server].into()).unwrap();
}

#[test]
fn a_receipt_counts_only_for_its_host_and_its_round() {
    let mut rounds = rounds();
    let of = |round: &Content, host| receipt(&round.state.revision, ip(host));
    let receipts = [of(&rounds[2], 1), of(&rounds[1], 2), of(&rounds[2], 1)];
    let hosts =
        |it: &Content| Vec::from_iter(it.unconfirmed(&receipts).iter().map(|it| it.address));
    assert_eq!(hosts(&rounds[2]), [ip(2), ip(3)]);
    rounds[4].advance([ip(3)].into());
    assert_eq!(hosts(&rounds[4]), [ip(3)]);
    assert_eq!(rounds[4].rotation().missed_by, [ip(3).to_string()]);
}

#[test]
fn a_file_that_repeats_a_password_prevents_its_rotation() {
    let hash = Binding::password_rule("<client-password>");
    for (extra, text) in [
        (Secret::Users, format!("user default on {hash} +@all")),
        (
            Secret::Alerts,
            "sentinel_password=<sentinel-password>".to_owned(),
        ),
    ] {
        let mut content = content();
        content.secrets.insert(extra, &text).unwrap();
        let error = content.begin_rotation(&Password::ALL.into()).unwrap_err();
        assert!(error.to_string().starts_with(extra.file_name()), "{error}");
    }
}

#[test]
fn the_last_round_leaves_the_old_passwords_in_no_settings_file() {
    let rounds = rounds();
    let (first, last) = (&rounds[0], &rounds[4]);
    let host = &last.layout.cluster.hosts[0];
    for file in render(&last.layout, host, &last.secrets).unwrap().files {
        let is_old = |it| file.text.contains(sent(&first.secrets, it));
        assert_eq!(
            Password::ALL.into_iter().any(is_old),
            file.path.ends_with(".former")
        );
    }
}

#[test]
fn a_chosen_password_must_be_long_and_unused() {
    for (text, is_accepted) in [
        ("a", false),
        ("<admin-password>", false),
        ("long-enough-and-unused", true),
    ] {
        let (mut secrets, next) = (
            content().secrets,
            Secret::Rotated(Password::Client, Stage::Next),
        );
        secrets.insert(next, text).unwrap();
        assert_eq!(secrets.check_chosen().is_ok(), is_accepted, "{text}");
    }
}
