//! Large hashes, sets and sorted sets, whose elements have names.
//!
//! They are scanned once, and all commands that name their elements are forwarded meanwhile. Such a
//! command keeps a correct element correct. An element that the source lacks at any moment is
//! correct from then on, and the scan overwrites every other one. So the copy ends with the scan,
//! however often the key is written.

use codis_core::command::Args;

/// What the replication stream has shown of a collection since its first piece.
#[derive(Clone, Debug, Default)]
pub(crate) struct Elements {
    /// The target may have a score that it computed without the old one.
    has_wrong_scores: bool,
}

impl Elements {
    /// Whether a command can be forwarded. If not, the key must be read from the start.
    pub(crate) fn follow<A: Args + ?Sized>(&mut self, args: &A) -> bool {
        let word = |at| args.get(at).to_ascii_uppercase();
        match &word(0)[..] {
            b"HSET" | b"HMSET" | b"HSETNX" | b"HINCRBY" | b"HDEL" | b"HGETDEL" => true,
            b"HPEXPIREAT" | b"HPERSIST" | b"SADD" | b"SREM" | b"ZREM" => true,
            // One missing field would keep the others from being set.
            b"HSETEX" => (2..args.count()).all(|at| word(at) != b"FXX"),
            name @ (b"ZADD" | b"ZINCRBY") => {
                let has_options = args.get(2).first().is_some_and(u8::is_ascii_alphabetic);
                self.has_wrong_scores |= name == b"ZINCRBY" || has_options;
                true
            }
            b"ZREMRANGEBYSCORE" => !self.has_wrong_scores,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_depends_on_missing_elements_is_not_forwarded() {
        for (commands, is_forwarded) in [
            ("hincrby k a 5", true),
            ("HSETEX k FIELDS 2 a 1 b 2", true),
            ("HSETEX k fxx FIELDS 2 a 1 b 2", false),
            ("ZADD k 1 xx,ZREMRANGEBYSCORE k 0 5", true),
            ("ZADD k GT 1 a,ZREMRANGEBYSCORE k 0 5", false),
            ("ZINCRBY k 1 a,ZREMRANGEBYSCORE k 0 5", false),
            ("ZREMRANGEBYRANK k 0 3", false),
            ("DEL k", false),
        ] {
            let mut elements = Elements::default();
            let follow = |it: &str| elements.follow(it.split(' ').collect::<Vec<_>>().as_slice());
            assert_eq!(commands.split(',').all(follow), is_forwarded, "{commands}");
        }
    }
}
