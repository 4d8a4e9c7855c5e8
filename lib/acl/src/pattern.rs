//! Key and channel patterns.

use codis_core::glob;

/// A glob pattern from a rule.
///
/// Matching does not recurse and takes at most the product of the two lengths. The usual form,
/// `prefix*`, takes only the length of the prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    text: String,
    /// The length of the prefix, if the pattern is a literal followed by one `*`.
    prefix_len: Option<usize>,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Self {
        let prefix = text.strip_suffix('*');
        let prefix = prefix.filter(|prefix| !prefix.contains(['*', '?', '[', '\\']));
        Self {
            text: text.to_owned(),
            prefix_len: prefix.map(str::len),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn matches_everything(&self) -> bool {
        self.prefix_len == Some(0)
    }

    pub(crate) fn matches(&self, name: &[u8]) -> bool {
        let pattern = self.text.as_bytes();
        match self.prefix_len {
            Some(len) => name.starts_with(&pattern[..len]),
            None => glob::matches(pattern, name),
        }
    }
}

/// Returns true if `patterns` allow a channel. A channel that is itself a pattern (`literal`) must
/// equal one of them.
pub(crate) fn allow_channel(patterns: &[Pattern], channel: &[u8], literal: bool) -> bool {
    patterns.iter().any(|pattern| {
        if literal {
            pattern.text.as_bytes() == channel
        } else {
            pattern.matches(channel)
        }
    })
}
