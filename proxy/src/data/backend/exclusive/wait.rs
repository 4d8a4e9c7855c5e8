//! The requests of `WAIT` and `WAITAOF`. They concern no key of a client, so they need no ticket.

use bytes::Bytes;

use super::Exclusive;
use crate::data::backend::write_acks::MARKS;

/// Reaches the append-only file, and not only the replicas.
const MARK_FOR_AOF: &[&[&str]] = &[
    &["MULTI"],
    &["SET", "codis:tmp:wait", ""],
    &["DEL", "codis:tmp:wait"],
    &["EXEC"],
];

impl Exclusive {
    /// Sends the first mark that the server accepts, and returns the last reply. A server that is
    /// full or cannot save refuses the mark for the append-only file; it then confirms a later
    /// offset, which proves no less.
    pub(crate) async fn mark(&mut self, is_for_aof: bool) -> Result<Bytes, String> {
        let (plain, mut last) = (&mut self.connection.plain, Bytes::new());
        for words in MARK_FOR_AOF.iter().filter(|_| is_for_aof) {
            last = plain.call(words).await?;
        }
        for words in MARKS {
            if last.is_empty() || last.starts_with(b"-") {
                last = plain.call(&words).await?;
            }
        }
        Ok(last)
    }

    /// Waits for replicas. `counts` has one number for `WAIT`, and two for `WAITAOF`.
    pub(crate) async fn wait(&mut self, counts: &[Bytes], timeout: Bytes) -> Result<Bytes, String> {
        let name = if counts.len() > 1 { "WAITAOF" } else { "WAIT" };
        let words = [&[name.into()], counts, &[timeout]].concat();
        self.connection.plain.call(&words).await
    }
}
