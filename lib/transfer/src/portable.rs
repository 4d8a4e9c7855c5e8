//! Decides which commands of the source's replication stream a target can run.
//!
//! A target that is older than its source, or of the other family, receives only commands that it
//! is known to have. The keys of any other command are read again.

use std::ops::Range;

use codis_core::command::Args;

use crate::features::Features;

/// How a command is forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// Unchanged.
    Whole,
    /// Without these arguments, which do not change the data.
    Without(Range<usize>),
    /// Not at all.
    Never,
}

/// Returns how a command of `source` is forwarded to `target`.
pub(crate) fn fit<A: Args + ?Sized>(args: &A, source: Features, target: Features) -> Fit {
    let is = |name: &[u8]| args.get(0).eq_ignore_ascii_case(name);
    if is(b"XADD") || is(b"XTRIM") {
        return trimming(args, target.includes(source));
    }
    if target.includes(source) {
        return Fit::Whole;
    }
    let word = |at| args.get(at).to_ascii_uppercase();
    let (count, is_recent) = (args.count(), target.has_redis_6_2());
    let is_known = match &word(0)[..] {
        b"APPEND" | b"DECR" | b"DECRBY" | b"INCR" | b"INCRBY" | b"DEL" | b"MSET" | b"SETNX"
        | b"SETEX" | b"PSETEX" | b"GETSET" | b"SETBIT" | b"SETRANGE" | b"BITFIELD" | b"PERSIST"
        | b"HMSET" | b"HSETNX" | b"HINCRBY" | b"HDEL" | b"LPUSH" | b"RPUSH" | b"LSET" | b"LREM"
        | b"LINSERT" | b"LTRIM" | b"RPOPLPUSH" | b"SADD" | b"SREM" | b"SMOVE" | b"ZINCRBY"
        | b"ZREM" | b"ZREMRANGEBYSCORE" | b"ZREMRANGEBYRANK" | b"ZREMRANGEBYLEX" => true,
        b"UNLINK" | b"LPUSHX" | b"RPUSHX" | b"LMOVE" | b"ZPOPMIN" | b"ZPOPMAX" | b"XACK"
        | b"XDEL" | b"XCLAIM" => is_recent,
        b"HSET" | b"ZADD" => is_recent || count == 4,
        b"LPOP" | b"RPOP" => is_recent || count == 2,
        // A condition such as `NX` held, or the command would not have been replicated.
        b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" => return truncated(args, 3),
        b"SET" => match (&word(3)[..], count) {
            (_, 3) | (b"NX" | b"XX", 4) | (b"EX" | b"PX", 5) => true,
            (b"KEEPTTL", 4) | (b"EXAT" | b"PXAT", 5) => is_recent,
            _ => false,
        },
        b"XGROUP" if target.has_stream_counters() => true,
        b"XGROUP" if is_recent => {
            let counter = (5..count).find(|at| word(*at) == b"ENTRIESREAD");
            return counter.map_or(Fit::Whole, |at| Fit::Without(at..at + 2));
        }
        b"HPEXPIREAT" => target.has_field_ttls && word(3) == b"FIELDS",
        b"HPERSIST" => target.has_field_ttls,
        b"HSETEX" => target.has_hsetex() && word(2) == b"PXAT" && word(4) == b"FIELDS",
        _ => false,
    };
    if is_known { Fit::Whole } else { Fit::Never }
}

fn truncated<A: Args + ?Sized>(args: &A, count: usize) -> Fit {
    if args.count() > count {
        Fit::Without(count..args.count())
    } else {
        Fit::Whole
    }
}

/// Checks the options of `XADD` and `XTRIM`. A server replicates `~ n LIMIT m` as `= n LIMIT m`,
/// which it accepts only from its master.
fn trimming<A: Args + ?Sized>(args: &A, has_all_options: bool) -> Fit {
    let (mut at, mut fit) = (2, Fit::Whole);
    // The options end at the id of the new entry.
    while args.get(at).first().is_some_and(u8::is_ascii_alphabetic) {
        at += match &args.get(at).to_ascii_uppercase()[..] {
            b"NOMKSTREAM" => 1,
            b"MAXLEN" | b"MINID" => 2 + usize::from(matches!(args.get(at + 1), b"=" | b"~")),
            b"LIMIT" => {
                fit = Fit::Without(at..at + 2);
                2
            }
            b"IDMPAUTO" if has_all_options => 2,
            b"IDMP" if has_all_options => 3,
            _ if has_all_options => 1,
            _ => return Fit::Never,
        };
    }
    fit
}

#[cfg(test)]
mod tests {
    use super::Fit::{Never, Whole, Without};
    use super::*;

    #[test]
    fn a_target_receives_only_commands_that_it_has() {
        let redis = |version: &str| Features::of(&format!("redis_version:{version}.0"));
        let valkey = Features::of("redis_version:7.2.4\nvalkey_version:9.0.0");
        let (new, old, oldest) = (redis("8.8"), redis("6.2"), redis("3.2"));
        for (command, source, target, wanted) in [
            ("HGETDEL h FIELDS 1 f", new, new, Whole),
            ("HGETDEL h FIELDS 1 f", new, valkey, Never),
            ("SET k v IFEQ old", valkey, new, Never),
            ("set k v pxat 5", new, old, Whole),
            ("SET k v PXAT 5", new, oldest, Never),
            ("PEXPIREAT k 5 GT", new, old, Without(3..4)),
            ("HPEXPIREAT h 5 FIELDS 1 f", new, valkey, Whole),
            ("HPEXPIREAT h 5 FIELDS 1 f", new, old, Never),
            (
                "XGROUP SETID x g 1-1 ENTRIESREAD 1",
                new,
                old,
                Without(5..7),
            ),
            ("XADD x MAXLEN = 5 LIMIT 9 1-1 f v", old, old, Without(5..7)),
            ("XADD x MAXLEN 5 1-1 LIMIT 9", new, old, Whole),
            ("XADD x DELREF MAXLEN 5 1-1 f v", new, valkey, Never),
        ] {
            let words: Vec<&str> = command.split(' ').collect();
            assert_eq!(fit(words.as_slice(), source, target), wanted, "{command}");
        }
    }
}
