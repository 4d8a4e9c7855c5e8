//! The operator's settings: a file in the format of redis.conf, the files that it includes, and the
//! options of the command line. They are read only to identify the server, which itself reads and
//! validates them all.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use codis_core::addr::Addr;
use codis_core::lex;
use codis_runtime::config::{TEXT_MAX, Text};

use crate::decide::Role;
use crate::endpoint::Endpoint;

/// The maximum nesting depth of `include`.
const INCLUDE_DEPTH_MAX: usize = 16;
/// The names of the setting that makes a server a replica.
const ROLE: [&str; 2] = ["replicaof", "slaveof"];
/// The characters that make the path of an `include` a pattern. A pattern without a match is not an
/// error.
pub(crate) const WILDCARDS: [char; 3] = ['*', '?', '['];
/// The settings whose one value is a password.
const PASSWORDS: [&str; 5] = [
    "masterauth",
    "primaryauth",
    "requirepass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
];
/// The default of `dbfilename`.
pub(crate) const SNAPSHOT_DEFAULT: &str = "dump.rdb";
/// The name of the command line in error messages.
const COMMAND_LINE: &str = "command line";

/// The settings of a server, in the order in which they apply.
#[derive(Debug)]
pub(crate) struct Operator {
    /// The path of the main file.
    pub file: PathBuf,
    lines: Vec<Line>,
    /// The first file that Redis could not read: it has a byte order mark, or is in UTF-16.
    marked: Option<PathBuf>,
    /// The base of relative paths. `dir` changes it, as in Redis.
    dir: PathBuf,
}

#[derive(Debug)]
struct Line {
    origin: String,
    number: usize,
    text: String,
    /// The name in lower case, then the values.
    words: Vec<String>,
}

impl Line {
    fn place(&self) -> String {
        format!("{}, line {}", self.origin, self.number)
    }

    fn values(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }

    /// Refuses a malformed line with a password, which the server would quote in its error.
    fn check_password(&self) -> anyhow::Result<()> {
        let first = self.words.first().map_or("", String::as_str);
        match PASSWORDS.into_iter().find(|name| first.starts_with(name)) {
            Some(name) if name != first || self.values().len() != 1 => {
                bail!("{}: expected {name} \"PASSWORD\"", self.place())
            }
            _ => Ok(()),
        }
    }
}

impl Operator {
    /// Reads a file, what it includes, and the lines of the command line.
    ///
    /// # Errors
    /// A file cannot be read, or a line has a quote that is not closed.
    pub(crate) fn read(file: &Path, lines: &str) -> anyhow::Result<Self> {
        let mut operator = Self {
            file: file.to_owned(),
            lines: Vec::new(),
            marked: None,
            dir: std::env::current_dir().context("read the working directory")?,
        };
        operator.include(file, 0).with_context(|| {
            format!("cannot read the settings of the server, {}", file.display())
        })?;
        operator.text(COMMAND_LINE, lines, 0)?;
        Ok(operator)
    }

    /// Adds the lines of a file.
    fn include(&mut self, file: &Path, depth: usize) -> anyhow::Result<()> {
        let text = Text::load(file, TEXT_MAX)?;
        if self.marked.is_none() && text.is_marked() {
            self.marked = Some(file.to_owned());
        }
        self.text(&file.display().to_string(), &text.lossy(), depth)
    }

    fn text(&mut self, origin: &str, text: &str, depth: usize) -> anyhow::Result<()> {
        for (index, text) in text.lines().enumerate() {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let mut line = Line {
                origin: origin.to_owned(),
                number: index + 1,
                text: text.to_owned(),
                words: Vec::new(),
            };
            let Some(words) = lex::split_text(text) else {
                bail!(
                    "{}: a quote is not closed, or not followed by a space",
                    line.place()
                );
            };
            line.words = words;
            if let Some(name) = line.words.first_mut() {
                name.make_ascii_lowercase();
            }
            line.check_password()?;
            match (line.words.first().map(String::as_str), line.values()) {
                (Some("include"), [path]) => self.follow(&line, path, depth)?,
                (Some("dir"), [dir]) => {
                    self.dir = self.dir.join(dir);
                    self.lines.push(line);
                }
                _ => self.lines.push(line),
            }
        }
        Ok(())
    }

    /// Adds the files that an `include` names, which may be a pattern.
    fn follow(&mut self, line: &Line, path: &str, depth: usize) -> anyhow::Result<()> {
        let place = line.place();
        if depth >= INCLUDE_DEPTH_MAX {
            bail!("{place}: files include each other too deeply");
        }
        if !path.contains(WILDCARDS) {
            let path = self.dir.join(path);
            let read = self.include(&path, depth + 1);
            return read.with_context(|| format!("{place}: include {}", path.display()));
        }
        let pattern = Path::new(&glob::Pattern::escape(&self.dir.to_string_lossy())).join(path);
        let found = glob::glob(&pattern.to_string_lossy()).with_context(|| place.clone())?;
        for path in found.flatten() {
            let read = self.include(&path, depth + 1);
            read.with_context(|| format!("{place}: include {}", path.display()))?;
        }
        Ok(())
    }

    /// Returns the effective line of a setting with these names, which is the last one.
    fn line(&self, names: &[&str]) -> Option<&Line> {
        let is_named = |line: &&Line| {
            let name = line.words.first();
            name.is_some_and(|name| names.contains(&name.as_str()))
        };
        self.lines.iter().rev().find(is_named)
    }

    /// Returns the value of a single-word setting; `None` if it is empty or not set.
    pub(crate) fn value(&self, names: &[&str]) -> Option<&str> {
        let value = self.line(names)?.values().first()?;
        (!value.is_empty()).then_some(value)
    }

    /// All settings, with those of included files.
    pub(crate) fn flattened(&self) -> String {
        let lines: Vec<&str> = self.lines.iter().map(|line| &*line.text).collect();
        lines.join("\n")
    }

    /// Parses a port setting; `None` if it is 0 or not set.
    fn port(&self, names: &[&str]) -> anyhow::Result<Option<u16>> {
        let Some((line, value)) = self.line(names).zip(self.value(names)) else {
            return Ok(None);
        };
        let port: u16 = value.parse().map_err(|_| {
            let name = &line.words[0];
            anyhow!(
                "{}: {name} {value}: expected a port, 0 to 65535",
                line.place()
            )
        })?;
        Ok((port > 0).then_some(port))
    }

    /// Returns true with `tls-replication yes`.
    pub(crate) fn replicates_over_tls(&self) -> bool {
        let value = self.value(&["tls-replication"]);
        value.is_some_and(|it| it.eq_ignore_ascii_case("yes"))
    }

    /// Returns the address under which sentinels and replicas know the server.
    ///
    /// # Errors
    /// A port is invalid.
    pub(crate) fn endpoint(&self) -> anyhow::Result<Endpoint> {
        let announced = self.port(&["replica-announce-port", "slave-announce-port"])?;
        let plain = match self.line(&["port"]) {
            Some(_) => self.port(&["port"])?,
            None => Some(6379),
        };
        let by_tls = self.replicates_over_tls() || plain.is_none();
        let tls = self.port(&["tls-port"])?.filter(|_| by_tls);
        let host = self.value(&["replica-announce-ip", "slave-announce-ip"]);
        let hosts = self.line(&["bind"]).map(Line::values).unwrap_or_default();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let bound = Endpoint::new(&hosts, tls.or(plain).unwrap_or_default());
        Ok(bound.announced_as(host, announced))
    }

    /// The role in the file, for a server that was never started.
    ///
    /// # Errors
    /// `replicaof` has no valid address.
    pub(crate) fn role(&self) -> anyhow::Result<Role> {
        let Some(line) = self.line(&["replicaof", "slaveof"]) else {
            return Ok(Role::Master);
        };
        let role = Role::of_values(line.values());
        role.ok_or_else(|| anyhow!("{}: {}: expected host and port", line.place(), line.text))
    }

    /// Returns true if the file sets a role, which this start must override.
    pub(crate) fn has_role(&self) -> bool {
        self.line(&ROLE).is_some()
    }

    /// Returns false if `save ""` turns periodic snapshots off.
    pub(crate) fn saves(&self) -> bool {
        self.line(&["save"]).is_none() || self.value(&["save"]).is_some()
    }

    /// Returns the name of the snapshot file.
    pub(crate) fn snapshot_name(&self) -> &str {
        self.value(&["dbfilename"]).unwrap_or(SNAPSHOT_DEFAULT)
    }

    /// `dir`, and where it is set.
    pub(crate) fn dir(&self) -> Option<(&Path, String)> {
        let line = self.line(&["dir"])?;
        Some((Path::new(line.values().first()?), line.place()))
    }

    /// Returns the working directory of the server, which has its data.
    pub(crate) fn data_dir<'a>(&'a self, state_dir: &'a Path) -> &'a Path {
        let dir = self.dir().map(|(dir, _)| dir);
        dir.filter(|dir| dir.is_absolute()).unwrap_or(state_dir)
    }

    /// Returns the values of each line of a setting that can have several.
    pub(crate) fn all_values(&self, name: &str) -> impl Iterator<Item = &[String]> {
        let is_named = move |line: &&Line| line.words.first().is_some_and(|it| it == name);
        self.lines.iter().filter(is_named).map(Line::values)
    }

    /// Iterates over the passwords in the `user` line of the default user.
    pub(crate) fn default_passwords(&self) -> impl Iterator<Item = &str> {
        let lines = self.all_values("user");
        let own = lines.filter(|it| it.first().is_some_and(|name| name == "default"));
        own.flatten().filter_map(|rule| rule.strip_prefix('>'))
    }

    /// The settings for a start in `role`. Redis must not read the `replicaof` of a server that has
    /// since become a master: a later `slaveof no one` clears only the host, and the server would
    /// copy whatever listens on that port of its own host.
    pub(crate) fn lines_for(&self, role: &Role) -> String {
        if *role != Role::Master || !self.has_role() {
            return self.to_lines();
        }
        let is_role = |line: &&Line| line.words.first().is_some_and(|it| ROLE.contains(&&**it));
        let kept = self.lines.iter().filter(|line| !is_role(line));
        let kept: String = kept.map(|line| format!("{}\n", line.text)).collect();
        let file = self.file.display();
        format!("# The text of {file} is included here without its replicaof.\n{kept}")
    }

    /// Checks that [`Self::lines_for`] can pass on every line unchanged.
    pub(crate) fn check_copy(&self, role: &Role) -> anyhow::Result<()> {
        let is_damaged = |line: &&Line| line.text.contains(char::REPLACEMENT_CHARACTER);
        match (self.lines.iter().find(is_damaged), self.line(&ROLE)) {
            (Some(line), Some(follows)) if *role == Role::Master => bail!(
                "{} is not UTF-8, so the file cannot be passed on without its replicaof: this \
                 server is a master now, so remove {}",
                line.place(),
                follows.place()
            ),
            _ => Ok(()),
        }
    }

    /// The settings as lines that Redis reads: the file by `include`, and the command line.
    pub(crate) fn to_lines(&self) -> String {
        let from_options = |line: &&Line| line.origin == COMMAND_LINE;
        let text = |line: &Line| format!("{}\n", line.text);
        let file = self.file.to_string_lossy();
        let reason = match &self.marked {
            Some(marked) => format!("{} has a byte order mark or is in UTF-16", marked.display()),
            None if file.contains(WILDCARDS) => "`include` treats its path as a pattern".to_owned(),
            None => {
                let options: String = self.lines.iter().filter(from_options).map(text).collect();
                return format!("include {}\n{options}", lex::quote(&file));
            }
        };
        let all: String = self.lines.iter().map(text).collect();
        format!("# The text of {file} is included here, because {reason}.\n{all}")
    }
}

impl Role {
    /// The values of `replicaof`; `no one` is a master.
    pub(crate) fn of_values(values: &[String]) -> Option<Self> {
        let [host, port] = values else { return None };
        if host.eq_ignore_ascii_case("no") && port.eq_ignore_ascii_case("one") {
            return Some(Self::Master);
        }
        let port: u16 = port.parse().ok()?;
        (port > 0 && !host.is_empty()).then(|| Self::ReplicaOf(Addr::new(host, port)))
    }
}

#[cfg(test)]
mod tests;
