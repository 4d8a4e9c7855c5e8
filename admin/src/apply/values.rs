//! Decides which values of the description `apply` sets at the running servers (docs/design/0057).

use codis_core::fsync;
use codis_core::server_settings::{Values, parse};
use codis_core::units::ByteSize;
use codis_topom::servers::settings::{MAXMEMORY, POLICY};

use super::settings::shipped_directives;
use codis_core::escape::shell_word;

/// What decides about the values.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    /// Those of the description.
    pub wanted: &'a Values,
    /// Those of the last `apply`.
    pub applied: &'a Values,
    /// Those that the cluster stores for all groups.
    pub stored: &'a Values,
    /// The `maxmemory` and the policy of each running server.
    pub running: &'a [Values],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub name: String,
    /// `None` leaves the setting to the servers' files.
    pub value: Option<String>,
    /// It lowers `maxmemory`, so the slots must have migrated.
    pub is_late: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Decision {
    pub changes: Vec<Change>,
    pub refusals: Vec<String>,
    pub notes: Vec<String>,
}

fn shown(name: &str, value: &str) -> String {
    match value.parse::<ByteSize>() {
        Ok(size) if name == MAXMEMORY => size.to_string(),
        _ => value.to_owned(),
    }
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        match &self.value {
            Some(value) => write!(f, "set {name} of all servers to {}", shown(name, value)),
            None => write!(f, "leave {name} to the files of the servers"),
        }
    }
}

pub(crate) fn decide(from: Sources<'_>) -> Decision {
    let mut decision = Decision::default();
    for (name, value) in from.wanted {
        let (applied, stored) = (from.applied.get(name), from.stored.get(name));
        let running = from.running.iter().filter_map(|it| it.get(name));
        let is_due = match stored {
            Some(stored) if stored == value => false,
            // The servers' files have these. Another value there may be an emergency increase.
            None if [MAXMEMORY, POLICY].contains(&name.as_str()) => {
                applied != Some(value) && running.clone().any(|it| it != value)
            }
            Some(stored) if applied != Some(stored) => {
                let (own, other) = (shown(name, value), shown(name, stored));
                let choice = format!(
                    "`server set` has changed {name} to {other}, and the file has {own}. To keep \
                     {other}, write it into the file. Otherwise run: codis-admin server set {} {}",
                    shell_word(name),
                    shell_word(&own)
                );
                match applied == Some(value) {
                    true => decision.notes.push(format!("warning: {choice}")),
                    false => decision.refusals.push(choice),
                }
                false
            }
            _ => true,
        };
        let bytes = |it: &String| {
            it.parse::<u64>()
                .ok()
                .filter(|it| *it > 0)
                .unwrap_or(u64::MAX)
        };
        let is_late = name == MAXMEMORY && running.clone().any(|it| bytes(it) > bytes(value));
        decision.changes.extend(is_due.then(|| Change {
            name: name.clone(),
            value: Some(value.clone()),
            is_late,
        }));
    }
    let deleted = from
        .applied
        .iter()
        .filter(|it| !from.wanted.contains_key(it.0));
    for (name, _) in deleted.filter(|it| from.stored.get(it.0) == Some(it.1)) {
        // A server keeps a value that is only unset.
        let supplied = [(fsync::SETTING, fsync::ALWAYS)];
        let defaults = shipped_directives().chain(supplied);
        let shipped = defaults.filter_map(|it| parse(it.0, it.1).ok()?.remove(name));
        let values = shipped.map(Some).chain([None]);
        decision.changes.extend(values.map(|value| Change {
            name: name.clone(),
            value,
            is_late: false,
        }));
    }
    decision
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each argument is a value of `name`, or empty.
    fn outcome(name: &str, [wanted, applied, stored, running]: [&str; 4]) -> String {
        let values = |it: &str| -> Values {
            let values = (!it.is_empty()).then(|| parse(name, it).unwrap());
            values.unwrap_or_default()
        };
        let decision = decide(Sources {
            wanted: &values(wanted),
            applied: &values(applied),
            stored: &values(stored),
            running: &[values(running)],
        });
        let changes = decision.changes.iter().map(|it| {
            let value = it.value.as_ref().map(|it| shown(name, it));
            value.unwrap_or("unset".to_owned()) + if it.is_late { " late" } else { "" }
        });
        let others = [("refused", decision.refusals), ("kept", decision.notes)];
        let others = others.into_iter().filter(|it| !it.1.is_empty());
        Vec::from_iter(changes.chain(others.map(|it| it.0.to_owned()))).join(", ")
    }

    #[test]
    fn no_emergency_increase_is_undone() {
        for (values, expected) in [
            (["1gb", "1gb", "", "1gb"], ""),
            (["2gb", "1gb", "", "1gb"], "2gb"),
            (["2gb", "1gb", "1gb", "1gb"], "2gb"),
            (["1gb", "2gb", "2gb", "2gb"], "1gb late"),
            (["2gb", "1gb", "2gb", "2gb"], ""),
            (["1gb", "1gb", "3gb", "3gb"], "kept"),
            (["2gb", "1gb", "3gb", "3gb"], "refused"),
            (["1gb", "1gb", "", "3gb"], ""),
        ] {
            assert_eq!(outcome(MAXMEMORY, values), expected, "{values:?}");
        }
    }

    #[test]
    fn a_deleted_setting_returns_to_the_shipped_value_unless_an_operator_has_changed_it() {
        for (name, values, expected) in [
            ("appendfsync", ["always", "", "", ""], "always"),
            ("appendfsync", ["always", "", "no", ""], "refused"),
            (
                "appendfsync",
                ["", "everysec", "everysec", ""],
                "always, unset",
            ),
            ("appendfsync", ["", "always", "no", ""], ""),
            ("maxclients", ["", "500", "500", ""], "10000, unset"),
            ("hz", ["", "20", "20", ""], "unset"),
        ] {
            assert_eq!(outcome(name, values), expected, "{values:?}");
        }
    }
}
