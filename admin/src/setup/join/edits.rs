//! Decides what happens to a file that an operator may have edited. Nothing here does I/O.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use codis_core::{lex, server_settings};
use codis_runtime::config::Text;
use toml::de::DeTable;

use super::record::Record;
use crate::setup::files::{FOLLOWER_VARIABLES, File, HEADER, packaged};
use crate::setup::secrets::{Secret, digest, normalized};

/// What happens to one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Same,
    Write,
    /// The folder has all its edits, so it is set aside and written.
    Adopt,
    /// It was edited, and lacks no change of the description.
    Keep,
    /// It was edited, and the newer version goes beside it.
    Offer,
    /// It is from neither the packages nor `join`, on a host that has not joined.
    Foreign,
}

/// A key and its value, whatever their spelling in the file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Setting {
    pub key: String,
    pub value: String,
}

/// What the host has at the path of a file.
#[derive(Clone, Copy)]
pub(crate) struct Present<'a> {
    pub bytes: &'a [u8],
    /// `FILE.new` exists.
    pub is_offered: bool,
}

impl Action {
    pub(crate) const fn writes(self) -> bool {
        matches!(self, Self::Write | Self::Adopt)
    }
}

impl Setting {
    fn new(key: &str, value: &str) -> Self {
        Self {
            key: key.to_owned(),
            value: value.to_owned(),
        }
    }

    pub(super) fn digest(&self) -> String {
        format!(
            "{:.16}",
            digest(format!("{}\n{}", self.key, self.value).as_bytes())
        )
    }
}

/// Returns the settings of a file. Those of an unknown format are its lines, with empty keys.
pub(crate) fn settings(path: &str, bytes: &[u8]) -> BTreeSet<Setting> {
    let text = Text::decode(bytes).lossy();
    if let Some(table) = DeTable::parse(&text)
        .ok()
        .filter(|_| path.ends_with(".toml"))
    {
        let entries = table.get_ref().iter().map(|(key, value)| {
            let written = text.get(value.span()).unwrap_or_default();
            Setting::new(key.get_ref(), value.get_ref().as_str().unwrap_or(written))
        });
        return entries.collect();
    }
    let lines = text.lines().map(str::trim);
    let lines = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
    if path.starts_with("/etc/codis/server/") || path.ends_with("/sentinel.conf") {
        lines.flat_map(directive).collect()
    } else if path.starts_with("/etc/default/") || path.ends_with(".env") {
        lines.flat_map(variable).collect()
    } else {
        lines.map(|it| Setting::new("", it)).collect()
    }
}

fn directive(line: &str) -> Vec<Setting> {
    let words = lex::split_text(line).unwrap_or_default();
    let is_long = words
        .first()
        .is_some_and(|it| it.eq_ignore_ascii_case("sentinel"));
    let Some((key, value)) = words.split_at_checked(1 + usize::from(is_long)) else {
        return vec![Setting::new("", line)];
    };
    let (key, value) = (key.join(" ").to_ascii_lowercase(), value.join(" "));
    match server_settings::parse(&key, &value) {
        Ok(values) => values.iter().map(|it| Setting::new(it.0, it.1)).collect(),
        Err(_) => vec![Setting { key, value }],
    }
}

/// Each flag in `OPTIONS` is a setting.
fn variable(line: &str) -> Vec<Setting> {
    let line = line.strip_prefix("export ").unwrap_or(line);
    let (name, value) = line.split_once('=').unwrap_or(("", line));
    let value = value.trim().trim_matches(['"', '\'']);
    if name != "OPTIONS" {
        return Vec::from_iter((!value.is_empty()).then(|| Setting::new(name.trim(), value)));
    }
    let flags = format!(" {value}");
    let flags = flags
        .split(" --")
        .map(str::trim)
        .filter(|it| !it.is_empty());
    let flags = flags.map(|it| it.split_once(['=', ' ']).unwrap_or((it, "")));
    flags.map(|it| Setting::new(it.0, it.1)).collect()
}

pub(crate) fn digests(path: &str, text: &str) -> BTreeSet<String> {
    settings(path, text.as_bytes())
        .iter()
        .map(Setting::digest)
        .collect()
}

/// Returns the keys in which an operator's version differs from all that `join` would write.
pub(crate) fn edited_keys(file: &File, present: &[u8], record: &Record) -> BTreeSet<String> {
    let (own, new) = (
        settings(&file.path, present),
        settings(&file.path, file.text.as_bytes()),
    );
    let base = record.base(&file.path);
    let added = own.difference(&new);
    let added = added.filter(|it| !base.contains(&it.digest()));
    let deleted = new.difference(&own).filter(|it| {
        base.contains(&it.digest())
            && own
                .iter()
                .all(|other| other.key != it.key || it.key.is_empty())
    });
    added.chain(deleted).map(|it| it.key.clone()).collect()
}

pub(crate) fn action(file: &File, present: Option<Present<'_>>, record: &Record) -> Action {
    let Some(Present { bytes, is_offered }) = present else {
        return Action::Write;
    };
    let (written, path) = (record.files.get(&file.path), file.path.as_str());
    if bytes == file.text.as_bytes() {
        return Action::Same;
    } else if packaged(path).is_some_and(|it| it.as_bytes() == bytes)
        || written.is_some_and(|all| all.contains(&digest(bytes)))
    {
        return Action::Write;
    } else if record.name.is_none() {
        return Action::Foreign;
    }
    let is_current = written.and_then(|it| it.last()) == Some(&digest(file.text.as_bytes()));
    let kept = if is_current {
        Action::Keep
    } else {
        Action::Offer
    };
    if !file.text.starts_with(HEADER) {
        let is_equal = normalized(&Text::decode(bytes).lossy()) == file.text.trim();
        return if is_equal { Action::Adopt } else { kept };
    }
    let (own, new) = (settings(path, bytes), settings(path, file.text.as_bytes()));
    let is_due = !is_current || is_offered;
    if is_due && edited_keys(file, bytes, record).is_empty() {
        return Action::Adopt;
    }
    let base = record.base(path);
    let mut lacking = new
        .difference(&own)
        .filter(|it| !base.contains(&it.digest()));
    let mut stale = own
        .difference(&new)
        .filter(|it| base.contains(&it.digest()));
    let is_behind = lacking.next().is_some() || stale.next().is_some();
    if is_behind { kept } else { Action::Keep }
}

/// Says where the edits of a file belong in the folder.
pub(crate) fn advice(path: &str, keys: &BTreeSet<String>) -> String {
    if let Some(extra) = Secret::EXTRAS.into_iter().find(|it| it.on_host() == path) {
        return format!("copy it into the folder as {}", extra.file_name());
    }
    let table = match path {
        FOLLOWER_VARIABLES => "backup",
        "/etc/default/codis-fe" => "page",
        "/etc/codis/proxy.toml" => "proxy",
        "/etc/codis/dashboard.toml" => "dashboard",
        "/etc/codis/sentinel.conf" => "sentinel",
        _ if path.starts_with("/etc/codis/server/") => "server",
        _ => "",
    };
    let step = |key: &String| match key.as_str() {
        "proxy_acl_file" => Some("copy its proxy_acl_file into the folder as users.acl".to_owned()),
        "users" => Some("copy its file of --users into the folder as web-users".to_owned()),
        "sentinel deny-scripts-reconfig" | "sentinel_notification_script" => {
            Some("copy /etc/codis/alerts.conf of a sentinel into the folder".to_owned())
        }
        "maxmemory" => Some("set maxmemory in [cluster] of cluster.toml".to_owned()),
        "CODIS_SERVER_PROGRAM" => Some("set `program` in [server] of cluster.toml".to_owned()),
        "CODIS_ADMIN_AUTH"
        | "CODIS_PRODUCT_AUTH"
        | "CODIS_DASHBOARD"
        | "sentinel sentinel-pass" => Some(format!("delete {key}, because the bundle sets it")),
        _ if key.starts_with("AWS_") => Some(format!("put {key} into bucket.env in the folder")),
        _ if key.is_empty() || table.is_empty() => None,
        _ => Some(format!("move {key} into [{table}] of cluster.toml")),
    };
    let steps = BTreeSet::from_iter(keys.iter().filter_map(step));
    Vec::from_iter(steps).join("; ")
}
