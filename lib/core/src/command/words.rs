//! Requests that a server could read differently from a proxy.
//!
//! A server compares names and options as C strings: `"STORE\0x"` is `STORE`. It looks names and
//! sub-commands up by a hash of all their bytes first, so whether it accepts `"FLUSHALL\0x"`
//! depends on its random seed. No reading of such a word is right for every server, so a request is
//! refused if a word that the proxy interprets has a zero byte. Keys and values may have any bytes.

use super::keys::{Args, Keys};
use super::row::Row;
use super::{Command, Databases, Handling, Keyspace, PubSub, Special};

/// A name or an option has a zero byte. The text is sent as an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR syntax error, a command name or an option has a zero byte: correct argument {0}")]
pub struct ZeroByte(pub usize);

impl Command {
    /// Checks the words from which the proxy decides what a server will do. [`Self::resolve`]
    /// includes this check.
    ///
    /// # Errors
    /// One of them has a zero byte.
    pub fn check_words<A: Args + ?Sized>(&self, args: &A) -> Result<(), ZeroByte> {
        let fixed = fixed_words(self.row.handling).into_iter();
        let fixed = fixed.flat_map(|(first, step)| (first..args.count()).step_by(step));
        let mut words = [0]
            .into_iter()
            .chain(fixed)
            .chain(self.keys().options(args));
        let found = words.find(|at| args.get(*at).contains(&0));
        found.map_or(Ok(()), |at| Err(ZeroByte(at)))
    }
}

/// Returns true if the name of a command is not enough to accept a request.
pub(super) const fn needs_inspection(row: &Row) -> bool {
    matches!(row.handling, Handling::Parts(_) | Handling::Refuse)
        || matches!(row.keys, Keys::Streams | Keys::Stored { .. })
        || fixed_words(row.handling).is_some()
}

/// Returns the first interpreted word and the distance to the next, for a command that reaches a
/// server and whose keys do not depend on these words.
const fn fixed_words(handling: Handling) -> Option<(usize, usize)> {
    match handling {
        Handling::Databases(Databases::Copy) => Some((3, 1)),
        Handling::Keyspace(Keyspace::Scan) => Some((2, 2)),
        Handling::PubSub(PubSub::Query) => Some((1, usize::MAX)),
        Handling::Special(Special::Info) => Some((1, 1)),
        Handling::Forward
        | Handling::Local(_)
        | Handling::Special(_)
        | Handling::Split(_)
        | Handling::Parts(_)
        | Handling::Unblocked
        | Handling::Blocking(_)
        | Handling::Transaction(_)
        | Handling::PubSub(_)
        | Handling::Keyspace(_)
        | Handling::Databases(_)
        | Handling::Refuse => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::lookup;

    fn check(line: &str) -> Result<(), ZeroByte> {
        let args: Vec<&str> = line.split(' ').collect();
        let command = lookup(args[0].as_bytes()).unwrap();
        let checked = command.check_words(&args[..]);
        assert_eq!(
            command.resolve(&args[..]).is_ok(),
            checked.is_ok(),
            "{line}"
        );
        checked
    }

    #[test]
    fn a_zero_byte_in_an_interpreted_word_is_refused() {
        for (line, index) in [
            ("CONFIG\x007 GET requirepass", 0),
            ("get\0 k", 0),
            ("\0", 0),
            ("GEORADIUS g 0 0 1 km STORE\0 k", 6),
            ("GEORADIUSBYMEMBER g m 1 km STORE k storedist\0x k", 7),
            ("SORT l GET\0 k*", 2),
            ("SORT l LIMIT\0 0 1", 2),
            ("SORT_RO l ALPHA BY\0 k*", 3),
            ("XREAD BLOCK\0 0 STREAMS k $", 1),
            ("XREAD STREAMS\0 STREAMS k 0 0", 1),
            ("XREADGROUP GROUP\0 STREAMS c STREAMS k >", 1),
            ("COPY a b DB\0 1", 3),
            ("SCAN 0 MATCH * COUNT\0 5", 4),
            ("PUBSUB CHANNELS\0", 1),
            ("INFO server replication\0", 2),
        ] {
            assert_eq!(check(line), Err(ZeroByte(index)), "{line:?}");
        }
    }

    #[test]
    fn keys_and_values_may_have_zero_bytes() {
        for line in [
            "SET k\0 v\0",
            "NEW.COMMAND k\0 v\0",
            "GEORADIUSBYMEMBER g\0 m\0 1 km STORE k\0",
            "SORT l\0 BY w\0* GET \0 STORE STORE\0",
            "XREADGROUP GROUP BLOCK\0 STREAMS\0 STREAMS k\0 >",
            "COPY a\0 DB\0",
            "SCAN 0 MATCH \0*",
            "PUBSUB NUMSUB c\0",
        ] {
            assert_eq!(check(line), Ok(()), "{line:?}");
        }
    }
}
