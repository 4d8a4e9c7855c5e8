//! The `redis.conf` that the server reads and rewrites.
//!
//! It is written anew at each start: the operator's file by `include`, then what the cluster
//! decides. Of what `CONFIG REWRITE` left in it, only the role and the settings in `KEPT` are
//! taken over, and of these only the ones that the operator has not changed since. Everything else
//! there would hide later changes of the operator's file.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use codis_core::lex::{quote, split_text};
use codis_runtime::config::read_text;
use codis_runtime::peer::Login;

use crate::decide::{Before, Role};
use crate::operator::Operator;

/// The name of the file in the state directory.
const FILE: &str = "redis.conf";
/// Its name where [`FILE`] was written by somebody else.
const FILE_BESIDE: &str = "codis-redis.conf";
/// How the file begins; Redis keeps comments.
const HEADER: &str = "# codis-server-start writes this file";
/// Begins a comment with a note for the next start; Redis keeps comments.
const NOTE: &str = "#: ";
/// The note that names the group whose master the server was.
const MASTER_OF: &str = "master-of";
/// The note with the operator's value of a kept setting.
const OPERATOR: &str = "operator";

/// A setting that is changed while the server runs.
struct Kept {
    /// The name that all versions know, then those that a newer server may write.
    names: &'static [&'static str],
    /// What the server has without a value; `None` is an empty one.
    default: Option<&'static str>,
}

/// The dashboard sets the priority to 0 on servers that must not be promoted, and `masterauth` when
/// it makes a server a replica. `appendonly` decides which files have the latest data.
const KEPT: [Kept; 3] = [
    Kept {
        names: &["slave-priority", "replica-priority"],
        default: Some("100"),
    },
    Kept {
        names: &["masterauth", "primaryauth"],
        default: None,
    },
    Kept {
        names: &["appendonly"],
        default: Some("no"),
    },
];

impl Kept {
    const fn name(&self) -> &'static str {
        self.names[0]
    }

    fn of_operator(&self, operator: &Operator) -> Option<String> {
        let value = operator.value(self.names);
        value.or(self.default).map(str::to_owned)
    }
}

/// The state directory of a server.
#[derive(Debug)]
pub struct State {
    dir: PathBuf,
    file: PathBuf,
    /// The lines of the last `redis.conf`, notes included; none before the first start.
    last: Option<Vec<Vec<String>>>,
}

impl State {
    /// Opens the directory, which is made if it is missing.
    ///
    /// # Errors
    /// It cannot be made, or its `redis.conf` cannot be read.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let mut builder = DirBuilder::new();
        let made = builder.recursive(true).mode(0o750).create(dir);
        made.with_context(|| format!("make the state directory {}", dir.display()))?;
        let file = choose_file(dir)?;
        let last = match fs::exists(&file) {
            Ok(false) => None,
            _ => {
                let text = read_text(&file).with_context(|| {
                    let file = file.display();
                    format!("read {file}, which has the last role of the server")
                })?;
                let lines = text
                    .lines()
                    .map(|line| line.strip_prefix(NOTE).unwrap_or(line));
                let lines = lines.filter(|line| !line.starts_with('#'));
                Some(
                    lines
                        .filter_map(split_text)
                        .filter(|words| !words.is_empty())
                        .collect(),
                )
            }
        };
        Ok(Self {
            dir: dir.to_owned(),
            file,
            // A file without a setting is none that a server started with.
            last: last.filter(|lines: &Vec<_>| !lines.is_empty()),
        })
    }

    /// The file that the server reads.
    pub fn file(&self) -> PathBuf {
        self.file.clone()
    }

    /// The values behind the first words of the last line that begins with them.
    fn last_values(&self, names: &[&str]) -> Option<&[String]> {
        let lines = self.last.as_deref().unwrap_or_default();
        lines.iter().rev().find_map(|words| {
            let (name, values) = words.split_first()?;
            let is_named = names.iter().any(|known| known.eq_ignore_ascii_case(name));
            is_named.then_some(values)
        })
    }

    /// What the server was when it ended.
    ///
    /// # Errors
    /// The role in the operator's file names no address.
    pub fn before(&self, operator: &Operator) -> anyhow::Result<Before> {
        if self.last.is_none() {
            return Ok(Before {
                role: operator.role()?,
                is_saved: false,
                master_of: None,
            });
        }
        let saved = self.last_values(&["slaveof", "replicaof"]);
        let master_of = self.last_values(&[MASTER_OF]).and_then(<[String]>::first);
        Ok(Before {
            role: saved.and_then(Role::of_values).unwrap_or(Role::Master),
            is_saved: true,
            master_of: master_of.cloned(),
        })
    }

    /// The value of a kept setting: that of the last run, unless the operator has changed it since.
    fn value(&self, kept: &Kept, operator: Option<&str>) -> Option<String> {
        let notes = self.last.iter().flatten();
        let then = notes.rev().find_map(|words| match words.as_slice() {
            [note, name, value] if note == OPERATOR && name == kept.name() => Some(value),
            _ => None,
        });
        if then.map(String::as_str) != Some(operator.unwrap_or_default()) {
            return operator.map(str::to_owned);
        }
        let last = self.last_values(kept.names);
        let last = last.and_then(<[String]>::first).map(String::as_str);
        last.filter(|value| !value.is_empty())
            .or(kept.default)
            .map(str::to_owned)
    }

    /// The login with which this server would follow a master.
    pub fn login(&self, operator: &Operator) -> Login {
        let [_, auth, _] = &KEPT;
        let password = self.value(auth, auth.of_operator(operator).as_deref());
        let own = || operator.value(&["requirepass"]).map(str::to_owned);
        let user = operator.value(&["masteruser", "primaryuser"]);
        Login {
            user: user.unwrap_or_default().to_owned(),
            password: password.or_else(own).unwrap_or_default(),
        }
    }

    /// Returns true if the server will load and write append-only files.
    pub fn is_appending(&self, operator: &Operator) -> bool {
        let [_, _, appendonly] = &KEPT;
        let value = self.value(appendonly, appendonly.of_operator(operator).as_deref());
        value.is_some_and(|it| it.eq_ignore_ascii_case("yes"))
    }

    /// The text of the `redis.conf` for a start in `role`, in `group` if one is known.
    pub fn render(
        &self,
        operator: &Operator,
        role: &Role,
        group: Option<&str>,
        is_notified: bool,
    ) -> String {
        let file = operator.file.display();
        let mut text = format!(
            "{HEADER} at each start, and the server while it runs.\n\
             # To change a setting, edit {file} and restart the server.\n"
        );
        let mut settings = String::new();
        for kept in &KEPT {
            let of_operator = kept.of_operator(operator);
            let value = self.value(kept, of_operator.as_deref());
            let (of_operator, value) = (of_operator.as_deref(), value.as_deref());
            let noted = quote(of_operator.unwrap_or_default());
            text += &format!("{NOTE}{OPERATOR} {} {noted}\n", kept.name());
            // Redis rewrites a line that is there even when the value is the default. A value in
            // another encoding than UTF-8 is whole in the operator's file alone.
            let is_whole = value.is_none_or(|value| !value.contains(char::REPLACEMENT_CHARACTER));
            if is_whole && (value.is_some() || of_operator.is_some()) {
                settings += &format!("{} {}\n", kept.name(), quote(value.unwrap_or_default()));
            }
        }
        if let (Role::Master, Some(group)) = (role, group) {
            text += &format!("{NOTE}{MASTER_OF} {}\n", quote(group));
        }
        text += &operator.lines_for(role);
        if operator.dir().is_none_or(|(dir, _)| dir.is_relative()) {
            text += &format!("dir {}\n", quote(&self.dir.to_string_lossy()));
        }
        if is_notified {
            text += "supervised systemd\n";
        }
        text += &settings;
        if let Role::ReplicaOf(master) = role {
            text += &format!("slaveof {} {}\n", quote(master.host()), master.port());
        }
        text
    }

    /// Replaces the `redis.conf`, durably; it may hold passwords.
    ///
    /// # Errors
    /// The system refuses; the file is as it was.
    pub fn write(&self, text: &str) -> anyhow::Result<()> {
        let file = self.file();
        let fresh = file.with_extension("conf.new");
        let write = || -> io::Result<()> {
            // It is left over from a crash, or does not exist.
            let _ = fs::remove_file(&fresh);
            let mut options = OpenOptions::new();
            let mut written = options
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&fresh)?;
            written.write_all(text.as_bytes())?;
            written.sync_all()?;
            fs::rename(&fresh, &file)?;
            File::open(&self.dir)?.sync_all()
        };
        write().with_context(|| {
            let file = file.display();
            format!("write {file}: its directory must belong to the user of the server")
        })
    }
}

/// Returns the path of the generated file. It never replaces a file of the operator.
fn choose_file(dir: &Path) -> anyhow::Result<PathBuf> {
    let (usual, beside) = (dir.join(FILE), dir.join(FILE_BESIDE));
    // An old server that rewrites its file in place can leave it empty, or all NUL.
    let is_foreign = |file: &Path| {
        let text = fs::read(file).unwrap_or_default();
        text.iter().any(|byte| *byte != 0) && !String::from_utf8_lossy(&text).contains(HEADER)
    };
    if !beside.exists() && !is_foreign(&usual) {
        return Ok(usual);
    }
    ensure!(
        !is_foreign(&beside),
        "{} was not written by codis-server-start, which needs this name: rename it, or choose \
         another directory with --state-dir",
        beside.display()
    );
    Ok(beside)
}

#[cfg(test)]
mod tests;
