//! Which keys a command of the replication stream changes.

use codis_core::command::{Args, Handling, lookup};

use crate::caveats::{Caveat, NamedKey};

/// The effect of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// No key is changed.
    Nothing,
    /// The next commands are for this database.
    Select(u32),
    /// Any key of the selected database may be changed.
    Flush,
    /// Any key of these databases may be changed.
    Swap([u32; 2]),
    /// Any key of any database may be changed.
    All,
    /// Only the keys at these arguments are read or changed, so a target that has them can run it.
    Keys(Vec<usize>),
    /// No target can run it: the keys that it may have changed must be read.
    Opaque {
        /// The arguments that may be such keys.
        keys: Vec<usize>,
        /// A second database in which they may be changed.
        other_db: Option<u32>,
    },
}

/// The effect of the command with these arguments.
pub(crate) fn of<A: Args + ?Sized>(args: &A) -> Meaning {
    let opaque = |keys: Vec<usize>, other_db| Meaning::Opaque { keys, other_db };
    let unknown = || opaque((1..args.count()).collect(), None);
    let name = args.get(0).to_ascii_uppercase();
    match name.as_slice() {
        b"PING" | b"MULTI" | b"EXEC" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT" => {
            Meaning::Nothing
        }
        // Libraries are compared when a copy is completed.
        b"FUNCTION" => Meaning::Nothing,
        b"SELECT" => number(args.get(1)).map_or(Meaning::Nothing, Meaning::Select),
        b"FLUSHDB" => Meaning::Flush,
        b"FLUSHALL" => Meaning::All,
        b"SWAPDB" => match (number(args.get(1)), number(args.get(2))) {
            (Some(one), Some(other)) => Meaning::Swap([one, other]),
            _ => Meaning::All,
        },
        b"MOVE" => opaque(vec![1], number(args.get(2))),
        b"COPY" => {
            // The last of several options counts.
            let is_db = |at: &usize| args.get(*at).eq_ignore_ascii_case(b"DB");
            let db = (3..args.count()).rfind(is_db);
            opaque(vec![2], db.and_then(|at| number(args.get(at + 1))))
        }
        // The new key inherits a TTL, which the command does not show.
        b"RENAME" | b"RENAMENX" => opaque(vec![1, 2], None),
        // The target may refuse the dump.
        b"RESTORE" | b"RESTORE-ASKING" => opaque(vec![1], None),
        b"BITOP" => opaque(vec![2], None),
        b"MSETNX" => opaque((1..args.count()).step_by(2).collect(), None),
        // Servers before Redis 5 may replicate the script instead of its commands.
        b"EVAL" | b"EVALSHA" | b"FCALL" => unknown(),
        // `BY` and `GET` read keys that no argument names, and that the target may lack.
        b"SORT" => unknown(),
        _ => listed_keys(&name, args).map_or_else(unknown, Meaning::Keys),
    }
}

/// Returns the keys of a command that proxies pass to servers as it is. Any other command of the
/// table may block, or act on more than its keys.
fn listed_keys<A: Args + ?Sized>(name: &[u8], args: &A) -> Option<Vec<usize>> {
    let command = lookup(name).ok().filter(|it| it.index().is_some())?;
    let command = command.resolve(args).ok()?;
    if !matches!(command.handling(), Handling::Forward | Handling::Split(_)) {
        return None;
    }
    Some(command.keys().positions(args)?.collect())
}

/// If a command adds to a key of `db` what no dump has, returns that key and its caveat.
pub(crate) fn attaches<A: Args + ?Sized>(db: u32, args: &A) -> Option<(&[u8], Caveat)> {
    let of = |at, kind: fn(_) -> _| (args.get(at), kind(NamedKey::new(db, args.get(at))));
    let is = |at, word: &[u8]| args.get(at).eq_ignore_ascii_case(word);
    if is(0, b"TS.CREATERULE") {
        Some(of(1, Caveat::Rules))
    } else {
        (is(0, b"BLESS") && is(1, b"SET")).then(|| of(2, Caveat::Blessed))
    }
}

/// Returns true if a command changes its first key, and only reads the others.
pub(crate) fn stores<A: Args + ?Sized>(args: &A) -> bool {
    matches!(
        &args.get(0).to_ascii_uppercase()[..],
        b"SUNIONSTORE"
            | b"SINTERSTORE"
            | b"SDIFFSTORE"
            | b"ZUNIONSTORE"
            | b"ZINTERSTORE"
            | b"ZDIFFSTORE"
            | b"ZRANGESTORE"
            | b"GEOSEARCHSTORE"
    )
}

/// If a command moves an element from one list to another, returns the command that has the same
/// effect on the first list.
pub(crate) fn pop<A: Args + ?Sized>(args: &A) -> Option<&'static str> {
    let pop = match &args.get(0).to_ascii_uppercase()[..] {
        b"LMOVE" if args.get(3).eq_ignore_ascii_case(b"LEFT") => "LPOP",
        b"LMOVE" | b"RPOPLPUSH" => "RPOP",
        _ => return None,
    };
    (args.get(1) != args.get(2)).then_some(pop)
}

/// Whether a command sets all its keys to a state that does not depend on the one before.
pub(crate) fn overwrites<A: Args + ?Sized>(args: &A) -> bool {
    let word = |at| args.get(at).to_ascii_uppercase();
    match (&word(0)[..], args.count()) {
        (b"SET", 3) | (b"SETEX" | b"PSETEX" | b"MSET" | b"DEL" | b"UNLINK", _) => true,
        (b"SET", 5) => matches!(&word(3)[..], b"EX" | b"PX" | b"EXAT" | b"PXAT"),
        _ => false,
    }
}

/// The TTL of a key after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Unchanged.
    Same,
    /// None.
    Never,
    /// This many milliseconds.
    In(u64),
    /// Up to this time, in milliseconds since 1970.
    At(u64),
}

/// The TTL that a command sets on its only key.
pub(crate) fn expiry<A: Args + ?Sized>(args: &A) -> Expiry {
    let value = |at: usize| number::<u64>(args.get(at)).unwrap_or(0);
    match args.get(0).to_ascii_uppercase().as_slice() {
        b"EXPIRE" => Expiry::In(value(2).saturating_mul(1000)),
        b"PEXPIRE" => Expiry::In(value(2)),
        b"EXPIREAT" => Expiry::At(value(2).saturating_mul(1000)),
        b"PEXPIREAT" => Expiry::At(value(2)),
        b"SETEX" => Expiry::In(value(2).saturating_mul(1000)),
        b"PSETEX" => Expiry::In(value(2)),
        b"PERSIST" => Expiry::Never,
        b"SET" | b"GETEX" | b"RESTORE" => options(args, &value),
        b"GETSET" | b"MSET" | b"DEL" | b"UNLINK" => Expiry::Never,
        _ => Expiry::Same,
    }
}

/// `SET key value [PX ms] ...`; `RESTORE` has its time in argument 2.
fn options<A: Args + ?Sized>(args: &A, value: &impl Fn(usize) -> u64) -> Expiry {
    let is = |at: usize, word: &str| args.get(at).eq_ignore_ascii_case(word.as_bytes());
    let is_set = is(0, "SET");
    if is(0, "RESTORE") {
        let is_absolute = (4..args.count()).any(|at| is(at, "ABSTTL"));
        return match value(2) {
            0 => Expiry::Never,
            at if is_absolute => Expiry::At(at),
            span => Expiry::In(span),
        };
    }
    for at in if is_set { 3 } else { 2 }..args.count() {
        let next = value(at + 1);
        if is(at, "PXAT") {
            return Expiry::At(next);
        } else if is(at, "EXAT") {
            return Expiry::At(next.saturating_mul(1000));
        } else if is(at, "PX") {
            return Expiry::In(next);
        } else if is(at, "EX") {
            return Expiry::In(next.saturating_mul(1000));
        } else if is(at, "KEEPTTL") {
            return Expiry::Same;
        } else if is(at, "PERSIST") {
            return Expiry::Never;
        }
    }
    if is_set { Expiry::Never } else { Expiry::Same }
}

/// An argument as a number.
pub(crate) fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<&str> {
        text.split(' ').collect()
    }

    #[test]
    fn keys_are_where_the_command_table_has_them() {
        let of = |text| of(words(text).as_slice());
        assert_eq!(of("set a b PXAT 5"), Meaning::Keys(vec![1]));
        assert_eq!(of("MSET a 1 b 2"), Meaning::Keys(vec![1, 3]));
        assert_eq!(of("XGROUP CREATE s g 0"), Meaning::Keys(vec![2]));
        assert_eq!(of("SELECT 3"), Meaning::Select(3));
        assert_eq!(of("flushdb ASYNC"), Meaning::Flush);
        assert_eq!(of("SWAPDB 1 2"), Meaning::Swap([1, 2]));
        assert_eq!(of("FLUSHALL"), Meaning::All);
        for (text, keys) in [
            ("DEL a b", [1, 2]),
            ("LMOVE a b LEFT RIGHT", [1, 2]),
            ("SUNIONSTORE a b", [1, 2]),
            ("ZUNIONSTORE a 1 b", [1, 3]),
        ] {
            assert_eq!(of(text), Meaning::Keys(keys.into()), "{text}");
        }
    }

    /// What a proxy does with these commands must not change what they mean here.
    #[test]
    fn commands_that_a_target_must_not_run_are_never_forwarded() {
        for (text, keys, other_db) in [
            ("MOVE a 3", &[1][..], Some(3)),
            ("COPY a b", &[2], None),
            ("COPY a b DB 1 REPLACE db 2", &[2], Some(2)),
            ("RENAME a b", &[1, 2], None),
            ("RENAMENX a b", &[1, 2], None),
            ("RESTORE a 0 dump", &[1], None),
            ("BITOP OR a b c", &[2], None),
            ("MSETNX a 1 b 2", &[1, 3], None),
            ("BLPOP a b 0", &[1, 2, 3], None),
            ("BRPOPLPUSH a b 0", &[1, 2, 3], None),
            ("BZPOPMIN a 0", &[1, 2], None),
            ("EVAL x 1 a", &[1, 2, 3], None),
            ("NEW.SET a 1", &[1, 2], None),
        ] {
            let keys = keys.to_vec();
            let wanted = Meaning::Opaque { keys, other_db };
            assert_eq!(of(words(text).as_slice()), wanted, "{text}");
        }
        for text in [
            "MULTI",
            "EXEC",
            "PUBLISH a b",
            "SPUBLISH a b",
            "FUNCTION FLUSH",
        ] {
            assert_eq!(of(words(text).as_slice()), Meaning::Nothing, "{text}");
        }
    }

    #[test]
    fn the_end_of_a_key_is_what_its_last_command_says() {
        for (text, wanted) in [
            ("SET a b", Expiry::Never),
            ("SET a b PXAT 5", Expiry::At(5)),
            ("SET a EX 7", Expiry::Never),
            ("set a b ex 7", Expiry::In(7000)),
            ("SET a b XX KEEPTTL", Expiry::Same),
            ("RESTORE a 9 x REPLACE", Expiry::In(9)),
            ("RESTORE a 9 x ABSTTL", Expiry::At(9)),
            ("PERSIST a", Expiry::Never),
            ("INCR a", Expiry::Same),
        ] {
            assert_eq!(expiry(words(text).as_slice()), wanted, "{text}");
        }
    }
}
