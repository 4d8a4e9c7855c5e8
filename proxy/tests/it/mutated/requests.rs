//! Requests with mutated words. In a template, `s`, `l`, `g` and `x` after `@` stand for the key
//! of a string, a list, a geospatial index and a stream; `@d` for a destination, `@*` for a pattern
//! and `@c` for a channel.

use codis_core::rng::SplitMix64;

/// The prefixes of keys: the limited user may use, read, write and not access them.
pub(crate) const OWNERS: [&str; 4] = ["shop", "ro", "wo", "bank"];
/// What follows the prefix and the type. These keys exist, except for those of `bank`.
pub(crate) const ENDINGS: [&str; 3] = ["{t}", "{t}\0z", "\0{a}"];

const TEMPLATES: &[&str] = &[
    "GET @s",
    "SET @s v GET",
    "SET @s v EX 100 GET",
    "BITFIELD @s GET u8 0",
    "BITFIELD @s GET u8 0 SET u8 0 1",
    "MGET @s @s @s",
    "MSET @d v @d v",
    "MSETEX 2 @d v @d v EX 100",
    "MSETEX 2 @d v @d v NX",
    "EXISTS @s @l",
    "COPY @s @d REPLACE",
    "COPY @s @d DB 1 REPLACE",
    "LCS @s @s",
    "STRALGO LCS KEYS @s @s",
    "OBJECT ENCODING @s",
    "SORT @l ALPHA STORE @d",
    "SORT @l LIMIT 0 1 STORE @d STORE @d",
    "SORT @l BY @* ALPHA",
    "SORT @l BY nosort GET @*",
    "SORT @l GET @* STORE @d",
    "SORT_RO @l GET @*",
    "GEORADIUS @g 0 0 9 km STORE @d",
    "GEORADIUS @g 0 0 9 km COUNT 1 STORE @d STOREDIST @d",
    "GEORADIUS_RO @g 0 0 9 km",
    "GEORADIUSBYMEMBER @g 1 9 km STOREDIST @d",
    "GEOSEARCH @g FROMLONLAT 0 0 BYRADIUS 9 km",
    "GEOSEARCHSTORE @d @g FROMLONLAT 0 0 BYRADIUS 9 km",
    "ZUNION 2 @g @g",
    "ZUNIONSTORE @d 2 @g @g WEIGHTS 1 2",
    "LMPOP 2 @l @l LEFT",
    "BLPOP @l @d 0",
    "BLMPOP 0 2 @l @l LEFT",
    "XREAD COUNT 1 STREAMS @x @x 0 0",
    "XREAD BLOCK 0 STREAMS @x $",
    "XREADGROUP GROUP STREAMS BLOCK STREAMS @x 0",
    "XREADGROUP GROUP STREAMS c BLOCK 0 STREAMS @x >",
    "XINFO STREAM @x",
    "XGROUP DESTROY @x STREAMS",
    "PUBLISH @c v",
    "SPUBLISH @c v",
    "PUBSUB CHANNELS",
    "CONFIG SET maxmemory-samples 9",
    "CONFIG GET masterauth",
    "FLUSHALL",
    "FLUSHDB ASYNC",
    "SAVE",
    "MONITOR",
    "CLIENT KILL TYPE pubsub",
    "SCRIPT DEBUG NO",
];

const OPTIONS: &[&str] = &[
    "STORE @d",
    "STOREDIST @d",
    "GET @*",
    "BY @*",
    "GET",
    "STORE",
    "LIMIT",
    "COUNT 1",
    "BLOCK 0",
    "STREAMS",
    "STREAMS @x 0",
    "GROUP STREAMS c",
    "DB 1",
    "NX",
];

/// Returns a request, name first.
pub(crate) fn draw(rng: &mut SplitMix64) -> Vec<String> {
    let mut words = fill(pick(rng, TEMPLATES), rng);
    for _ in 0..rng.below(3) {
        mutate(&mut words, rng);
    }
    // These requests stay valid for a server, so they are the most likely to do harm.
    for option in &mut words[1..] {
        if option.bytes().all(|byte| byte.is_ascii_uppercase()) && rng.percent(20) {
            option.push('\0');
        }
    }
    words
}

fn pick<'a>(rng: &mut SplitMix64, words: &[&'a str]) -> &'a str {
    rng.pick(words).unwrap()
}

fn fill(template: &str, rng: &mut SplitMix64) -> Vec<String> {
    let word = |word: &str| {
        let owner = if rng.percent(50) {
            OWNERS[0]
        } else {
            pick(rng, &OWNERS)
        };
        match word.strip_prefix('@') {
            None => word.to_owned(),
            Some("c") if rng.percent(30) => "codis:ack".to_owned(),
            Some("*") => format!("{owner}:{}", pick(rng, &["{t}*", "*", "{t}\0*", "{t}*->f"])),
            Some(kind) => format!("{owner}:{kind}{}", pick(rng, &ENDINGS)),
        }
    };
    template.split(' ').map(word).collect()
}

fn mutate(words: &mut Vec<String>, rng: &mut SplitMix64) {
    let mut index = || rng.below(words.len() as u64) as usize;
    let (at, other) = (index(), index());
    let word = words[at].clone();
    match rng.below(12) {
        0 | 1 => words[at] = format!("{word}\0"),
        2 | 3 => words[at] = format!("{word}\0{}", rng.below(3000)),
        4 => words[at] = word.to_ascii_lowercase(),
        5 => words[at] = format!("{}{word}", pick(rng, &[" ", "+", "0", "-", "\0"])),
        6 => words[at] = format!("{word}{}", pick(rng, &[" ", "\t", "\r\n", ".0", "x"])),
        7 if words.len() > 1 => {
            let part = words.remove(1);
            words[0] = format!("{}{}{part}", words[0], pick(rng, &["|", " "]));
        }
        8 if at > 0 && other > 0 => words.swap(at, other),
        9 if at > 0 => drop(words.remove(at)),
        _ => {
            let mut option = fill(pick(rng, OPTIONS), rng);
            option[0].push_str(pick(rng, &["", "", "\0"]));
            let at = if rng.percent(50) { words.len() } else { at + 1 };
            words.splice(at..at, option);
        }
    }
}
