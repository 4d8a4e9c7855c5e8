//! Changes of large collections, which are read in pieces.
//!
//! Elements that change during the read are recorded, and read again at the end. All others are
//! still as they were read, so the copy is then in sync.

use std::collections::HashSet;

use codis_core::command::Args;

use crate::list::Run;

/// What the log has shown of a collection since its first piece.
#[derive(Debug)]
pub enum Pieces {
    /// The changed elements of a hash, a set or a sorted set.
    Changed(HashSet<Box<[u8]>>),
    /// The elements of a list have no names, only positions.
    List(Run),
}

impl Pieces {
    /// A hash, a set or a sorted set before its first piece.
    pub fn unchanged() -> Self {
        Self::Changed(HashSet::new())
    }

    /// Follows a command that has the collection as argument `at`. `false` if the pieces that were
    /// read are of no use after it.
    pub fn follow<A: Args + ?Sized>(&mut self, args: &A, at: usize) -> bool {
        match self {
            Self::List(run) => run.follow(args, at).is_some(),
            Self::Changed(elements) => match change(args) {
                Change::Elements(changed) => {
                    elements.extend(changed);
                    true
                }
                Change::Time => true,
                Change::Whole => false,
            },
        }
    }
}

/// The change of a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    /// These elements were added, changed or removed.
    Elements(Vec<Box<[u8]>>),
    /// Only the TTL, which is read at the end.
    Time,
    /// Unknown elements, or the whole key.
    Whole,
}

/// The change that a command makes to a collection.
fn change<A: Args + ?Sized>(args: &A) -> Change {
    let every = |first: usize, step: usize| {
        let elements = (first..args.count()).step_by(step);
        Change::Elements(elements.map(|at| args.get(at).into()).collect())
    };
    match args.get(0).to_ascii_uppercase().as_slice() {
        b"HSET" | b"HMSET" => every(2, 2),
        b"HDEL" | b"SADD" | b"SREM" | b"ZREM" => every(2, 1),
        b"HSETNX" | b"HINCRBY" | b"HINCRBYFLOAT" => Change::Elements(vec![args.get(2).into()]),
        b"ZINCRBY" => Change::Elements(vec![args.get(3).into()]),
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
        b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" | b"PERSIST" => Change::Time,
        _ => Change::Whole,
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
            let wanted = Change::Elements(elements.collect());
            assert_eq!(change(words.as_slice()), wanted, "{text}");
        }
        for whole in ["ZREMRANGEBYRANK k 0 3", "DEL k"] {
            let words: Vec<&str> = whole.split(' ').collect();
            assert_eq!(change(words.as_slice()), Change::Whole, "{whole}");
        }
    }
}
