//! Claims that a sentinel repeats for a connection.

use codis_core::epoch::Epoch;
use codis_core::lease::Claim;
use codis_sentinel_proto::Standing;

use crate::world::{NAME, World, ms, server};

/// Returns the verdicts that are sent, each with the number of members.
fn request(world: &mut World, standing: &mut Standing, given: &[(&str, Claim)]) -> Vec<String> {
    world.run(ms(100));
    assert!(standing.merge(given.iter().map(|it| (it.0.to_owned(), it.1)).collect()));
    let (now, mut rows) = (world.now, Vec::new());
    let machine = &mut world.sentinels[0].machine;
    machine.renew(
        now,
        ("p+sync", now.as_millis()),
        standing,
        |_, answer, set| {
            let members = set.map_or(0, |it| it.members.len());
            rows.push(format!("{} {members}", answer.verdict.as_str()));
        },
    );
    world.drain(0);
    rows
}

fn leased() -> (World, Standing, Epoch) {
    let mut world = World::with(3, 2, 1, |settings| {
        (settings.write_ack_sync, settings.lease) = (true, ms(500));
    });
    world.settle();
    let (epoch, mut standing) = (world.config_epoch(0), Standing::default());
    let claims = [NAME, "other"].map(|name| (name, Claim::Applied(epoch)));
    assert_eq!(
        request(&mut world, &mut standing, &claims),
        ["granted 1", "off 0"]
    );
    (world, standing, epoch)
}

#[test]
fn only_new_claims_and_new_answers_are_sent() {
    let (world, it, epoch) = &mut leased();
    assert!(request(world, it, &[]).is_empty());
    assert_eq!(
        request(world, it, &[(NAME, Claim::Applied(*epoch))]),
        ["granted 1"]
    );
    assert_eq!(
        request(world, it, &[(NAME, Claim::Wrote(*epoch))]),
        ["refused 1"]
    );
    assert!(request(world, it, &[]).is_empty());
    world.kill(1);
    world.until(ms(5000), "a switch", |it| it.all_say(&server(2)));
    assert_eq!(request(world, it, &[]), ["refused 0"]);
}

#[test]
fn a_claim_follows_its_name_to_a_new_monitor() {
    let (world, it, _) = &mut leased();
    let machine = &mut world.sentinels[0].machine;
    let settings = machine.settings_of(NAME).unwrap().0.clone();
    machine.remove(world.now, NAME).unwrap();
    machine.monitor(world.now, NAME, server(1), 2).unwrap();
    machine.set(world.now, NAME, settings, 2, &[]).unwrap();
    world.drain(0);
    world.run(ms(5000));
    assert_eq!(request(world, it, &[]), ["granted 1"]);
}

#[test]
fn too_many_names_are_refused() {
    let claims = (0..=10_000).map(|it| (it.to_string(), Claim::Applied(Epoch(1))));
    assert!(!Standing::default().merge(claims.collect()));
}
