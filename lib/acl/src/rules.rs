//! Parses the rules of a selector.

use codis_core::lex;

use crate::databases::Databases;
use crate::{Catalog, KeyAccess, RuleError, Selector};

impl Selector {
    /// Applies the rules between the parentheses of `text` to `empty`.
    pub(crate) fn from_text(text: &str, empty: Self, catalog: &Catalog) -> Result<Self, RuleError> {
        let inner = text.strip_prefix('(').and_then(|t| t.strip_suffix(')'));
        let inner = inner.ok_or(RuleError::Syntax)?.trim_matches(' ');
        let words = lex::split_text(inner).ok_or(RuleError::Syntax)?;
        let mut selector = empty;
        for word in words {
            selector.apply(&word, catalog)?;
        }
        Ok(selector)
    }

    /// Applies one rule.
    pub(crate) fn apply(&mut self, rule: &str, catalog: &Catalog) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_str() {
            "allkeys" | "~*" => self.allow_all_keys(),
            "resetkeys" => self.reset_keys(),
            "allchannels" | "&*" => self.allow_all_channels(),
            "resetchannels" => self.reset_channels(),
            "allcommands" | "+@all" => self.allow_all_commands(),
            "nocommands" | "-@all" => self.forbid_all_commands(),
            "alldbs" => self.databases = Databases::ALL,
            "resetdbs" => self.databases = Databases::NONE,
            lower => match lower.strip_prefix("db=") {
                Some(numbers) => self.databases = Databases::listed(numbers)?,
                None => return self.apply_sign(rule, catalog),
            },
        }
        Ok(())
    }

    fn apply_sign(&mut self, rule: &str, catalog: &Catalog) -> Result<(), RuleError> {
        let mut chars = rule.chars();
        let sign = chars.next();
        let subject = chars.as_str();
        match sign {
            Some('~') => self.keys_rule(subject, KeyAccess::BOTH),
            Some('%') => self.keys_with_permission(subject),
            Some('&') => self.channels_rule(subject),
            Some('+') => match subject.strip_prefix('@') {
                Some(category) => self.category(category, true, catalog),
                None => self.allow(subject, catalog),
            },
            Some('-') => match subject.strip_prefix('@') {
                Some(category) => self.category(category, false, catalog),
                None => self.forbid(subject, catalog),
            },
            _ => Err(RuleError::Syntax),
        }
    }

    /// Applies `R~pattern` and the like. As in Redis, the tilde and the pattern may be omitted.
    fn keys_with_permission(&mut self, rest: &str) -> Result<(), RuleError> {
        if self.has_all_keys() {
            return Err(RuleError::AfterAllKeys);
        }
        let (letters, pattern) = rest.split_once('~').unwrap_or((rest, ""));
        let (mut read, mut write) = (false, false);
        for letter in letters.chars() {
            match letter.to_ascii_uppercase() {
                'R' if !read => read = true,
                'W' if !write => write = true,
                _ => return Err(RuleError::Syntax),
            }
        }
        if !read && !write {
            return Err(RuleError::Syntax);
        }
        self.keys_rule(pattern, KeyAccess::new(read, write))
    }

    fn keys_rule(&mut self, pattern: &str, access: KeyAccess) -> Result<(), RuleError> {
        if self.has_all_keys() {
            return Err(RuleError::AfterAllKeys);
        }
        self.add_keys(without_blanks(pattern)?, access)
    }

    fn channels_rule(&mut self, pattern: &str) -> Result<(), RuleError> {
        if self.has_all_channels() {
            return Err(RuleError::AfterAllChannels);
        }
        self.add_channels(without_blanks(pattern)?)
    }

    fn category(&mut self, name: &str, allow: bool, catalog: &Catalog) -> Result<(), RuleError> {
        let name = name.to_ascii_lowercase();
        if !catalog.categories().contains(&name.as_str()) {
            return Err(RuleError::Unknown);
        }
        for row in catalog.members(&name) {
            self.permit(row, allow, catalog);
        }
        self.keep_rule(&format!("@{name}"), allow)
    }

    fn allow(&mut self, name: &str, catalog: &Catalog) -> Result<(), RuleError> {
        let find = |name| catalog.find(name).ok_or(RuleError::Unknown);
        let Some((command, part)) = name.rsplit_once('|') else {
            self.permit(find(name)?, true, catalog);
            return self.keep_rule(name, true);
        };
        let row = find(command)?;
        if command.contains('|') {
            return Err(RuleError::FirstArgOfSubcommand);
        }
        if part.is_empty() {
            return Err(RuleError::Syntax);
        }
        if !catalog.subcommands(row).is_empty() {
            self.permit(find(name)?, true, catalog);
            return self.keep_rule(name, true);
        }
        self.keep_rule(name, true)?;
        self.permit_first_arg(row, part);
        Ok(())
    }

    fn forbid(&mut self, name: &str, catalog: &Catalog) -> Result<(), RuleError> {
        let row = catalog.find(name).ok_or(RuleError::Unknown)?;
        self.permit(row, false, catalog);
        self.keep_rule(name, false)
    }
}

/// Rejects patterns that could not be written to a file.
fn without_blanks(pattern: &str) -> Result<&str, RuleError> {
    let blank = |c: char| c.is_ascii_whitespace() || c == '\0' || c == '\u{b}';
    if pattern.contains(blank) {
        return Err(RuleError::Syntax);
    }
    Ok(pattern)
}
