use super::*;
use crate::rng::SplitMix64;

const ROSTER: &str = "10.0.0.1:1=000000000000000a,db-2:1=000000000000000b";

#[test]
fn the_path_of_the_config_file_has_the_ids() {
    let info = "run_id:x\r\nconfig_file:/server-id-0000000000000001/data/\
                server-id-00000000000000ff/replaces-000000000000000a/../../redis.conf\r\n";
    let shown = Shown::of_info(info);
    assert_eq!(shown.id, Some(ServerId(255)));
    assert_eq!(shown.replaces, Some(ServerId(10)));
    assert_eq!(Shown::of_path("/server-id-ff/redis.conf"), Shown::default());
}

#[test]
fn an_address_with_an_id_never_falls_back() {
    let passes = |roster: &str, addr: &str, id: Option<u64>| {
        let roster: Roster = roster.parse().unwrap();
        let checked = roster.check(&addr.parse().unwrap(), id.map(ServerId));
        checked.is_ok()
    };
    assert!(passes(ROSTER, "db-2:1", Some(11)));
    assert!(!passes(ROSTER, "db-2:1", Some(10)) && !passes(ROSTER, "db-2:1", None));
    assert!(passes(ROSTER, "10.9.9.9:1", Some(11)));
    assert!(!passes(ROSTER, "10.9.9.9:1", Some(12)) && !passes(ROSTER, "10.9.9.9:1", None));
    let mixed = &format!("{ROSTER},old:1=");
    assert!(passes(mixed, "old:1", None) && passes(mixed, "10.9.9.9:1", None));
    assert!(!passes(mixed, "old:1", Some(10)));
    assert!(passes("", "10.9.9.9:1", None));
}

#[test]
fn a_damaged_roster_is_refused_or_survives_a_round_trip() {
    let whole = format!("{ROSTER},[::1]:2=,codis-group:a.b-c:7:0000000000000009");
    let roster: Roster = whole.parse().unwrap();
    assert_eq!(roster.binding.unwrap().monitor_name(), "a.b-c-7");
    let (mut rng, mut accepted) = (SplitMix64::new(1), 0);
    for _ in 0..5000 {
        let mut text = whole.clone().into_bytes();
        for _ in 0..2 {
            let (at, new) = (rng.next_u64() as usize, rng.next_u64() as usize);
            text[at % whole.len()] = b",=:+ \n\"[]0aF"[new % 12];
        }
        if let Ok(roster) = String::from_utf8(text).unwrap().parse::<Roster>() {
            let text = roster.to_string();
            assert!(!text.contains([' ', '\n', '"']), "{text}");
            assert_eq!(text.parse(), Ok(roster));
            accepted += 1;
        }
    }
    assert!(accepted > 100, "{accepted}");
}
