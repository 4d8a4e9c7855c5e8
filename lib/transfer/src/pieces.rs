//! Changes of large keys while they are read in pieces.

pub(crate) mod list;
pub(crate) mod named;
pub(crate) mod stream;
pub(crate) mod string;

use codis_core::command::Args;

/// The size of a piece of a list, a stream or a string.
pub(crate) const PIECE_BYTES: usize = 128 * 1024;

/// What the replication stream has shown of a key since its first piece.
#[derive(Debug)]
pub(crate) enum Pieces {
    /// A hash, a set or a sorted set.
    Named(named::Elements),
    /// The copied part of a list.
    List(list::Run),
    /// The copied part of a stream.
    Stream(stream::Cursor),
    /// The copied part of a string.
    String(string::Prefix),
}

/// How the effect of a command gets to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Followed {
    /// With a later piece.
    Noted,
    /// By the command itself.
    Forward,
}

impl Pieces {
    /// A hash, a set or a sorted set before its first piece.
    pub(crate) fn unchanged() -> Self {
        Self::Named(named::Elements::default())
    }

    /// Follows a command that has the key as argument `at`. `None` if the pieces that were read are
    /// of no use after it.
    pub(crate) fn follow<A: Args + ?Sized>(&mut self, args: &A, at: usize) -> Option<Followed> {
        match (args.get(0).to_ascii_uppercase().as_slice(), self) {
            // The TTL is read with the last piece.
            (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" | b"PERSIST", _) => {}
            (_, Self::Named(it)) => return it.follow(args).then_some(Followed::Forward),
            (_, Self::List(run)) => run.follow(args, at)?,
            (_, Self::Stream(cursor)) => return cursor.follow(args),
            (_, Self::String(prefix)) => return prefix.follow(args),
        }
        Some(Followed::Noted)
    }
}
