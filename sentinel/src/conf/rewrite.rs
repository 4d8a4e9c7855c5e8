//! The durable state as the lines of a file.
//!
//! [`lines`] returns them in the order in which Redis writes them. [`super::merge`] merges them
//! into the existing file, so that the operator's comments and order survive. Redis Sentinel must
//! still be able to read the file, so extensions are written as comments that only this crate reads
//! ([`hidden_words`]).

use codis_core::addr::Addr;
use codis_sentinel_proto::persist::{PersistedMaster, Snapshot};
use codis_sentinel_proto::settings::MasterSettings;

use super::table::{self, Setting, as_yes_no};
use super::{Config, DEFAULT_SCRIPT, Globals, Server, options, users};
use crate::acl::Users;
use codis_core::lex::{quote, quote_always, quote_inside, split_text};

/// The prefix of a comment that holds an extension.
const HIDDEN: &str = "# codis-ha ";

/// The directives that only this crate knows, besides [`table::EXTENSIONS`].
const EXTENSIONS: &[&str] = &[
    DEFAULT_SCRIPT,
    "epoch-floor",
    "forgotten-sentinel",
    "in-sync-set",
    "known-host",
    "metrics-bind",
    "metrics-port",
    "rejoining",
    "replica-lag",
];

/// The kind of file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    /// The operator's file, which Redis Sentinel must be able to read.
    Operator,
    /// The state file in `--state-dir`.
    State,
}

/// One line that the file must hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Line {
    /// The words after `sentinel`, or all words of a server directive.
    words: Vec<String>,
    kind: Kind,
    /// It has the default value: it is kept if present, but not added.
    only_if_present: bool,
    /// Values are in quotes even when they need none, as Redis writes some.
    quoted: bool,
}

/// The kind of a directive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Sentinel,
    /// Known to this crate alone.
    Extension,
    Server,
}

impl Line {
    pub(super) fn new<const N: usize>(words: [&str; N]) -> Self {
        Self {
            words: words.iter().map(|&w| w.to_owned()).collect(),
            kind: Kind::Sentinel,
            only_if_present: false,
            quoted: false,
        }
    }

    /// A line of a server directive.
    pub(super) fn server(key: &str, values: Vec<String>) -> Self {
        let mut line = Self::new([key]);
        line.words.extend(values);
        line.kind = Kind::Server;
        line
    }

    pub(super) fn optional(mut self, is_default: bool) -> Self {
        self.only_if_present = is_default;
        self
    }

    /// A line that only this crate knows: in the operator's file it is a comment.
    pub(super) fn extension(mut self) -> Self {
        self.kind = Kind::Extension;
        self
    }

    pub(super) fn quoted(mut self) -> Self {
        self.quoted = true;
        self
    }

    /// Returns the line with a word prepended, for the state file.
    pub(super) fn prefixed(&self, word: &str) -> Self {
        let mut line = self.clone();
        line.words.insert(0, word.to_owned());
        line.kind = Kind::Extension;
        line
    }

    /// Returns the line with another keyword.
    pub(super) fn renamed(&self, keyword: &str) -> Self {
        let mut line = self.clone();
        if let Some(first) = line.words.first_mut() {
            first.replace_range(.., keyword);
        }
        line
    }

    pub(super) fn words(&self) -> &[String] {
        &self.words
    }

    pub(super) fn is_server(&self) -> bool {
        self.kind == Kind::Server
    }

    pub(super) fn is_only_if_present(&self) -> bool {
        self.only_if_present
    }

    /// Returns the line's text in a file.
    pub(super) fn text(&self, form: Form) -> String {
        let prefix = match self.kind {
            Kind::Server => None,
            Kind::Extension if form == Form::Operator => Some(HIDDEN.trim_end().to_owned()),
            Kind::Extension | Kind::Sentinel => Some("sentinel".to_owned()),
        };
        let word = |(index, word): (usize, &String)| match (self.quoted, index) {
            (true, 1..) => quote_always(word),
            (false, 1..) => quote_inside(word),
            (_, 0) => quote(word),
        };
        let words = self.words.iter().enumerate().map(word);
        let all: Vec<String> = prefix.into_iter().chain(words).collect();
        all.join(" ")
    }
}

/// The words of an extension hidden in a comment, as they would follow `sentinel`.
pub(crate) fn hidden_words(line: &str) -> Option<Vec<String>> {
    let words = split_text(line.strip_prefix(HIDDEN)?)?;
    let keyword = words.first()?.as_str();
    let is_setting = table::EXTENSIONS.iter().any(|it| it.name == keyword);
    let known = is_setting || EXTENSIONS.contains(&keyword);
    let is_whole = match keyword {
        "replica-lag" => words.len() == 5,
        _ => matches!(words.len(), 2 | 3),
    };
    (known && is_whole).then_some(words)
}

/// A directive and how to read its value from a struct.
type Named<S, T> = (&'static str, fn(&S) -> T);

/// The contents of a file besides the machine's state.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    /// The kind of file.
    pub form: Form,
    /// The server directives, for the operator's file.
    pub server: Server,
    /// The directives of the operator's file, for the state file.
    pub said: Vec<Line>,
    /// The users that the operator's file defines, for the state file.
    pub declared_users: Option<Users>,
}

impl Written {
    /// All lines of the file.
    pub(crate) fn lines(&self, snapshot: &Snapshot, globals: &Globals, who: &Users) -> Vec<Line> {
        let mut out = match self.form {
            Form::Operator => options::lines(&self.server),
            Form::State => self.said.clone(),
        };
        // Users of an ACL file are written there, by ACL SAVE.
        if self.server.acl.file.is_none() && self.declared_users.as_ref() != Some(who) {
            out.extend(users::lines(who));
        }
        out.extend(lines(snapshot, globals));
        out
    }
}

/// All `sentinel` lines of a state, in the order in which Redis writes them.
pub(crate) fn lines(snapshot: &Snapshot, globals: &Globals) -> Vec<Line> {
    let mut out = vec![Line::new(["myid", snapshot.myid.as_str()])];
    let (switches, texts) = (switch_lines(globals), text_lines(globals));
    out.extend(switches);
    for (name, master) in &snapshot.masters {
        master_lines(&mut out, name, master);
    }
    let epoch = snapshot.current_epoch.to_string();
    out.push(Line::new(["current-epoch", &epoch]));
    out.extend(texts);
    if snapshot.rejoining {
        out.push(Line::new(["rejoining", "yes"]).extension());
    }
    for (host, ip) in &snapshot.hosts {
        out.push(Line::new(["known-host", host, &ip.to_string()]).extension());
    }
    for (name, floor) in &snapshot.epoch_floors {
        // A monitored master's config epoch already implies its floor.
        let master = snapshot.masters.get(name);
        if master.is_some_and(|master| master.config_epoch == *floor) {
            continue;
        }
        out.push(Line::new(["epoch-floor", name, &floor.to_string()]).extension());
    }
    out
}

fn switch_lines(globals: &Globals) -> Vec<Line> {
    let default = Globals::default();
    let switches: [Named<Globals, bool>; 3] = [
        ("deny-scripts-reconfig", |g| g.deny_scripts_reconfig),
        ("resolve-hostnames", |g| g.resolve_hostnames),
        ("announce-hostnames", |g| g.announce_hostnames),
    ];
    let line = |(name, read): Named<Globals, bool>| {
        let line = Line::new([name, &as_yes_no(&read(globals))]);
        line.optional(read(globals) == read(&default))
    };
    switches.into_iter().map(line).collect()
}

fn text_lines(globals: &Globals) -> Vec<Line> {
    let port = globals.announce_port.to_string();
    let texts = [
        ("announce-ip", globals.announce_ip.as_ref()),
        ("announce-port", Some(&port).filter(|port| *port != "0")),
        ("sentinel-user", globals.sentinel_user.as_ref()),
        ("sentinel-pass", globals.sentinel_pass.as_ref()),
    ];
    let line = |(name, value): (&str, Option<&String>)| {
        let line = Line::new([name, value?]);
        let is_ip = name == "announce-ip";
        Some(if is_ip { line.quoted() } else { line })
    };
    let metrics_port = globals.metrics_port.to_string();
    let extensions = [
        ("metrics-bind", globals.metrics_bind.as_ref()),
        (
            "metrics-port",
            Some(&metrics_port).filter(|port| *port != "0"),
        ),
    ];
    let extension =
        |(name, value): (&str, Option<&String>)| Some(Line::new([name, value?]).extension());
    let extensions = extensions.into_iter().filter_map(extension);
    texts
        .into_iter()
        .filter_map(line)
        .chain(extensions)
        .collect()
}

/// Returns the lines of all settings that differ from their defaults.
pub(super) fn setting_lines_of(config: &Config) -> Vec<Line> {
    let mut out = Vec::new();
    if let Some(myid) = &config.myid {
        out.push(Line::new(["myid", myid.as_str()]));
    }
    out.extend(switch_lines(&config.globals));
    out.extend(text_lines(&config.globals));
    for (name, master) in &config.masters {
        out.push(monitor_line(name, master));
        setting_lines(&mut out, name, &master.settings);
        extension_lines(&mut out, name, &master.settings);
        rename_lines(&mut out, name, &master.settings);
    }
    out.retain(|line| !line.only_if_present);
    out
}

fn master_lines(out: &mut Vec<Line>, name: &str, master: &PersistedMaster) {
    let PersistedMaster {
        settings,
        config_epoch,
        leader_epoch,
        replicas,
        replica_lags,
        sentinels,
        forgotten,
        ..
    } = master;
    out.push(monitor_line(name, master));
    setting_lines(out, name, settings);
    extension_lines(out, name, settings);
    out.push(Line::new(["config-epoch", name, &config_epoch.to_string()]));
    out.push(Line::new(["leader-epoch", name, &leader_epoch.to_string()]));
    if let Some(set) = &master.in_sync {
        out.push(Line::new(["in-sync-set", name, &set.to_string()]).extension());
    }
    let port = |addr: &Addr| addr.port().to_string();
    for addr in replicas {
        out.push(Line::new(["known-replica", name, addr.host(), &port(addr)]));
    }
    for (addr, bytes) in replica_lags {
        let (port, bytes) = (port(addr), bytes.to_string());
        out.push(Line::new(["replica-lag", name, addr.host(), &port, &bytes]).extension());
    }
    for (id, addr) in sentinels {
        let (host, port) = (addr.host(), port(addr));
        out.push(Line::new([
            "known-sentinel",
            name,
            host,
            &port,
            id.as_str(),
        ]));
    }
    for id in forgotten {
        out.push(Line::new(["forgotten-sentinel", name, id.as_str()]).extension());
    }
    rename_lines(out, name, settings);
}

fn monitor_line(name: &str, master: &PersistedMaster) -> Line {
    let (addr, quorum) = (&master.addr, master.quorum.to_string());
    let port = addr.port().to_string();
    Line::new(["monitor", name, addr.host(), &port, &quorum])
}

fn rename_lines(out: &mut Vec<Line>, name: &str, settings: &MasterSettings) {
    for (old, new) in &settings.renamed_commands {
        out.push(Line::new(["rename-command", name, old, new]));
    }
}

/// Adds the settings of Redis Sentinel that differ from their defaults.
fn setting_lines(out: &mut Vec<Line>, name: &str, settings: &MasterSettings) {
    let changed = |setting: Setting| {
        Some(setting_line(&setting, name, settings)).filter(|line| !line.only_if_present)
    };
    out.extend(table::STANDARD.into_iter().filter_map(changed));
    let texts = [
        ("notification-script", &settings.notification_script),
        ("client-reconfig-script", &settings.client_reconfig_script),
        ("auth-pass", &settings.auth_pass),
        ("auth-user", &settings.auth_user),
    ];
    for (key, value) in texts {
        if let Some(value) = value {
            out.push(Line::new([key, name, value]));
        }
    }
    out.extend(changed(table::REBOOT));
}

fn extension_lines(out: &mut Vec<Line>, name: &str, settings: &MasterSettings) {
    let line = |setting| setting_line(setting, name, settings).extension();
    out.extend(table::EXTENSIONS.iter().map(line));
}

fn setting_line(setting: &Setting, name: &str, settings: &MasterSettings) -> Line {
    let value = (setting.get)(settings);
    let is_default = value == (setting.get)(&MasterSettings::default());
    Line::new([setting.name, name, &value]).optional(is_default)
}

#[cfg(test)]
mod tests;
