//! Which keys a command of the replication stream changes.

use codis_core::command::{Args, Handling, lookup};

/// The effect of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// No key is changed.
    Nothing,
    /// The next commands are for this database.
    Select(u32),
    /// Any key may be changed, for this reason.
    All(&'static str),
    /// Only the keys at these arguments are changed.
    Keys(Vec<usize>),
    /// Any argument may be a key that is changed.
    Unknown {
        /// A second database in which it is changed.
        other_db: Option<u32>,
    },
}

/// The effect of the command with these arguments.
pub fn of<A: Args + ?Sized>(args: &A) -> Meaning {
    let name = args.get(0).to_ascii_uppercase();
    match name.as_slice() {
        b"PING" | b"MULTI" | b"EXEC" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"SCRIPT" => {
            return Meaning::Nothing;
        }
        b"SELECT" => return number(args.get(1)).map_or(Meaning::Nothing, Meaning::Select),
        b"FLUSHALL" | b"FLUSHDB" => return Meaning::All("a database was flushed"),
        b"SWAPDB" => return Meaning::All("databases were swapped"),
        b"FUNCTION" => return Meaning::All("the functions of the server were changed"),
        b"MOVE" => {
            return Meaning::Unknown {
                other_db: number(args.get(2)),
            };
        }
        b"COPY" => {
            let is_db = |at: &usize| args.get(*at).eq_ignore_ascii_case(b"DB");
            let db = (3..args.count()).find(is_db);
            return Meaning::Unknown {
                other_db: db.and_then(|at| number(args.get(at + 1))),
            };
        }
        // Servers before Redis 5 may replicate the script instead of its commands.
        b"EVAL" | b"EVALSHA" | b"FCALL" => return UNKNOWN,
        // `BY` and `GET` read keys that no argument names, and that the target may lack.
        b"SORT" => return UNKNOWN,
        _ => {}
    }
    let Ok(command) = lookup(&name) else {
        return UNKNOWN;
    };
    let listed = command.index().is_some() && command.handling() != Handling::Refuse;
    let Some(command) = command.resolve(args).ok().filter(|_| listed) else {
        return UNKNOWN;
    };
    match command.keys().positions(args) {
        Some(keys) => Meaning::Keys(keys.collect()),
        None => UNKNOWN,
    }
}

const UNKNOWN: Meaning = Meaning::Unknown { other_db: None };

/// Whether a command sets all its keys to a state that does not depend on the one before.
pub fn overwrites<A: Args + ?Sized>(args: &A) -> bool {
    let word = |at| args.get(at).to_ascii_uppercase();
    match (&word(0)[..], args.count()) {
        (b"SET", 3) | (b"SETEX" | b"PSETEX" | b"MSET" | b"DEL" | b"UNLINK", _) => true,
        (b"SET", 5) => matches!(&word(3)[..], b"EX" | b"PX" | b"EXAT" | b"PXAT"),
        _ => false,
    }
}

/// The TTL of a key after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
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
pub fn expiry<A: Args + ?Sized>(args: &A) -> Expiry {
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
pub fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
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
        assert_eq!(of("MOVE a 3"), Meaning::Unknown { other_db: Some(3) });
        assert_eq!(of("COPY a b DB 2"), Meaning::Unknown { other_db: Some(2) });
        for unclear in ["RENAME a b", "NEW.SET a $ 1", "EVAL x 1 a", "RENAMENX a b"] {
            assert_eq!(of(unclear), UNKNOWN, "{unclear}");
        }
        assert!(matches!(of("FLUSHDB ASYNC"), Meaning::All(_)));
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
