//! The subscription state of each sentinel.

use std::collections::BTreeMap;
use std::time::Duration;

/// The registered sentinels.
#[derive(Debug, Default)]
pub(crate) struct Seen(BTreeMap<String, One>);

/// The state of one sentinel.
#[derive(Debug, Default)]
struct One {
    /// Whether it is followed, or why not; unset until the first attempt is over.
    follows: Option<Result<(), String>>,
    down_after: Option<Duration>,
}

impl Seen {
    /// Replaces the set of sentinels, and discards the state of the others.
    pub(crate) fn restart(&mut self, sentinels: &[String]) {
        self.0.retain(|sentinel, _| sentinels.contains(sentinel));
        for sentinel in sentinels {
            self.0.entry(sentinel.clone()).or_default().follows = None;
        }
    }

    /// Records that a sentinel is followed, or why it is not.
    pub(crate) fn mark(&mut self, sentinel: &str, follows: Result<(), String>) {
        if let Some(one) = self.0.get_mut(sentinel) {
            one.follows = Some(follows);
        }
    }

    /// Records a sentinel's down-after, or that it monitors no group.
    pub(crate) fn set_pace(&mut self, sentinel: &str, down_after: Option<Duration>) {
        if let Some(one) = self.0.get_mut(sentinel) {
            one.down_after = down_after;
        }
    }

    /// Returns the longest down-after that any sentinel reported.
    pub(crate) fn down_after(&self) -> Option<Duration> {
        self.0.values().filter_map(|one| one.down_after).max()
    }

    /// How many are followed.
    pub(crate) fn followed(&self) -> usize {
        let follows = |one: &&One| one.follows == Some(Ok(()));
        self.0.values().filter(follows).count()
    }

    /// Those that are not followed, and why.
    pub(crate) fn unfollowed(&self) -> BTreeMap<String, String> {
        let lost = |(sentinel, one): (&String, &One)| {
            let why = one.why_lost()?;
            Some((sentinel.clone(), why.to_owned()))
        };
        self.0.iter().filter_map(lost).collect()
    }

    /// Returns the reason if there are sentinels and none is followed.
    pub(crate) fn all_lost(&self) -> Option<&str> {
        let reasons: Option<Vec<&str>> = self.0.values().map(One::why_lost).collect();
        // A refusal from one sentinel is more informative than another being unreachable.
        reasons?.into_iter().max_by_key(|why| refuses_us(why))
    }
}

impl One {
    fn why_lost(&self) -> Option<&str> {
        self.follows.as_ref()?.as_ref().err().map(String::as_str)
    }
}

/// Returns true if the error comes from a sentinel that is up but refuses this proxy.
fn refuses_us(why: &str) -> bool {
    let codes = ["NOAUTH", "WRONGPASS", "NOPERM"];
    codes.iter().any(|code| why.contains(code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn none_is_followed_once_the_last_one_is_lost() {
        let names = ["a", "b"].map(str::to_owned);
        let mut seen = Seen::default();
        assert_eq!(seen.all_lost(), None, "there is none to follow");
        seen.restart(&names);
        assert_eq!(seen.all_lost(), None, "nothing was tried yet");
        seen.mark("a", Err("a: NOAUTH Authentication required".to_owned()));
        assert_eq!(seen.all_lost(), None);
        seen.mark("b", Err("b: connection refused".to_owned()));
        assert_eq!(seen.all_lost(), Some("a: NOAUTH Authentication required"));
        assert_eq!(seen.unfollowed().len(), 2);
        seen.mark("b", Ok(()));
        assert_eq!((seen.all_lost(), seen.followed()), (None, 1));
        assert_eq!(seen.unfollowed().keys().collect::<Vec<_>>(), ["a"]);
    }

    #[test]
    fn a_lost_sentinel_leaves_its_down_after() {
        let names = ["a", "b"].map(str::to_owned);
        let mut seen = Seen::default();
        seen.restart(&names);
        seen.set_pace("a", Some(Duration::from_secs(5)));
        seen.set_pace("b", Some(Duration::from_secs(1)));
        seen.mark("a", Err("a: connection refused".to_owned()));
        assert_eq!(seen.down_after(), Some(Duration::from_secs(5)));
        seen.restart(&names[1..]);
        assert_eq!(seen.down_after(), Some(Duration::from_secs(1)));
        seen.mark("a", Ok(()));
        assert_eq!(seen.followed(), 0, "it is not on record");
    }
}
