//! Finds the processes that have not read their files. Nothing here does I/O.

use std::collections::BTreeSet;

use codis_core::server_settings::Setting;
use serde::{Deserialize, Serialize};

use super::edits::settings;
use crate::apply::settings::shipped_directives;
use crate::setup::files::{File, Installation, SENTINEL_UNIT, SERVER_VARIABLES};
use crate::setup::secrets::digest;

/// The settings that `join` changes in a running server or sentinel.
const PASSWORDS: [&str; 3] = ["masterauth", "requirepass", "user"];

/// What a process has read from its files, or would read now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reading {
    /// Identifies the process.
    pub start: String,
    /// The digest of the settings that need a restart. Empty if they are unknown.
    pub fixed: String,
    /// The settings that `apply` changes in the running server, but cannot take back.
    pub live: BTreeSet<String>,
}

/// Iterates over the files that a unit reads at its start.
pub(crate) fn files_of<'a>(
    installation: &'a Installation,
    unit: &'a str,
) -> impl Iterator<Item = &'a File> {
    (installation.files.iter()).filter(move |it| it.is_read_by(unit))
}

impl Reading {
    /// `text` returns the content of a file.
    pub(crate) fn of<'a>(
        installation: &'a Installation,
        unit: &'a str,
        text: impl Fn(&'a File) -> &'a [u8],
    ) -> Self {
        let is_server = unit.starts_with("codis-server@");
        let all = files_of(installation, unit).flat_map(|it| settings(&it.path, text(it)));
        let takes_passwords = is_server || unit == SENTINEL_UNIT;
        let is_password = |it: &super::edits::Setting| {
            PASSWORDS.contains(&&*it.key) && (it.key != "user" || it.value.starts_with("default "))
        };
        let all = all.filter(|it| !(takes_passwords && is_password(it)));
        let (live, mut fixed): (Vec<_>, Vec<_>) =
            all.partition(|it| is_server && Setting::find(&it.key).is_ok());
        let shared =
            (installation.files.iter()).filter(|it| is_server && it.path == SERVER_VARIABLES);
        let shared = shared.flat_map(|it| settings(&it.path, text(it)));
        fixed.extend(shared.filter(|it| it.key == "CODIS_SERVER_PROGRAM"));
        let fixed = String::from_iter(fixed.iter().map(|it| it.digest()));
        let live = live.into_iter().map(|it| it.key);
        Self {
            start: String::new(),
            fixed: digest(fixed.as_bytes()),
            live: live
                .filter(|key| shipped_directives().all(|it| it.0 != key))
                .collect(),
        }
    }

    /// Returns true if this process needs a restart for the settings of `files`.
    pub(crate) fn is_outdated(&self, files: &Self) -> bool {
        self.fixed != files.fixed || !self.live.is_subset(&files.live)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::bundle::Bundle;
    use crate::setup::files::render;
    use crate::setup::layout::Layout;
    use crate::setup::layout::tests::{bundle, layout};
    use crate::setup::rotation::{Password, Stage};
    use crate::setup::secrets::Secret;

    /// Returns the units that a change of the description restarts.
    fn restarted(before: &str, after: &str) -> String {
        outdated([before, after].map(|tables| {
            let plain = layout(3);
            let text = plain.wanted.text(&plain.cluster) + tables;
            let text = text.replace("cache = false", &format!("cache = {}", tables == "#"));
            bundle(&Layout::parse(&text).unwrap(), 1)
        }))
    }

    fn outdated(bundles: [Bundle; 2]) -> String {
        let [before, after] = bundles.map(|it| render(&it.layout, &it.host, &it.secrets).unwrap());
        let units = after
            .units
            .iter()
            .map(|it| it.name.as_str())
            .filter(|unit| {
                let [old, new] =
                    [&before, &after].map(|it| Reading::of(it, unit, |it| it.text.as_bytes()));
                old.is_outdated(&new)
            });
        Vec::from_iter(units)
            .join(" ")
            .replace("codis-", "")
            .replace(".service", "")
    }

    #[test]
    fn a_new_password_restarts_no_server_and_no_sentinel() {
        let plain = layout(3);
        let backup = "[backup]\ntarget = '/b'\nhost = '10.0.0.1'";
        let layout = Layout::parse(&(plain.wanted.text(&plain.cluster) + backup)).unwrap();
        let second = |it| Secret::Rotated(it, Stage::Next);
        for (secret, units) in [
            (second(Password::Server), "proxy"),
            (second(Password::Client), "proxy"),
            (second(Password::Sentinel), ""),
            (second(Password::Admin), ""),
            (Secret::Server, "dashboard proxy backup-follower"),
            (Secret::Sentinel, "dashboard proxy"),
            (Secret::Admin, "dashboard fe proxy backup-follower"),
        ] {
            let (before, mut after) = (bundle(&layout, 1), bundle(&layout, 1));
            after.secrets.insert(secret, "new").unwrap();
            assert_eq!(outdated([before, after]), units, "{secret:?}");
        }
    }

    #[test]
    fn only_a_setting_that_no_running_process_takes_restarts_it() {
        const SERVERS: &str = "server@6379 server@6380";
        for (before, after, units) in [
            ("", "", ""),
            ("", "#", "dashboard"),
            ("", "[server]\nhz = 20\nappendfsync = 'always'", ""),
            ("[server]\nmaxclients = 500", "", ""),
            // Only a start lets the cluster relax the replicas.
            ("[server]\nappendfsync = 'always'", "", SERVERS),
            ("[server]\nhz = 20", "", SERVERS),
            ("", "[server]\nio-threads = 2", SERVERS),
            ("", "[server]\nprogram = 'valkey-server'", SERVERS),
            ("", "[proxy]\nsession_break_on_unready = true", ""),
            (
                "",
                "[proxy]\nproxy_allow_monitor = true\n[page]\nncpu = 1",
                "fe proxy",
            ),
        ] {
            assert_eq!(restarted(before, after), units, "{after}");
        }
    }
}
