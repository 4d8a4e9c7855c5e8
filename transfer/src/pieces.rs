//! Changes of large keys while they are read in pieces.
//!
//! Elements of a hash, a set or a sorted set that change during the read are recorded, and read
//! again at the end. All others are still as they were read, so the copy is then in sync.

pub mod list;
pub mod stream;
pub mod string;

use std::collections::HashSet;

use codis_core::command::Args;

/// The size of a piece of a list, a stream or a string.
pub const PIECE_BYTES: usize = 128 * 1024;

/// What the log has shown of a key since its first piece.
#[derive(Debug)]
pub enum Pieces {
    /// The changed elements of a hash, a set or a sorted set.
    Changed(HashSet<Box<[u8]>>),
    /// The copied part of a list.
    List(list::Run),
    /// The copied part of a stream.
    Stream(stream::Cursor),
    /// The copied part of a string.
    String(string::Prefix),
}

/// How the effect of a command gets to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Followed {
    /// With a later piece.
    Noted,
    /// By the command itself.
    Forward,
}

impl Pieces {
    /// A hash, a set or a sorted set before its first piece.
    pub fn unchanged() -> Self {
        Self::Changed(HashSet::new())
    }

    /// Follows a command that has the key as argument `at`. `None` if the pieces that were read are
    /// of no use after it.
    pub fn follow<A: Args + ?Sized>(&mut self, args: &A, at: usize) -> Option<Followed> {
        match (args.get(0).to_ascii_uppercase().as_slice(), self) {
            // The TTL is read with the last piece.
            (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" | b"PERSIST", _) => {}
            (_, Self::Changed(elements)) => elements.extend(changed(args)?),
            (_, Self::List(run)) => run.follow(args, at)?,
            (_, Self::Stream(cursor)) => return cursor.follow(args),
            (_, Self::String(prefix)) => return prefix.follow(args),
        }
        Some(Followed::Noted)
    }
}

/// The elements that a command adds, changes or removes; `None` if they are unknown.
fn changed<A: Args + ?Sized>(args: &A) -> Option<Vec<Box<[u8]>>> {
    let every = |first: usize, step: usize| {
        let elements = (first..args.count()).step_by(step);
        Some(elements.map(|at| args.get(at).into()).collect())
    };
    match args.get(0).to_ascii_uppercase().as_slice() {
        b"HSET" | b"HMSET" => every(2, 2),
        b"HDEL" | b"SADD" | b"SREM" | b"ZREM" => every(2, 1),
        b"HSETNX" | b"HINCRBY" | b"HINCRBYFLOAT" => Some(vec![args.get(2).into()]),
        b"ZINCRBY" => Some(vec![args.get(3).into()]),
        b"ZADD" => {
            // Options stand before the first score.
            let is_option = |at: &usize| {
                let option = args.get(*at).to_ascii_uppercase();
                let options: [&[u8]; 6] = [b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"];
                options.contains(&option.as_slice())
            };
            let options = (2..args.count()).take_while(is_option).count();
            every(3 + options, 2)
        }
        // Their options and values count as fields too: reading one too many does no harm.
        b"HPEXPIREAT" | b"HPERSIST" | b"HSETEX" | b"HGETDEL" => every(2, 1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_single_elements_name_them() {
        for (text, elements) in [
            ("HSET k a 1 b 2", vec!["a", "b"]),
            ("hdel k a b", vec!["a", "b"]),
            ("HINCRBY k a 5", vec!["a"]),
            ("ZADD k XX ch 1 a 2 b", vec!["a", "b"]),
            ("ZADD k 1 xx", vec!["xx"]),
            ("HPERSIST k FIELDS 1 a", vec!["FIELDS", "1", "a"]),
            ("ZINCRBY k 1 a", vec!["a"]),
        ] {
            let words: Vec<&str> = text.split(' ').collect();
            let elements = elements.into_iter().map(|it| it.as_bytes().into());
            let wanted = Some(elements.collect());
            assert_eq!(changed(words.as_slice()), wanted, "{text}");
        }
        for whole in ["ZREMRANGEBYRANK k 0 3", "DEL k"] {
            let words: Vec<&str> = whole.split(' ').collect();
            assert_eq!(changed(words.as_slice()), None, "{whole}");
        }
    }
}
