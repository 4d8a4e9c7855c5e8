//! Subscriptions that a change of rules revokes.

use bytes::Bytes;

use crate::pattern::{Pattern, allow_channel};
use crate::{Selector, Table, User};

/// The remaining channel permissions of a user that has lost some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    patterns: Vec<Pattern>,
}

impl Lost {
    /// Compares two versions of a user. Returns `None` if all subscriptions remain allowed.
    pub fn between<T: Table>(old: &User<T>, new: &User<T>) -> Option<Self> {
        if new.all_selectors().any(Selector::has_all_channels) {
            return None;
        }
        let of = |user: &User<T>| -> Vec<Pattern> {
            let patterns = user.all_selectors().flat_map(Selector::channel_patterns);
            patterns.cloned().collect()
        };
        let patterns = of(new);
        let had_all = old.all_selectors().any(Selector::has_all_channels);
        if !had_all && of(old).iter().all(|pattern| patterns.contains(pattern)) {
            return None;
        }
        Some(Self { patterns })
    }

    /// Returns true if a session with these subscriptions must be closed.
    pub fn concerns<'a>(
        &self,
        mut channels: impl Iterator<Item = &'a Bytes>,
        mut patterns: impl Iterator<Item = &'a Bytes>,
    ) -> bool {
        channels.any(|channel| !allow_channel(&self.patterns, channel, false))
            || patterns.any(|pattern| !allow_channel(&self.patterns, pattern, true))
    }
}
