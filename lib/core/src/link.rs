//! The link of a replica to its master, as its `INFO` tells of it.

use std::collections::BTreeMap;
use std::time::Duration;

/// Nobody waits for a master for ten years: a longer time is counted from 1970.
const DOWN_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// How long the link has been down. Nothing when it was never up since the replica was started,
/// which Redis 6.2 and later write as -1 and older ones as the time since 1970; and nothing while
/// it is up.
pub fn down_for(info: &BTreeMap<String, String>) -> Option<Duration> {
    let seconds = info.get("master_link_down_since_seconds")?.parse().ok()?;
    Some(Duration::from_secs(seconds)).filter(|span| *span < DOWN_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_was_never_up_has_not_been_down_for_any_time() {
        let told = |value: &str| {
            let field = (
                "master_link_down_since_seconds".to_owned(),
                value.to_owned(),
            );
            down_for(&BTreeMap::from([field]))
        };
        assert_eq!(told("12"), Some(Duration::from_secs(12)));
        assert_eq!(told("0"), Some(Duration::ZERO));
        for unset in ["-1", "1797606375", ""] {
            assert_eq!(told(unset), None, "{unset}");
        }
        assert_eq!(down_for(&BTreeMap::new()), None);
    }
}
