use super::*;

const FULL: &str = r#"write_ack = "sync"
sentinels = ["s-0.x:26379", " [::1]:26379 "]
rebalance = false

[[groups]]
id = 2
servers = ["b.x:6379", "a.x:6379"]

[[groups]]
id = "1"
servers = ["10.0.0.1:6379"]

[pins]
"1-2, 5" = "any"
3 = { group = 2 }
4 = { slot = 17 }
"#;
const GROUP: &str = "[[groups]]\nid = 1\nservers = [\"a:1\"]\n";

#[test]
fn all_keys_are_read_with_any_line_ending() {
    let texts = |all: &[&str]| all.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    let any = [1, 2, 5].map(|db| (db, Place::Any)).into_iter();
    let expected = Description {
        spares: None,
        zones: None,
        roles: Roles::default(),
        groups: BTreeMap::from([
            (1, texts(&["10.0.0.1:6379"])),
            (2, texts(&["b.x:6379", "a.x:6379"])),
        ]),
        sentinels: Some(texts(&["s-0.x:26379", "[::1]:26379"])),
        pins: Some(
            any.chain([(3, Place::Group(2)), (4, Place::Slot(17))])
                .collect(),
        ),
        write_ack: Some(WriteAck::Sync),
        rebalance: false,
        returning: BTreeSet::new(),
        cluster: None,
    };
    for ending in ["\n", "\r\n", "\r"] {
        assert_eq!(parse(&FULL.replace('\n', ending)).unwrap(), expected);
    }
}

#[test]
fn an_absent_part_differs_from_an_empty_one() {
    let absent = parse(GROUP).unwrap();
    assert!(absent.rebalance && absent.write_ack.is_none());
    assert_eq!((absent.sentinels, absent.pins), (None, None));
    let empty = parse(&format!("sentinels = []\n{GROUP}[pins]\n")).unwrap();
    assert_eq!(empty.sentinels, Some(Vec::new()));
    assert_eq!(empty.pins, Some(BTreeMap::new()));
}

#[test]
fn each_problem_is_named_with_its_line() {
    // `G` stands for three lines with group 1.
    for (text, expected) in [
        ("", "no groups"),
        ("sentinel = []\nG", "line 1: unknown key `sentinel`"),
        ("Gserver = 1", "line 4: unknown key `server`"),
        ("Gwrite_ack = 1", "line 4: move `write_ack` above"),
        ("G[pins]\nsentinels = []", "line 5: move `sentinels` above"),
        ("Gid = 2", "line 4: invalid TOML: duplicate key"),
        ("[groups]\nid = 1", "line 1: each group must be"),
        ("[[groups]]\nid = 1", "line 1: each group must be"),
        (
            "G[[groups]]\nid = 1\nservers = ['b:1']",
            "line 5: group 1 is listed twice",
        ),
        (
            "G[[groups]]\nid = 0\nservers = ['b:1']",
            "line 5: `id` must be",
        ),
        ("G[[groups]]\nid = 2\nservers = []", "line 6: a group needs"),
        (
            "G[[groups]]\nid = 2\nservers = ['A:1']",
            "line 6: A:1 is also listed in line 3",
        ),
        (
            "sentinels = ['a:1']\nG",
            "line 1: a:1 is also listed in line 4",
        ),
        (
            "sentinels = 'b:1,c:1'\nG",
            "line 1: `sentinels` must be a list",
        ),
        ("sentinels = ['b']\nG", "line 1: invalid address \"b\""),
        ("sentinels = ['b:0']\nG", "line 1: invalid address"),
        (
            "sentinels = ['u:secret@b:1']\nG",
            "line 1: invalid address \"...@b:1\"",
        ),
        ("write_ack = 256\nG", "line 1: `write_ack` must be"),
        ("rebalance = 'no'\nG", "line 1: `rebalance` must be"),
        (
            "G[pins]\n3-1 = 'any'",
            "line 5: `3-1` is no list of databases",
        ),
        ("G[pins]\n1 = 1", "line 5: a pin must be"),
        ("G[pins]\n1 = { slot = 1024 }", "line 5: a pin must be"),
        (
            "G[pins]\n1 = { group = 2 }",
            "line 5: group 2 is not in the file",
        ),
        (
            "G[pins]\n1-3 = 'any'\n3 = 'any'",
            "line 6: db 3 is listed twice",
        ),
        ("G[pins]\n0-1024 = 'any'", "line 4: at most 1024"),
    ] {
        let problems = parse(&text.replace('G', GROUP)).unwrap_err();
        let is_named = problems.len() == 1 && problems[0].starts_with(expected);
        assert!(is_named, "{text}: {problems:?}");
    }
}

#[test]
fn all_problems_are_reported_in_the_order_of_the_file() {
    let problems = parse("sentinels = [1]\n[[groups]]\nid = -1\nservers = ['a']").unwrap_err();
    let lines: Vec<&str> = problems.iter().map(|it| &it[..6]).collect();
    assert_eq!(lines, ["line 1", "line 3", "line 4"]);
}

#[test]
fn an_invisible_character_is_named() {
    let problems = parse(&GROUP.replace("id ", "id\u{a0}")).unwrap_err();
    assert!(problems[0].starts_with("line 2: invalid TOML"));
    assert!(problems[0].contains("U+00A0"), "{problems:?}");
}

#[test]
fn a_host_is_in_one_zone_and_a_spare_in_no_group() {
    let read = |head: &str| parse(&format!("{head}\n{GROUP}"));
    let zones = read("zones = { east = ['a', ' b '] }").unwrap().zones;
    assert_eq!(Vec::from_iter(zones.unwrap().into_keys()), ["a", "b"]);
    for wrong in [
        "zones = { east = ['a'], west = ['a'] }",
        "zones = { east = ['a:1'] }",
        "zones = { 'a b' = ['a'] }",
        "spares = ['a:1']",
    ] {
        assert!(read(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_role_needs_a_zone_of_the_file() {
    // `Z` stands for three lines with two zones, of which west has the only server.
    let read = |text: &str| {
        let zones = "[zones]\nwest = ['a']\neast = ['b']\n";
        parse(&text.replace('G', GROUP).replace('Z', zones))
    };
    let roles = read("standby = [' east ']\npreferred = []\nGZ")
        .unwrap()
        .roles;
    assert_eq!(roles.standby, Some(["east".to_owned()].into()));
    assert_eq!(roles.preferred, Some(BTreeSet::new()));
    let named = read("GZstandby = ['c']").unwrap();
    assert_eq!(named.zones.unwrap()["c"], "standby");
    assert_eq!(named.roles, Roles::default());
    for (text, expected) in [
        ("standby = 'east'\nGZ", "line 1: `standby` must be a list"),
        ("preferred = [1]\nGZ", "line 1: `preferred` must be a list"),
        (
            "standby = ['east']\nG",
            "line 1: unknown zone \"east\": list its hosts",
        ),
        (
            "standby = [\n'East']\nGZ",
            "line 2: unknown zone \"East\": [zones] has hosts in east, west",
        ),
        ("standby = ['north']\nGZnorth = []", "line 1: unknown zone"),
        (
            "standby = ['east']\npreferred = ['east']\nGZ",
            "line 2: zone east is also listed",
        ),
        (
            "standby = ['west']\nGZ",
            "line 1: group 1 needs a server outside",
        ),
        ("Gstandby = ['east']\nZ", "line 4: move `standby` above"),
        ("GZstandby = ['east']", "line 7: move `standby` above"),
        (
            "GZ[pins]\npreferred = ['west']",
            "line 8: move `preferred` above",
        ),
    ] {
        let problems = read(text).unwrap_err();
        let is_named = problems.len() == 1 && problems[0].starts_with(expected);
        assert!(is_named, "{text}: {problems:?}");
    }
}
