//! The state of a replica's link to its master, from its `INFO`.

use std::collections::BTreeMap;
use std::time::Duration;

/// A longer downtime than ten years is really the time since 1970.
const DOWN_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Returns how long the link has been down. Returns `None` while it is up, or if it has not been up
/// since the replica started. Redis 6.2 and later report the latter as -1, and older versions as
/// the time since 1970.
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
