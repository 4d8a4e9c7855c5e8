//! Reads the tables of the programs, and `[backup]`.

use std::path::{Component, Path};

use toml::de::{DeTable, DeValue};

use super::{Reader, Value, word};
use crate::apply::cluster::{Backup, Host};
use crate::apply::settings::{self, Program, Settings, Table, rules};
use crate::command::Keep;

/// The follower's unit cannot write there, or loses what it writes.
const NO_TARGETS: [&str; 10] = [
    "/boot",
    "/dev",
    "/etc",
    "/home",
    "/root",
    "/run",
    "/tmp",
    "/usr",
    "/var/lib/codis",
    "/var/tmp",
];

impl Reader<'_> {
    /// Reads the tables in `parent`, which is the root or one of `[[hosts]]`.
    pub(super) fn settings(&mut self, parent: &DeTable<'_>, is_of_host: bool) -> Settings {
        let mut settings = Settings::default();
        for program in Program::ALL {
            let name = program.as_str();
            let Some(value) = parent.get(name) else {
                continue;
            };
            let form = format!("`{name}` must be a table, with single brackets: [{name}]");
            let table = self.or_problem(value.get_ref().as_table(), value, &form);
            let table = table.map(|it| self.table(program, it, is_of_host));
            (settings.0).extend(table.filter(|it| !it.is_empty()).map(|it| (program, it)));
        }
        settings
    }

    fn table(&mut self, program: Program, written: &DeTable<'_>, is_of_host: bool) -> Table {
        let mut table = Table::new();
        for (at, value) in written {
            let key = at.get_ref().to_ascii_lowercase();
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            if self.is_misplaced(at, &key) {
                continue;
            } else if key.is_empty() || !key.chars().all(is_plain) {
                self.problem(at, "invalid key: expected letters, digits and `-_.`");
                continue;
            }
            let form = format!(
                "`{key}` must be a whole number, true, false, or one line of text in quotes"
            );
            let converted = setting(value)
                .filter(|it| program.has_directives() || !matches!(it, settings::Value::List(_)));
            let Some(value) = self.or_problem(converted, value, &form) else {
                continue;
            };
            if let Some(problem) = rules::problem(program, &key, &value, is_of_host) {
                self.problem(at, problem);
            } else if table.insert(key.clone(), value).is_some() {
                self.problem(at, format!("`{key}` is set twice"));
            }
        }
        table
    }

    pub(super) fn backup(&mut self, value: &Value<'_>, hosts: &[Host]) -> Option<Backup> {
        const FORM: &str = "[backup] needs a `target`";
        let table = self.or_problem(value.get_ref().as_table(), value, FORM)?;
        self.check_keys(table, &["target", "keep", "host", "adopt"]);
        let keep = table.get("keep").and_then(|value| {
            let keep = word(value).filter(|it| it.parse::<Keep>().is_ok() && !it.contains(' '));
            let text = "`keep` must be a time such as \"7d\", or a number of backups";
            self.or_problem(keep, value, text)
        });
        let host = table.get("host").and_then(|value| {
            let host = word(value).and_then(|text| hosts.iter().find(|it| it.is_named(&text)));
            let text = "`host` must be the address or the name of one of [[hosts]]";
            self.or_problem(host.map(|it| it.address), value, text)
        });
        let at = self.or_problem(table.get("target"), value, FORM)?;
        let target = word(at).unwrap_or_default();
        if let Some(problem) = target_problem(&target) {
            self.problem(at, problem);
        }
        Some(Backup {
            target: target.trim_end_matches('/').to_owned(),
            keep,
            host,
            adopts: self.flag(table, "adopt").unwrap_or(false),
        })
    }
}

fn setting(value: &Value<'_>) -> Option<settings::Value> {
    let line = |it: &Value<'_>| word(it).filter(|it| !it.contains(char::is_control));
    Some(match value.get_ref() {
        DeValue::Boolean(flag) => settings::Value::Flag(*flag),
        DeValue::Integer(_) => settings::Value::Number(word(value)?.parse().ok()?),
        DeValue::Array(items) if !items.is_empty() => {
            settings::Value::List(items.iter().map(line).collect::<Option<_>>()?)
        }
        _ => settings::Value::Text(line(value)?),
    })
}

fn target_problem(target: &str) -> Option<String> {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+= ".contains(c);
    let (path, bucket) = (Path::new(target), target.strip_prefix("s3://"));
    let is_valid = match bucket {
        Some(rest) => rest.starts_with(char::is_alphanumeric),
        None => {
            path.is_absolute()
                && path.parent().is_some()
                && path.components().all(|it| it != Component::ParentDir)
        }
    };
    if !is_valid || !bucket.unwrap_or(target).chars().all(is_plain) {
        return Some(
            "`target` must be s3://BUCKET/PREFIX or an absolute path, of letters, digits, spaces \
             and `/._-+=`"
                .to_owned(),
        );
    }
    let closed = NO_TARGETS.iter().find(|it| path.starts_with(it))?;
    Some(format!(
        "`target` must be outside {closed}, as /var/backups/codis is"
    ))
}
