//! Random requests. In a template, `K` stands for a key or a channel.

use codis_core::command::{self, Handling, Keys};
use codis_core::rng::SplitMix64;

use super::table::Listed;

const KEYS: &[&str] = &["a1", "a2", "b1", "b2", "c1", "{t}a1", "{t}b2"];

/// Requests whose keys or key access depend on their options, and split commands.
pub(super) const WITH_KEYS: &[&str] = &[
    "SET K v",
    "SET K get",
    "SET K v GET",
    "SET K v ex 100 get",
    "BITFIELD K GET u8 0",
    "BITFIELD K overflow sat get u8 0",
    "BITFIELD K GET u8 0 SET u8 0 1",
    "BITFIELD K GET u8",
    "MGET K K K",
    "MSET K v K v K v",
    "DEL K K K",
    "UNLINK K K",
    "EXISTS K K K",
    "TOUCH K K",
    "COPY K K DB 1",
    "MOVE K 1",
    "SORT K",
    "SORT K BY nosort STORE K",
    "SORT K STORE K LIMIT 0 1 STORE K",
    "SORT_RO K ALPHA",
    "GEORADIUS K 0 0 1 km",
    "GEORADIUS K 0 0 1 km STORE K",
    "GEORADIUSBYMEMBER K m 1 km COUNT 1 STOREDIST K",
    "PFMERGE K K K",
    "BITOP AND K K K",
    "SINTERCARD 2 K K",
    "ZUNION 2 K K",
    "ZINTER 2 K K WEIGHTS 1 2",
    "ZDIFF 1 K",
    "ZINTERCARD 2 K K",
    "ZUNIONSTORE K 2 K K",
    "ZINTERSTORE K 1 K",
    "ZDIFFSTORE K 2 K K",
    "LMPOP 2 K K LEFT",
    "ZMPOP 2 K K MIN",
    "BLPOP K K x",
    "BLMPOP x 2 K K LEFT",
    "BZMPOP x 2 K K MIN",
    "XREAD COUNT 1 STREAMS K K 0 0",
    "XREADGROUP GROUP g c STREAMS K K > >",
    "PUBLISH K m",
    "SPUBLISH K m",
];

pub(super) const SCRIPTS: &[&str] = &[
    "EVAL return 2 K K",
    "EVAL return 0 K",
    "EVALSHA 0 1 K",
    "FCALL f 1 K",
    "EVAL_RO return 1 K",
    "EVALSHA_RO 0 1 K",
    "FCALL_RO f 2 K K",
];

/// A server denies these when they run, not when they are queued.
const SORT_PATTERNS: &[&str] = &[
    "SORT K BY {t}*",
    "SORT_RO K GET #",
    "SORT K GET {t}* STORE K",
];

const WITHOUT_KEYS: &[&str] = &[
    "PING",
    "ECHO K",
    "TIME",
    "LOLWUT",
    "ROLE",
    "LASTSAVE",
    "INFO server",
    "SELECT 0",
    "SELECT 1",
    "SWAPDB 2 3",
    "DBSIZE",
    "SCAN 0",
    "KEYS *",
    "RANDOMKEY",
    "FLUSHDB",
    "FLUSHALL",
    "UNWATCH",
    "CLIENT ID",
    "CLIENT LIST",
    "CLIENT SETNAME n",
    "CLIENT NO-EVICT off",
    "COMMAND COUNT",
    "COMMAND INFO get",
    "CONFIG GET maxmemory",
    "SLOWLOG LEN",
    "LATENCY LATEST",
    "MODULE LIST",
    "ACL WHOAMI",
    "ACL USERS",
    "ACL CAT",
    "ACL LOG 0",
    "SCRIPT EXISTS 0",
    "FUNCTION LIST",
    "FUNCTION FLUSH",
    "PUBSUB CHANNELS",
    "PUBSUB NUMSUB K",
    "CLUSTER INFO",
];

pub(super) fn pick<'a>(rng: &mut SplitMix64, words: &[&'a str]) -> &'a str {
    rng.pick(words).unwrap()
}

pub(super) struct Requests {
    /// A template for each command with keys at fixed positions.
    pub plain: Vec<String>,
    /// The names that rules can use.
    names: Vec<String>,
}

impl Requests {
    pub(super) fn of(listed: &[Listed]) -> Self {
        let comparable = || listed.iter().filter(|it| it.name != "wait");
        Self {
            plain: comparable().filter_map(plain_template).collect(),
            names: comparable().map(|it| it.name.clone()).collect(),
        }
    }

    /// Returns the name of a command or subcommand; often of one that has a template above.
    pub(super) fn name(&self, rng: &mut SplitMix64) -> String {
        let templates = *rng.pick(&[WITH_KEYS, WITHOUT_KEYS, &[]]).unwrap();
        let Some(template) = rng.pick(templates) else {
            return rng.pick(&self.names).unwrap().clone();
        };
        let words: Vec<String> = template.split(' ').map(str::to_lowercase).collect();
        let full = words[..words.len().min(2)].join("|");
        if self.names.contains(&full) {
            full
        } else {
            words[0].clone()
        }
    }

    pub(super) fn draw(&self, rng: &mut SplitMix64, in_multi: bool) -> String {
        let template = match rng.below(20) {
            0..7 => pick(rng, WITH_KEYS),
            7..11 => pick(rng, WITHOUT_KEYS),
            11 => pick(rng, SCRIPTS),
            12 if !in_multi => pick(rng, SORT_PATTERNS),
            _ => rng.pick(&self.plain).unwrap().as_str(),
        };
        fill(template, || pick(rng, KEYS))
    }
}

pub(super) fn subscription(rng: &mut SplitMix64) -> String {
    let templates = [
        "SUBSCRIBE K",
        "SUBSCRIBE K K",
        "SSUBSCRIBE K",
        "PSUBSCRIBE K",
        "PSUBSCRIBE a*",
        "PSUBSCRIBE b* *",
        "UNSUBSCRIBE K",
        "SUNSUBSCRIBE K",
    ];
    fill(pick(rng, &templates), || pick(rng, KEYS))
}

pub(super) fn fill<'a>(template: &'a str, mut key: impl FnMut() -> &'a str) -> String {
    let words = template.split(' ');
    let words: Vec<&str> = words.map(|it| if it == "K" { key() } else { it }).collect();
    words.join(" ")
}

/// Uses a key for every argument. That makes most requests invalid and none of them block, but
/// permissions are checked before arguments.
fn plain_template(listed: &Listed) -> Option<String> {
    let mut words: Vec<&str> = listed.name.split('|').collect();
    let command = command::lookup(words[0].as_bytes()).ok()?;
    let command = command.resolve(&words[..]).ok()?;
    let is_plain = matches!(command.keys(), Keys::One(_) | Keys::Range { .. })
        && command.index().is_some()
        && !matches!(command.handling(), Handling::PubSub(_));
    let len = usize::try_from(listed.arity.abs()).unwrap();
    let has_arguments = len > words.len() && !listed.is_container;
    // For a PFMERGE without sources, Redis 7 accepts any pattern that matches the key it writes.
    words.resize(len + usize::from(listed.name == "pfmerge"), "K");
    (is_plain && has_arguments).then(|| words.join(" "))
}
