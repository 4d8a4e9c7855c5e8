//! Limits the patterns that the proxy sends to masters. A server takes the product of the lengths
//! of a pattern and a name to match them, and all its clients wait meanwhile.

use bytes::Bytes;
use codis_core::command::{Args, Channels, Command, Handling, Keyspace, PubSub, Special};

use super::call::Call;
use crate::data::reply;
use crate::data::shared::pubsub::names;

/// All patterns of one `CONFIG GET`, each of which is matched against every parameter.
const CONFIG_BYTES_MAX: usize = 1024;

impl Call<'_> {
    /// Returns the error for a request whose patterns could block a master.
    pub(super) fn check_patterns(&self, command: Command) -> Result<(), Bytes> {
        let check = |pattern| names::check(Channels::Pattern, pattern);
        let is = |index, word: &str| self.get(index).eq_ignore_ascii_case(word.as_bytes());
        match command.handling() {
            Handling::Keyspace(Keyspace::Keys) => check(self.get(1)),
            Handling::Keyspace(Keyspace::Scan) => (2..self.count())
                .step_by(2)
                .filter(|option| is(*option, "MATCH"))
                .try_for_each(|option| check(self.get(option + 1))),
            Handling::PubSub(PubSub::Query) if is(1, "CHANNELS") || is(1, "SHARDCHANNELS") => {
                check(self.get(2))
            }
            Handling::Special(Special::ConfigGet) => {
                let is_pattern = |word: &&[u8]| word.iter().any(|byte| b"*?[".contains(byte));
                let patterns = self.args().skip(2).filter(is_pattern);
                if patterns.map(<[u8]>::len).sum::<usize>() <= CONFIG_BYTES_MAX {
                    return Ok(());
                }
                Err(reply::error(&format!(
                    "ERR the pattern is too long: use at most {CONFIG_BYTES_MAX} bytes for all \
                     patterns of CONFIG GET"
                )))
            }
            _ => Ok(()),
        }
    }
}
