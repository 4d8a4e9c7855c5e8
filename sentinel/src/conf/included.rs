//! Masters and users of included files, once the config file has been rewritten.
//!
//! A rewrite copies every master and user into the config file itself, with all changes made by
//! SENTINEL SET and ACL, and leaves included files untouched. They then appear in both, and the
//! config file takes precedence. A removed master remains only in the included file; its
//! `epoch-floor` in the config file shows that it was removed.

use std::collections::BTreeSet;

use super::directives::Group;
use super::load::Queued;

/// Removes the lines of included files that the config file overrides. Returns warnings about them.
pub(super) fn drop_held(queue: &mut Vec<Queued>, users: &mut Vec<Queued>) -> Vec<String> {
    let held = Lines::of(queue, false);
    // Only a rewrite writes this line, so without it the file was never rewritten.
    if !held.0.iter().any(|(keyword, _)| keyword == "current-epoch") {
        return Vec::new();
    }
    let included = Lines::of(queue, true);
    let mut warnings = BTreeSet::new();
    queue.retain(|queued| {
        let Some((keyword, Some(name))) = directive(queued).filter(|_| queued.is_included) else {
            return true;
        };
        let is_monitored = held.has("monitor", &name);
        // A rewrite omits defaults, so the config file overrides all lines of an included master.
        let is_held = included.has("monitor", &name) || held.has(&keyword, &name);
        let is_removed = !is_monitored && held.has("epoch-floor", &name);
        if Group::of(&keyword) == Group::Globals || !(is_removed || is_monitored && is_held) {
            return true;
        }
        let origin = &queued.place.origin;
        warnings.insert(if is_monitored {
            format!(
                "Ignored the lines about {name} in {origin}: the rewritten config file has them. \
                 Change them there, or with SENTINEL SET"
            )
        } else {
            format!(
                "Ignored the lines about {name} in {origin}: it was removed with SENTINEL REMOVE. \
                 SENTINEL MONITOR adds it again"
            )
        });
        false
    });
    if users.iter().any(|user| !user.is_included) {
        users.retain(|user| {
            if user.is_included {
                warnings.insert(format!(
                    "Ignored the users in {}: the rewritten config file has all users. Change them \
                     there, or with ACL SETUSER",
                    user.place.origin
                ));
            }
            !user.is_included
        });
    }
    warnings.into_iter().collect()
}

/// Returns the keyword of a directive, and the name of its master if it has one.
fn directive(queued: &Queued) -> Option<(String, Option<String>)> {
    let mut words = queued.words.iter();
    Some((words.next()?.to_ascii_lowercase(), words.next().cloned()))
}

/// The directives of the config file, or those of included files.
struct Lines(BTreeSet<(String, Option<String>)>);

impl Lines {
    fn of(queue: &[Queued], is_included: bool) -> Self {
        let lines = queue.iter().filter(|line| line.is_included == is_included);
        Self(lines.filter_map(directive).collect())
    }

    /// Returns true if there is such a directive for `master`.
    fn has(&self, keyword: &str, master: &str) -> bool {
        let directive = (keyword.to_owned(), Some(master.to_owned()));
        self.0.contains(&directive)
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Loader;

    #[test]
    fn what_a_rewritten_file_lacks_is_read_from_an_included_one() {
        let dir = tempfile::tempdir().unwrap();
        let secrets = dir.path().join("secrets.conf");
        let text = "sentinel auth-pass m secret\nsentinel down-after-milliseconds m 7000\n";
        std::fs::write(&secrets, text).unwrap();
        let main = dir.path().join("sentinel.conf");
        let text = format!(
            "include {}\nsentinel current-epoch 3\nsentinel monitor m 10.0.0.1 6379 2\n\
             sentinel down-after-milliseconds m 5000\n",
            secrets.display()
        );
        std::fs::write(&main, text).unwrap();
        let mut loader = Loader::default();
        loader.file(&main);
        let config = loader.finish().unwrap();
        let settings = &config.masters["m"].settings;
        assert_eq!(settings.auth_pass.as_deref(), Some("secret"));
        assert_eq!(settings.down_after.as_secs(), 5);
        assert!(
            config
                .warnings
                .iter()
                .any(|text| text.contains("Ignored the"))
        );
    }
}
