//! Random ACL files and logins.

use codis_acl::{CATEGORIES, Digest};
use codis_core::rng::SplitMix64;

use super::requests::{Requests, pick};

const NAMES: &[&str] = &["default", "u1", "u2", "u3", "u4", "u5"];
const PASSWORDS: &[&str] = &["one", "two"];
const PATTERNS: &[&str] = &[
    "a*", "b*", "a1", "?1", "[ab]2", "[^a]*", "*2", "{t}*", "*a*", "\\a1", "**", "[a-c]?",
];

/// Returns a valid file that defines all of [`NAMES`].
pub(super) fn file(rng: &mut SplitMix64, requests: &Requests) -> String {
    let line = |name: &&str| {
        let mut rules = credentials(rng);
        rules.extend(selector(rng, requests));
        for _ in 0..rng.below(5).saturating_sub(2) {
            rules.push(format!("({})", selector(rng, requests).join(" ")));
        }
        if rng.percent(3) {
            rules.push("clearselectors".to_owned());
        }
        format!("user {name} {}\n", rules.join(" "))
    };
    NAMES.iter().map(line).collect()
}

pub(super) fn login(rng: &mut SplitMix64) -> String {
    let command = pick(rng, &["AUTH", "AUTH", "HELLO 2 AUTH", "HELLO 3 AUTH"]);
    let name = if rng.percent(3) {
        "u9"
    } else {
        pick(rng, NAMES)
    };
    let password = PASSWORDS[usize::from(rng.percent(15))];
    format!("{command} {name} {password}")
}

fn credentials(rng: &mut SplitMix64) -> Vec<String> {
    let state = if rng.percent(93) { "on" } else { "off" };
    let passwords = match rng.below(12) {
        0 => ">one nopass".to_owned(),
        1 => "nopass >one".to_owned(),
        2 => ">one >two <one".to_owned(),
        3 => ">two resetpass >one".to_owned(),
        4 | 5 => format!("#{}", Digest::of(b"one")),
        6 | 7 => "nopass".to_owned(),
        _ => ">one >two".to_owned(),
    };
    vec![state.to_owned(), passwords]
}

fn selector(rng: &mut SplitMix64, requests: &Requests) -> Vec<String> {
    let start = [
        "+@all",
        "allcommands",
        "-@all +@transaction",
        "+@slow",
        "+@fast",
    ];
    let mut rules = vec![pick(rng, &start).to_owned()];
    for _ in 0..rng.below(7) {
        let sign = pick(rng, &["+", "-"]);
        rules.push(match rng.below(20) {
            0..10 => format!("{sign}@{}", pick(rng, &CATEGORIES)),
            10 => pick(rng, &["+select|1", "+get|a1", "+echo|A1"]).to_owned(),
            11..14 => format!("{sign}{}", requests.name(rng).split('|').next().unwrap()),
            _ => format!("{sign}{}", requests.name(rng)),
        });
    }
    let key_signs = ["~", "~", "%R~", "%W~", "%RW~"];
    rules.extend(patterns(rng, &key_signs, "resetkeys"));
    rules.extend(patterns(rng, &["&"], "resetchannels"));
    rules
}

fn patterns(rng: &mut SplitMix64, signs: &[&str], reset: &str) -> Vec<String> {
    let mut rules = Vec::new();
    for _ in 0..rng.below(5) {
        rules.push(format!("{}{}", pick(rng, signs), pick(rng, PATTERNS)));
        if rng.percent(5) {
            rules.push(reset.to_owned());
        }
    }
    // No pattern may follow this one.
    if rng.percent(30) {
        rules.push(format!("{}*", pick(rng, signs)));
    }
    rules
}
