//! Renders the config file of a process, from nothing or from the shipped one in `conf/`.
//!
//! A setting replaces the line of its key, or is appended if no line has that key. Comments and
//! the order of the file are preserved.

/// The files in `conf/`.
pub(crate) mod files {
    /// A data server.
    pub(crate) const REDIS: &str = include_str!("../../../conf/redis.conf");
    /// A data server that `codis-server-start` starts.
    pub(crate) const SERVER: &str = include_str!("../../../conf/server.conf");
    /// A sentinel.
    pub(crate) const SENTINEL: &str = include_str!("../../../conf/sentinel.conf");
    /// A proxy.
    pub(crate) const PROXY: &str = include_str!("../../../conf/proxy.toml");
    /// The dashboard.
    pub(crate) const DASHBOARD: &str = include_str!("../../../conf/dashboard.toml");
    /// Run by sentinels on events.
    pub(crate) const NOTIFY: &str = include_str!("../../../conf/scripts/notify.sh");
    /// Run by sentinels on a change of a master.
    pub(crate) const CLIENT_RECONFIG: &str =
        include_str!("../../../conf/scripts/client-reconfig.sh");
}

/// How a file joins key and value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    Words,
    Toml,
}

/// A config file under construction.
#[derive(Clone, Debug)]
pub(crate) struct Rendering {
    form: Form,
    base: String,
    /// Keys and their lines.
    settings: Vec<(String, String)>,
    /// Lines that follow all settings, unchanged.
    appended: Vec<String>,
}

impl Rendering {
    /// Starts from a file of the form `key value`.
    pub(crate) fn words(text: &str) -> Self {
        Self::new(Form::Words, text)
    }

    /// Starts from a flat TOML file.
    pub(crate) fn toml(text: &str) -> Self {
        Self::new(Form::Toml, text)
    }

    fn new(form: Form, text: &str) -> Self {
        Self {
            form,
            base: text.to_owned(),
            settings: Vec::new(),
            appended: Vec::new(),
        }
    }

    /// Applies the same settings to another file.
    #[must_use]
    pub(crate) fn with_base(mut self, text: &str) -> Self {
        text.clone_into(&mut self.base);
        self
    }

    /// Sets `key`, which may be of several words, to `value`; in TOML the value is text.
    #[must_use]
    pub(crate) fn set(self, key: &str, value: impl ToString) -> Self {
        let value = value.to_string();
        match self.form {
            Form::Words => self.put(key, format!("{key} {value}")),
            Form::Toml => self.put(key, format!("{key} = {}", toml_text(&value))),
        }
    }

    /// Sets `key` to a number.
    #[must_use]
    pub(crate) fn set_number(self, key: &str, value: usize) -> Self {
        match self.form {
            Form::Words => self.put(key, format!("{key} {value}")),
            Form::Toml => self.put(key, format!("{key} = {value}")),
        }
    }

    /// Sets `key` of a TOML file to true or false.
    #[must_use]
    pub(crate) fn set_flag(self, key: &str, value: bool) -> Self {
        self.put(key, format!("{key} = {value}"))
    }

    /// Removes an earlier setting of `key`; a line of the base file stays.
    #[must_use]
    pub(crate) fn unset(mut self, key: &str) -> Self {
        self.settings.retain(|(known, _)| known != key);
        self
    }

    /// Replaces the line of `key` with a comment.
    #[must_use]
    pub(crate) fn omit(self, key: &str) -> Self {
        self.put(key, format!("# {key} has its default."))
    }

    /// Appends lines as they are, even if they repeat a key.
    #[must_use]
    pub(crate) fn append(mut self, lines: &str) -> Self {
        self.appended.extend(lines.lines().map(str::to_owned));
        self
    }

    fn put(mut self, key: &str, line: String) -> Self {
        self.settings.push((key.to_owned(), line));
        self
    }

    /// Returns the whole file.
    pub(crate) fn text(&self) -> String {
        let mut lines: Vec<&str> = self.base.lines().collect();
        for (key, line) in &self.settings {
            match lines.iter().position(|line| self.has_key(line, key)) {
                Some(index) => lines[index] = line,
                None => lines.push(line),
            }
        }
        lines.extend(self.appended.iter().map(String::as_str));
        lines.join("\n") + "\n"
    }

    fn has_key(&self, line: &str, key: &str) -> bool {
        let Some(rest) = line.trim_start().strip_prefix(key) else {
            return false;
        };
        match self.form {
            Form::Words => rest.is_empty() || rest.starts_with(' '),
            Form::Toml => rest.trim_start().starts_with('='),
        }
    }
}

fn toml_text(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_replaced_in_place_or_appended() {
        let text = "# port of it\nport 1\nsentinel a 1\nsentinel ab 2\n";
        let done = Rendering::words(text)
            .set("port", 2)
            .set("sentinel a", 3)
            .set("dir", "/x");
        assert_eq!(
            done.text(),
            "# port of it\nport 2\nsentinel a 3\nsentinel ab 2\ndir /x\n"
        );
    }

    #[test]
    fn settings_apply_to_a_later_base_and_appended_lines_come_last() {
        let done = Rendering::words("")
            .append("port 3")
            .set("port", 2)
            .set("dir", "/x")
            .unset("dir")
            .with_base("dir ./\nport 1\n");
        assert_eq!(done.text(), "dir ./\nport 2\nport 3\n");
    }

    #[test]
    fn toml_values_are_quoted_and_keys_matched_whole() {
        let text = "a_b = 1\na = \"x\" \n";
        let done = Rendering::toml(text).set("a", "q\"\\").set("c", "d");
        assert_eq!(done.text(), "a_b = 1\na = \"q\\\"\\\\\"\nc = \"d\"\n");
    }
}
