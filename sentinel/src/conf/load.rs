//! Loads files and arguments into a [`Config`], or reports every problem in them.

use std::fmt;
use std::path::Path;

use codis_core::lex;
use codis_runtime::config::{TEXT_MAX, Text, TextError};

use super::directives::{self, Group};
use super::redact::{has_password, redact};
use super::server::Taken;
use super::{Config, Configured, DEFAULT_SCRIPT, included, rewrite};
use crate::acl::Declared;

/// The maximum nesting depth of `include`.
const INCLUDE_DEPTH_MAX: usize = 16;

/// The reason for a line that cannot be split into words.
pub(super) const UNBALANCED: &str = "unbalanced quotes";

/// An error in one line of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The file name, or a label such as "command line".
    pub origin: String,
    /// The line number, from 1.
    pub line: usize,
    /// The text of the line.
    pub text: String,
    /// The error message.
    pub reason: String,
}

/// All errors in a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "*** FATAL CONFIG FILE ERROR (codis-sentinel) ***")?;
        for problem in &self.0 {
            let Problem {
                origin,
                line,
                text,
                reason,
            } = problem;
            let (text, reason) = redact(text, reason);
            match line {
                0 if text.is_empty() => writeln!(f, "{origin}: {reason}")?,
                _ => writeln!(f, "{origin}, at line {line}\n>>> '{text}'\n{reason}")?,
            }
        }
        Ok(())
    }
}

/// Reads lines from several sources, in order, and applies them.
#[derive(Debug, Default)]
pub struct Loader {
    config: Config,
    queue: Vec<Queued>,
    /// `user` lines, which are also deferred.
    users: Vec<Queued>,
    problems: Vec<Problem>,
    default_script: Option<String>,
    /// The lines that are valid, but have no effect.
    ignored: Vec<Problem>,
}

/// The result of [`Loader::check`].
pub(crate) struct Checked {
    /// What the valid lines configure.
    pub(crate) config: Config,
    /// The lines that are invalid or have no effect.
    pub(crate) problems: Problems,
    /// Messages about lines of included files that the config file overrides.
    pub(crate) overridden: Vec<String>,
}

/// A line that is applied after all sources are read.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) place: Problem,
    pub(super) words: Vec<String>,
    /// True if it comes from an included file.
    pub(super) is_included: bool,
}

impl Loader {
    /// Creates a loader for a state file, starting from the server settings of `config`.
    pub fn over(config: &Config) -> Self {
        let mut config = Config {
            server: config.server.clone(),
            ..Config::default()
        };
        config.server.acl.declared = Declared::default();
        Self {
            config,
            ..Self::default()
        }
    }

    /// Reads standard input to its end.
    pub fn stdin(&mut self) {
        let content = Text::read(std::io::stdin(), TEXT_MAX);
        self.content("standard input", content, 0);
    }

    /// Reads a file.
    pub fn file(&mut self, path: &Path) {
        self.file_at_depth(path, 0);
    }

    /// Reads configuration lines from the command line.
    pub fn words(&mut self, lines: &str) {
        self.text("command line", lines, 0);
    }

    /// Reads lines from memory.
    pub fn lines(&mut self, origin: &str, lines: &str) {
        self.text(origin, lines, 0);
    }

    /// Applies the queued lines, and returns the configuration or all its problems.
    pub fn finish(self) -> Result<Config, Problems> {
        self.configure().map(|it| it.config)
    }

    /// Like [`Self::finish`], with the directives that come only from the operator.
    pub(crate) fn configure(mut self) -> Result<Configured, Problems> {
        let passed_over = included::drop_held(&mut self.queue, &mut self.users);
        self.config.warnings.extend(passed_over);
        self.apply_queued();
        if !self.problems.is_empty() {
            return Err(Problems(self.problems));
        }
        Ok(Configured {
            config: self.config,
            default_script: self.default_script,
        })
    }

    /// Applies the queued lines. A line without effect counts as a problem.
    pub(crate) fn check(mut self) -> Checked {
        let overridden = included::drop_held(&mut self.queue, &mut self.users);
        self.apply_queued();
        self.problems.append(&mut self.ignored);
        Checked {
            config: self.config,
            problems: Problems(self.problems),
            overridden,
        }
    }

    fn apply_queued(&mut self) {
        for mut user in std::mem::take(&mut self.users) {
            if let Err(reason) = self.config.server.apply(&user.words) {
                user.place.reason = reason;
                self.problems.push(user.place);
            }
        }
        self.queue.sort_by_key(|queued| group_of(&queued.words));
        let mut options = self.queue.iter().filter_map(|it| it.words.first());
        self.config.has_roster = options.any(|it| it.eq_ignore_ascii_case("product-ids"));
        for mut queued in std::mem::take(&mut self.queue) {
            if let Err(reason) = self.apply(&queued) {
                queued.place.reason = reason;
                self.problems.push(queued.place);
            }
        }
        for (name, master) in &self.config.masters {
            let doubt = master
                .settings
                .doubt()
                .map(|text| format!("{name}: {text}"));
            self.config.warnings.extend(doubt);
        }
    }

    fn apply(&mut self, Queued { place, words, .. }: &Queued) -> Result<(), String> {
        match words.as_slice() {
            [keyword, args @ ..] if keyword.eq_ignore_ascii_case(DEFAULT_SCRIPT) => {
                self.default_script = Some(directives::default_script(&self.config, args)?);
                return Ok(());
            }
            [keyword, _, _, _] if keyword.eq_ignore_ascii_case("known-sentinel") => {
                self.ignore(place, "this line has no effect without the sentinel's id");
            }
            _ => {}
        }
        directives::apply(&mut self.config, words)
    }

    fn ignore(&mut self, place: &Problem, reason: &str) {
        self.ignored.push(Problem {
            reason: format!("{reason}: remove it"),
            ..place.clone()
        });
    }

    fn file_at_depth(&mut self, path: &Path, depth: usize) {
        let content = Text::load(path, TEXT_MAX);
        self.content(&path.display().to_string(), content, depth);
    }

    fn content(&mut self, origin: &str, content: Result<Text, TextError>, depth: usize) {
        match content {
            // A comment may hold any bytes, but replacing them would change a password.
            Ok(text) if text.is_damaged() => {
                let text = text.lossy();
                let is_mangled =
                    |line: &str| line.contains(char::REPLACEMENT_CHARACTER) && has_password(line);
                let mangled = (1..).zip(text.lines()).filter(|(_, line)| is_mangled(line));
                self.problems.extend(mangled.map(|(line, text)| Problem {
                    origin: origin.to_owned(),
                    line,
                    text: text.to_owned(),
                    reason: "not UTF-8 text: save the file as UTF-8".to_owned(),
                }));
                self.text(origin, &text, depth);
            }
            Ok(text) => self.text(origin, &text.lossy(), depth),
            Err(error) => self.problems.push(Problem {
                origin: origin.to_owned(),
                line: 0,
                text: String::new(),
                reason: format!("cannot read the file: {error}"),
            }),
        }
    }

    fn text(&mut self, origin: &str, text: &str, depth: usize) {
        for (index, line) in text.lines().enumerate() {
            let place = Problem {
                origin: origin.to_owned(),
                line: index + 1,
                text: line.trim().to_owned(),
                reason: String::new(),
            };
            if let Err((mut place, reason)) = self.line(place, depth) {
                place.reason = reason;
                self.problems.push(place);
            }
        }
    }

    fn line(&mut self, place: Problem, depth: usize) -> Result<(), (Problem, String)> {
        let is_included = depth > 0;
        if let Some(words) = rewrite::hidden_words(&place.text) {
            self.queue.push(Queued {
                place,
                words,
                is_included,
            });
            return Ok(());
        }
        if place.text.is_empty() || place.text.starts_with('#') {
            return Ok(());
        }
        let Some(words) = lex::split_text(&place.text) else {
            return Err((place, UNBALANCED.into()));
        };
        let Some((keyword, args)) = words.split_first() else {
            return Ok(());
        };
        if keyword.eq_ignore_ascii_case("sentinel") {
            let words = args.to_vec();
            self.queue.push(Queued {
                place,
                words,
                is_included,
            });
            return Ok(());
        }
        if keyword.eq_ignore_ascii_case("user") {
            self.users.push(Queued {
                place,
                words,
                is_included,
            });
            return Ok(());
        }
        if keyword.eq_ignore_ascii_case("include") {
            return self.include(place, args, depth);
        }
        match self.config.server.apply(&words) {
            Ok(Taken::Applied) => Ok(()),
            Ok(Taken::Ignored) => {
                let note = format!("{keyword} has no effect in a sentinel");
                self.ignore(&place, &note);
                self.config.notes.push(note);
                Ok(())
            }
            Ok(Taken::Unsupported) => {
                let (origin, line) = (&place.origin, place.line);
                let warning = format!("{origin}, line {line}: {keyword} is not supported, ignored");
                self.ignore(&place, &format!("{keyword} is not supported"));
                self.config.warnings.push(warning);
                Ok(())
            }
            Err(reason) => Err((place, reason)),
        }
    }

    fn include(
        &mut self,
        place: Problem,
        args: &[String],
        depth: usize,
    ) -> Result<(), (Problem, String)> {
        let [path] = args else {
            return Err((place, "wrong number of arguments".into()));
        };
        if depth >= INCLUDE_DEPTH_MAX {
            return Err((place, "includes are nested too deeply".into()));
        }
        // As in Redis, `dir` takes effect from its line on.
        let dir = self.config.server.dir.clone().unwrap_or_default();
        let path = dir.join(path);
        if !path.to_string_lossy().contains(['*', '?', '[']) {
            self.file_at_depth(&path, depth + 1);
            return Ok(());
        }
        // A pattern may match nothing.
        let found = match glob::glob(&path.to_string_lossy()) {
            Ok(found) => found,
            Err(error) => return Err((place, error.to_string())),
        };
        for path in found.flatten() {
            self.file_at_depth(&path, depth + 1);
        }
        Ok(())
    }
}

fn group_of(words: &[String]) -> Group {
    words.first().map_or(Group::Globals, |k| Group::of(k))
}

#[cfg(test)]
mod tests {
    use super::*;
    use codis_core::epoch::Epoch;

    fn load(text: &str) -> Result<Config, Problems> {
        let mut loader = Loader::default();
        loader.lines("test.conf", text);
        loader.finish()
    }

    #[test]
    fn details_may_come_before_the_master() {
        let config = load(
            "# a comment\nport 7001\nsentinel down-after-milliseconds m 5\nsentinel\n\
             SENTINEL monitor m 127.0.0.1 1 1\n# codis-ha epoch-floor m 12\nhz 10\n",
        )
        .unwrap();
        assert_eq!(config.server.port, 7001);
        assert_eq!(config.masters["m"].settings.down_after.as_millis(), 5);
        assert_eq!(config.epoch_floors["m"], Epoch(12));
        assert_eq!(config.notes.len(), 1);
    }

    #[test]
    fn included_files_are_read_in_order_and_a_pattern_may_match_none() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [("b.inc", "port 2\n"), ("a.inc", "port 1\ntimeout 5\n")] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let dir = dir.path().display();
        let config = load(&format!(
            "dir {dir}\ninclude *.inc\ninclude {dir}/none*.inc\ninclude a.inc\ninclude b.inc\n"
        ))
        .unwrap();
        assert_eq!((config.server.port, config.server.timeout_secs), (2, 5));
        let missing = load(&format!("include {dir}/none.inc\n")).unwrap_err();
        assert!(missing.to_string().contains("cannot read the file"));
    }

    /// After a rewrite, the config file has the current form of the included masters, and omits the
    /// removed one.
    #[test]
    fn a_rewritten_file_holds_the_masters_that_it_once_included() {
        let dir = tempfile::tempdir().unwrap();
        let included = "sentinel monitor m 127.0.0.1 1 1\nsentinel auth-pass m old\n\
             sentinel rename-command m CONFIG c\nsentinel monitor gone 127.0.0.1 2 1\n\
             sentinel monitor new 127.0.0.1 3 1\nuser eve on nopass +ping\n";
        std::fs::write(dir.path().join("m.inc"), included).unwrap();
        let include = format!("include {}/m.inc\n", dir.path().display());
        let first = load(&include).unwrap();
        assert_eq!(first.masters.len(), 3);
        assert!(first.warnings.is_empty());
        let rewritten = format!(
            "{include}sentinel current-epoch 0\nuser eve off\n\
             sentinel monitor m 127.0.0.1 9 1\nsentinel rename-command m CONFIG c\n\
             # codis-ha epoch-floor gone 0\n"
        );
        let config = load(&rewritten).unwrap();
        let names: Vec<&String> = config.masters.keys().collect();
        assert_eq!(names, ["m", "new"]);
        assert_eq!(config.masters["m"].addr.port(), 9);
        assert_eq!(config.masters["m"].settings.auth_pass, None);
        assert_eq!(config.warnings.len(), 3, "{:?}", config.warnings);
        let twice = format!("{include}sentinel monitor m 127.0.0.1 9 1\n");
        assert!(load(&twice).unwrap_err().to_string().contains("duplicate"));
    }

    /// As Notepad saves it: with a byte order mark, or in UTF-16.
    #[test]
    fn a_file_is_read_in_every_encoding_that_people_save() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s.conf");
        let text = "# caf\u{e9}\r\nport 7001\r\nsentinel monitor m 127.0.0.1 1 1\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", utf16.as_slice()].concat(),
            text.replace('\u{e9}', "?").into_bytes(),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let mut loader = Loader::default();
            loader.file(&path);
            let config = loader.finish().unwrap();
            assert_eq!((config.server.port, config.masters.len()), (7001, 1));
        }
    }

    #[test]
    fn every_problem_is_reported_with_its_line() {
        let problems = load("port x\n\nsentinel parallel-syncs m 1\ndir \"open\n").unwrap_err();
        let lines: Vec<usize> = problems.0.iter().map(|p| p.line).collect();
        assert_eq!(lines, [1, 4, 3]);
        let text = problems.to_string();
        assert!(
            text.contains("test.conf, at line 3") && text.contains("'port x'"),
            "{text}"
        );
    }
}
