use codis_core::command::{self, Handling, Keys};
use codis_core::glob;
use codis_core::rng::SplitMix64;

use super::*;
use crate::pattern::Pattern;
use crate::{Lost, file_text};

fn user(rules: &str) -> User {
    let users = parse_file("f", format!("user u on nopass {rules}").as_bytes()).unwrap();
    users.get("u").unwrap().clone()
}

fn verdict(user: &User, db: u32, line: &str) -> Result<(), Denied> {
    let args: Vec<&str> = line.split(' ').collect();
    user.verdict(command::lookup(args[0].as_bytes()).unwrap(), db, &args[..])
}

/// Checks requests in `db`. The expectation is `ok`, or the reason and object of `ACL LOG`.
#[track_caller]
fn expect(rules: &str, db: u32, cases: &[(&str, &str)]) {
    let user = user(rules);
    for (line, expected) in cases {
        let found = match verdict(&user, db, line) {
            Ok(()) => "ok".to_owned(),
            Err(denied) => format!("{} {}", denied.reason(), denied.object()),
        };
        assert_eq!(found, *expected, "{rules}: {line}");
    }
}

fn file_error(bytes: &[u8]) -> String {
    parse_file("f", bytes).unwrap_err().to_string()
}

#[test]
fn every_command_of_the_proxy_has_facts() {
    let catalog = Commands::catalog();
    for name in command::names() {
        let command = command::lookup(name.as_bytes()).unwrap();
        let parts = command
            .parts()
            .map(|part| (format!("{name}|{}", part.name()), part));
        for (name, command) in parts.chain([(name.to_owned(), command)]) {
            let row = catalog.find(&name);
            let row = row.unwrap_or_else(|| panic!("add {name} to facts.txt"));
            let is_container = !catalog.subcommands(row).is_empty();
            let has_keys = command.keys() != Keys::None;
            // Shard channels are in the key positions, and subcommands have facts of their own.
            if has_keys && !is_container && !matches!(command.handling(), Handling::PubSub(_)) {
                assert!(FACTS.rows[row].keys.is_some(), "{name} needs key access");
            }
        }
    }
    for row in 0..FACTS.rows.len() {
        let (name, categories) = (catalog.name(row), catalog.categories_of(row));
        assert_eq!(catalog.find(name), Some(row), "{name} is listed twice");
        let is_known = |category| catalog.categories().contains(category);
        assert!(categories.iter().all(is_known), "{name}");
        assert_ne!(categories.contains(&"fast"), categories.contains(&"slow"));
    }
}

#[test]
fn keys_need_the_access_that_the_request_uses() {
    let cases = [
        ("GET r1", "ok"),
        ("GET w1", "key w1"),
        ("SET w1 get", "ok"),
        ("SET w1 v GET", "key w1"),
        ("SET b1 v EX 1 get", "ok"),
        ("EXISTS r1 w1 b1", "ok"),
        ("MSET w1 x b1 x r1 x", "key r1"),
        ("BITFIELD r1 OVERFLOW SAT GET u8 0", "ok"),
        ("BITFIELD r1 GET u8 0 INCRBY u8 0 1", "key r1"),
        ("COPY r1 w1", "ok"),
        ("LMOVE r1 w1 LEFT LEFT", "key r1"),
        ("ZUNIONSTORE w1 2 r1 w2", "key w2"),
        ("ZUNION +1 r1", "key "),
        ("SORT r1 BY nosort STORE w1", "ok"),
        ("SORT r1 STORE get LIMIT 0 1", "key get"),
        ("SORT r1 BY r*", "key SORT BY"),
        ("SORT_RO r1 LIMIT 0 1 GET #", "key SORT GET"),
        ("OBJECT ENCODING x", "key x"),
        ("XINFO STREAM w1", "key w1"),
        ("JSON.GET r1", "ok"),
        ("JSON.MSET b1 $ 1 w1 $ 1", "key w1"),
        ("SLOTSRESTORE w1 0 x r1 0 x", "key r1"),
    ];
    expect("+@all %R~r* %W~w* ~b*", 0, &cases);
    expect("+@all %R~*", 0, &[("SORT a BY x* GET y*", "ok")]);
    expect("+@all %R~a* %W~*1", 0, &[("INCR a1", "key a1")]);
    let selectors = [("MGET a1 a2", "ok"), ("MGET a1 b1", "key b1")];
    expect("+mget ~a* (+mget ~b*)", 0, &selectors);
}

#[test]
fn databases_are_checked_where_they_are_used() {
    let selected = [
        ("GET a", "ok"),
        ("FLUSHDB", "ok"),
        ("FLUSHALL", "database flushall"),
        ("SELECT 2", "ok"),
        ("SELECT +3", "database +3"),
        ("SELECT -0", "database -0"),
        ("MOVE a 0", "database 0"),
        ("COPY 5 6 REPLACE DB 2", "ok"),
        ("COPY a b DB 2 DB 3", "database 3"),
        ("SWAPDB 1 3", "database 3"),
    ];
    expect("+@all ~* &* db=1,2", 1, &selected);
    let elsewhere = [
        ("PING", "ok"),
        ("PUBLISH c m", "ok"),
        ("SELECT 1", "ok"),
        ("SWAPDB 1 2", "ok"),
        ("WATCH a", "database watch"),
        ("SCAN 0", "database scan"),
        ("SLOTSSCAN 1 0", "database slotsscan"),
        ("MOVE a 1", "database move"),
        ("COPY a b DB 1", "database copy"),
    ];
    expect("+@all ~* &* db=1,2", 0, &elsewhere);
    let user = user("+@all ~a* db=1 (+get %W~* db=2)");
    assert!(user.may_see_key(1, b"a1") && !user.may_see_key(1, b"b") && user.may_see_key(2, b"b"));
    assert!(!user.may_see_key(0, b"a1") && !user.has_all_databases());
    assert!(user.sees_all_keys(2) && !user.sees_all_keys(1));
}

#[test]
fn shard_channels_are_channels_and_not_keys() {
    let cases = [
        ("SPUBLISH news.1 m", "ok"),
        ("SSUBSCRIBE news.1 x", "channel x"),
        ("SUNSUBSCRIBE x", "ok"),
        ("PSUBSCRIBE news.*", "ok"),
        ("PSUBSCRIBE news.1*", "channel news.1*"),
    ];
    expect("+@pubsub &news.*", 0, &cases);
    let (old, new) = (user("&a &b*"), user("&b*"));
    assert!(new.may_see_channel(b"b1") && !new.may_see_channel(b"a"));
    assert!(Lost::between(&old, &new).is_some() && Lost::between(&new, &old).is_none());
}

#[test]
fn set_needs_read_access_for_get_with_a_zero_byte() {
    let cases = [("SET a v GET\0x", "key a"), ("SET a GET\0 NX", "ok")];
    expect("+@all %W~a", 0, &cases);
}

#[test]
fn unknown_commands_need_all_commands_keys_and_databases() {
    expect("+@all ~*", 0, &[("NEW.THING a", "ok"), ("XINFO NEW", "ok")]);
    let denied = [
        ("NEW.THING a", "command new.thing"),
        ("XINFO NEW a", "command xinfo"),
        ("A\r\n+OK", "command a\\r\\n+ok"),
    ];
    for rules in ["+@all ~a", "+@all -keys ~*", "+@all ~* db=0", "+@slow ~*"] {
        expect(rules, 0, &denied);
    }
}

#[test]
fn scripts_need_everything_that_they_could_use() {
    for (rules, writing, read_only) in [
        ("+@all ~* &*", "", ""),
        ("+@all %RW~* &* -config -acl -shutdown -debug", "", ""),
        ("+@all -@write %R~* &*", "~*", ""),
        ("+@all -flushall ~* &*", "+flushall", ""),
        ("+@all -keys ~* &*", "+keys", "+keys"),
        ("+@all ~a* &*", "~*", "%R~*"),
        ("+@all ~*", "&*", "&*"),
        ("+@all ~* &* db=0", "alldbs", "alldbs"),
        ("+@slow +@fast ~* &*", "+@all", "+@all"),
        ("+@all ~a* (+@all ~* &*)", "", ""),
    ] {
        let user = user(rules);
        for (name, lacks) in [("eval", writing), ("fcall_ro", read_only)] {
            let denied = (!lacks.is_empty()).then(|| Denied::Script {
                command: name.to_owned(),
                lacks: lacks.to_owned(),
            });
            let verdict = verdict(&user, 0, &format!("{name} s 0"));
            assert_eq!(verdict.err(), denied, "{rules}");
        }
    }
    expect("+@all ~a*", 0, &[("EVAL s 1 b", "key b")]);
    assert!(user("(+@all ~* &*)").is_unrestricted() && !user("+@all ~*").is_unrestricted());
}

#[test]
fn rules_can_name_commands_that_the_proxy_refuses() {
    let rules = "+@all -debug +debug|sleep +config|get -config|set -flushall -ft.search -@json \
                 -@array -client|kill -slotsmgrtslot -@admin ~*";
    let cases = [
        ("JSON.GET a", "command json.get"),
        ("SLOTSINFO", "command slotsinfo"),
        ("SLOWLOG get", "command slowlog|get"),
        ("ACL whoami", "ok"),
    ];
    expect(rules, 0, &cases);
    for typo in ["-flushal", "+config|gett", "+@reads", "-json.gett"] {
        let error = file_error(format!("# users\n\nuser u on {typo}").as_bytes());
        let start = format!("f:3: Error in applying operation '{typo}': Unknown command");
        assert!(error.starts_with(&start), "{error}");
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let plain = parse_file("f", b"user a on >x ~k (+get ~*)\nuser b off\n").unwrap();
    assert!(!plain.defines_default());
    assert!(
        parse_file("f", b"user default on")
            .unwrap()
            .defines_default()
    );
    for text in [
        &b"\xef\xbb\xbfuser a on >x ~k (+get ~*)\r\nuser b off"[..],
        b"user a on >x ~k (+get ~*)\ruser b off\r",
        b"# caf\xe9\n\n  user  a\ton\t>x ~k (+get  ~*) \n\t#user c on\nuser b off\n\n",
    ] {
        assert_eq!(parse_file("f", text).unwrap(), plain);
    }
}

#[test]
fn file_errors_name_the_line_and_never_a_password() {
    for (text, start) in [
        (&b"\r\n\r\nuser a >secret\xe9"[..], "f:3: not UTF-8"),
        (b"u\0s\0e\0r\0", "f:1: not UTF-8"),
        (b"user a >secret\xc2\xa0~*", "f:1: a no-break space"),
        (b"user a >secret # note", "f:1: a comment must be"),
        (b"user a (+nothing >secret)", "f:1: Unknown command"),
        (b"user a +get>secret", "f:1: Unknown command"),
        (b"user a (+get >secret", "f:1: Unmatched"),
        (b"user a secret", "f:1: Syntax error"),
        (b"user a on\n>secret", "f:2 should start with user"),
        (b"# user a on >secret\n", "f: defines no user"),
    ] {
        let error = file_error(text);
        assert!(
            error.starts_with(start) && !error.contains("secret"),
            "{error}"
        );
    }
    assert!(file_error(&vec![b'\n'; FILE_BYTES_MAX + 1]).contains("limit of 4 MiB"));
    assert!(file_error("x\n".repeat(10_000).as_bytes()).len() < 9000);
}

#[test]
fn random_files_are_refused_or_read_back() {
    let pieces = "on off >p <p nopass ~a* %R~b %W ~* &c resetkeys +get -@read +select|1 db=1 \
                  resetdbs (+set ~x) ( ) \" # \u{e9} +\u{e9} \t \r \nuser\tb + | reset";
    let pieces: Vec<&str> = pieces.split(' ').collect();
    let mut rng = SplitMix64::new(1);
    let mut accepted = 0;
    for _ in 0..3000 {
        let mut text = "user a".to_owned();
        for _ in 0..rng.below(6) {
            text.push_str(if rng.percent(90) { " " } else { "" });
            text.push_str(rng.pick(&pieces).unwrap());
        }
        if let Ok(users) = parse_file("f", text.as_bytes()) {
            let again = parse_file("f", file_text(&users).as_bytes());
            assert_eq!(again.map(|it| it.lines()), Ok(users.lines()), "{text:?}");
            accepted += 1;
        }
    }
    assert!(accepted > 500, "{accepted}");
}

#[test]
fn prefix_patterns_match_like_any_glob() {
    let mut rng = SplitMix64::new(2);
    let mut word = || -> String {
        let letter = |_| char::from(*rng.pick(b"aab**?[]\\").unwrap());
        let word: String = (0..4).map(letter).collect();
        word[..rng.below(5) as usize].to_owned()
    };
    for _ in 0..20_000 {
        let (pattern, key) = (word(), word());
        let expected = glob::matches(pattern.as_bytes(), key.as_bytes());
        let found = Pattern::new(&pattern).matches(key.as_bytes());
        assert_eq!(found, expected, "{pattern} {key}");
    }
}

#[test]
fn the_digest_of_a_file_depends_on_its_users_and_the_key_only() {
    let digest = |text: &str| users_digest(text.as_bytes(), "key").unwrap();
    let file = "user a on >pw ~cart:* +get\nuser b off\n";
    assert_eq!(
        digest(file),
        "6af9de6ca739d4437b2f9d569ba9a07b941ed2bc864a16ee76ff8681df4675bc"
    );
    let reordered = "\u{feff}# note\r\nuser b  off\r\n\r\nuser a on >pw ~cart:* +get";
    assert_eq!(digest(reordered), digest(file));
    for other in [
        file.replace("pw", "other"),
        file.replace("cart:*", "*"),
        format!("{file}user default on nopass ~* &* +@all"),
    ] {
        assert_ne!(digest(&other), digest(file), "{other}");
    }
    assert_ne!(users_digest(file.as_bytes(), "other"), Ok(digest(file)));
    assert!(users_digest(b"# no user", "key").is_err());
    assert!(users_digest(b"user a on pw", "key").is_err());
}
