//! The file, its overrides, and the getters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::str::FromStr;

use toml::de::DeTable;

use codis_core::units::ByteSize;

use super::problems::{Problems, nearest};
use super::raw::Raw;
use super::spelling;
use super::text::Text;
use super::warnings::Warnings;
use crate::secret::{PEM_AS_PATH, is_pem};

/// The size limit of a settings file. A larger file is probably the wrong one.
const SETTINGS_MAX: ByteSize = ByteSize::from_mib(1);

/// A number with a unit, written as text (`"32mb"`, `"30s"`) or as a bare integer.
pub trait Quantity: FromStr + Display + PartialOrd + Copy {}

impl<T: FromStr + Display + PartialOrd + Copy> Quantity for T {}

/// Settings that are being read.
#[derive(Debug)]
pub struct Document {
    source: String,
    entries: BTreeMap<String, Entry>,
    asked: BTreeSet<String>,
    problems: Vec<(Origin, String)>,
    /// Warnings about values that are valid but probably unintended.
    doubts: Vec<(Origin, String)>,
    /// Receives the doubts.
    warnings: Warnings,
    strict: bool,
}

#[derive(Debug)]
struct Entry {
    origin: Origin,
    value: Raw,
}

/// Where a value was written; file lines come before flags.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Line(usize),
    Flag(String),
    /// A default, or a rule that spans several keys.
    Nowhere,
}

impl Document {
    /// Creates a document without a file, to which flags can be added.
    pub fn empty() -> Self {
        Self {
            source: "command line".to_owned(),
            entries: BTreeMap::new(),
            asked: BTreeSet::new(),
            problems: Vec::new(),
            doubts: Vec::new(),
            warnings: Warnings::default(),
            strict: false,
        }
    }

    /// Reads the file at `path`.
    ///
    /// # Errors
    /// It cannot be read, or is not TOML.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, Problems> {
        let path = path.as_ref();
        let source = path.display().to_string();
        let text = Text::load(path, SETTINGS_MAX);
        let text = text.map_err(|error| Problems::one(&source, error.to_string()))?;
        let damaged = text.is_damaged();
        let mut document = Self::parse(&source, &text.lossy())?;
        if damaged {
            let entries = document.entries.values_mut();
            entries.for_each(|entry| entry.value.mark_damage());
        }
        Ok(document)
    }

    /// Parses `text`. Problems name it as `source`.
    ///
    /// # Errors
    /// It is not TOML.
    pub fn parse(source: &str, text: &str) -> Result<Self, Problems> {
        let text = spelling::standard(text);
        let table = DeTable::parse(&text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            let line = line_of(text.as_bytes(), at);
            Problems::one(source, format!("line {line}: {}", error.message().trim()))
        })?;
        let table = table.get_ref();
        let mut document = Self {
            source: source.to_owned(),
            ..Self::empty()
        };
        for (key, item) in table {
            let origin = Origin::Line(line_of(text.as_bytes(), key.span().start));
            let value = Raw::of_file(item.get_ref(), text.get(item.span()).unwrap_or_default());
            let name: &str = key.get_ref();
            // Keys ignore case, as in Codis 3.2. The lower-case spelling takes precedence.
            let lower = name.to_ascii_lowercase();
            let name = match table.contains_key(lower.as_str()) {
                true => name.to_owned(),
                false => lower,
            };
            document.entries.insert(name, Entry { origin, value });
        }
        Ok(document)
    }

    /// Sends the warnings to `warnings`.
    #[must_use]
    pub fn with_warnings(self, warnings: Warnings) -> Self {
        Self { warnings, ..self }
    }

    /// Treats warnings as problems.
    #[must_use]
    pub fn strict(self) -> Self {
        Self {
            strict: true,
            ..self
        }
    }

    /// Overrides `key` by the value of a command-line flag, which problems name (`--product_name`).
    pub fn set(&mut self, flag: &str, key: &str, value: impl Into<String>) {
        let origin = Origin::Flag(flag.to_owned());
        let value = Raw::Text(value.into());
        self.entries.insert(key.to_owned(), Entry { origin, value });
    }

    /// Returns true if the file or a flag sets `key`.
    pub fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    /// Returns true if `key` is set to anything but an empty string.
    pub(crate) fn has_value(&self, key: &str) -> bool {
        let entry = self.entries.get(key);
        entry.is_some_and(|entry| entry.value.text() != Ok(""))
    }

    /// Reads text that `rule` accepts.
    pub fn text(
        &mut self,
        key: &str,
        into: &mut String,
        rule: impl FnOnce(&str) -> Result<(), String>,
    ) {
        self.read(key, into, |raw| {
            let text = raw.text()?;
            // Messages and the admin API show paths.
            if key.ends_with("_file") && is_pem(text) {
                return Err(PEM_AS_PATH.to_owned());
            }
            rule(text).map(|()| text.to_owned())
        });
    }

    /// Reads any text.
    pub fn any_text(&mut self, key: &str, into: &mut String) {
        self.text(key, into, |_| Ok(()));
    }

    /// Reads any text, as `None` if the key is missing or empty.
    pub fn optional<T: From<String>>(&mut self, key: &str, into: &mut Option<T>) {
        let mut text = String::new();
        self.any_text(key, &mut text);
        *into = (!text.is_empty()).then(|| text.into());
    }

    /// Reads an integer in `range`.
    pub fn integer<T>(&mut self, key: &str, into: &mut T, range: impl RangeBounds<T>)
    where
        T: TryFrom<i64> + PartialOrd + Display,
    {
        self.read(key, into, |raw| {
            let number = raw.integer()?;
            let outside = || out_of_range(number, &range);
            let value = T::try_from(number).map_err(|_| outside())?;
            if range.contains(&value) {
                Ok(value)
            } else {
                Err(outside())
            }
        });
    }

    /// Reads `true` or `false`, for a key whose absence means something else than either.
    pub fn optional_boolean(&mut self, key: &str, into: &mut Option<bool>) {
        self.read(key, into, |raw| raw.boolean().map(Some));
    }

    /// Reads `true` or `false`.
    pub fn boolean(&mut self, key: &str, into: &mut bool) {
        self.read(key, into, Raw::boolean);
    }

    /// Reads a size in `range`: `"32mb"`, or a number.
    pub fn bytes<T: Quantity>(&mut self, key: &str, into: &mut T, range: impl RangeBounds<T>)
    where
        T::Err: Display,
    {
        self.quantity(key, into, "a size such as \"32mb\"", range);
    }

    /// Reads a duration in `range`: `"30s"`, or a number of seconds.
    pub fn span<T: Quantity>(&mut self, key: &str, into: &mut T, range: impl RangeBounds<T>)
    where
        T::Err: Display,
    {
        self.quantity(key, into, "a duration such as \"30s\"", range);
    }

    /// Reads one of `choices` by its name, ignoring case.
    pub fn choice<T: Clone>(&mut self, key: &str, into: &mut T, choices: &[(&str, T)]) {
        self.read(key, into, |raw| {
            let text = raw.text()?;
            let found = choices
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(text));
            found.map(|(_, value)| value.clone()).ok_or_else(|| {
                let names: Vec<String> = choices
                    .iter()
                    .map(|(name, _)| format!("\"{name}\""))
                    .collect();
                format!("\"{text}\" is not one of {}", names.join(", "))
            })
        });
    }

    /// Parses a text, or a number without quotes, as a `T`. Reports the error of `T`.
    pub fn number_or_word<T: FromStr>(&mut self, key: &str, into: &mut T)
    where
        T::Err: Display,
    {
        self.read(key, into, |raw| {
            let text = raw.quantity("a number, or a word in quotes")?;
            text.parse().map_err(|error| format!("\"{text}\" {error}"))
        });
    }

    /// Accepts `key` without reading it: an old key that has no effect any more.
    pub fn ignore(&mut self, key: &str) {
        self.asked.insert(key.to_owned());
    }

    /// Adds a problem that a rule over several keys has found with `key`.
    pub fn problem(&mut self, key: &str, text: impl Display) {
        let problem = self.at(key, text);
        self.problems.push(problem);
    }

    /// Adds a warning: the value of `key` is valid but probably unintended.
    pub fn doubt(&mut self, key: &str, text: impl Display) {
        let doubt = self.at(key, text);
        self.doubts.push(doubt);
    }

    fn at(&self, key: &str, text: impl Display) -> (Origin, String) {
        let entry = self.entries.get(key);
        let origin = entry.map_or(Origin::Nowhere, |entry| entry.origin.clone());
        let text = format!("{}: {text}", origin.of(key));
        (origin, text)
    }

    /// Finishes reading. An unknown key is only a warning, because Codis 3.2 ignores it.
    ///
    /// # Errors
    /// The problems in the order of the file, those of flags after them, with the warnings among
    /// them.
    pub fn finish(mut self) -> Result<(), Problems> {
        let strays = self.entries.iter();
        let strays = strays.filter(|(key, _)| !self.asked.contains(*key));
        let strays: Vec<_> = strays.map(|(key, entry)| self.stray(key, entry)).collect();
        self.doubts.extend(strays);
        self.doubts.sort_by(|(a, _), (b, _)| a.cmp(b));
        if self.problems.is_empty() && !self.strict {
            for (_, text) in self.doubts {
                self.warnings.push(format!("{}: {text}", self.source));
            }
            return Ok(());
        }
        self.problems.append(&mut self.doubts);
        if self.problems.is_empty() {
            return Ok(());
        }
        self.problems.sort_by(|(a, _), (b, _)| a.cmp(b));
        let lines = self.problems.into_iter().map(|(_, text)| text).collect();
        Err(Problems {
            source: self.source,
            lines,
        })
    }

    /// Returns the warning for an unknown key.
    fn stray(&self, key: &str, entry: &Entry) -> (Origin, String) {
        let known = self.asked.iter().map(String::as_str);
        let hint = match (&entry.value, nearest(key, known)) {
            (Raw::Table, None) => ": the file has no tables".to_owned(),
            (_, Some(near)) => format!(", did you mean \"{near}\"?"),
            (_, None) => String::new(),
        };
        let text = format!("{}: unknown key{hint}", entry.origin.of(key));
        (entry.origin.clone(), text)
    }

    fn quantity<T: Quantity>(
        &mut self,
        key: &str,
        into: &mut T,
        form: &str,
        range: impl RangeBounds<T>,
    ) where
        T::Err: Display,
    {
        self.read(key, into, |raw| {
            let text = raw.quantity(form)?;
            let value: T = text
                .parse()
                .map_err(|error: T::Err| format!("{error}: expected {form}"))?;
            if range.contains(&value) {
                Ok(value)
            } else {
                Err(out_of_range(value, &range))
            }
        });
    }

    fn read<T>(&mut self, key: &str, into: &mut T, get: impl FnOnce(&Raw) -> Result<T, String>) {
        self.asked.insert(key.to_owned());
        let Some(entry) = self.entries.get(key) else {
            return;
        };
        match get(&entry.value) {
            Ok(value) => *into = value,
            Err(text) => self.problem(key, text),
        }
    }
}

impl Origin {
    fn of(&self, key: &str) -> String {
        match self {
            Self::Line(line) => format!("key \"{key}\" at line {line}"),
            Self::Flag(flag) => format!("flag {flag}"),
            Self::Nowhere => format!("key \"{key}\""),
        }
    }
}

/// Describes the accepted range, omitting open bounds.
fn out_of_range<T: Display>(value: impl Display, range: &impl RangeBounds<T>) -> String {
    let expected = match (range.start_bound(), range.end_bound()) {
        (Bound::Included(min), Bound::Included(max)) => format!("{min}..={max}"),
        (Bound::Included(min), Bound::Excluded(max)) => format!("{min}..{max}"),
        (Bound::Included(min), Bound::Unbounded) => format!("at least {min}"),
        (Bound::Excluded(min), Bound::Unbounded) => format!("more than {min}"),
        (Bound::Excluded(min), Bound::Included(max) | Bound::Excluded(max)) => {
            format!("more than {min}, up to {max}")
        }
        (Bound::Unbounded, Bound::Included(max)) => format!("at most {max}"),
        (Bound::Unbounded, Bound::Excluded(max)) => format!("less than {max}"),
        (Bound::Unbounded, Bound::Unbounded) => "a value within the range of its type".to_owned(),
    };
    format!("{value} is out of range, expected {expected}")
}

/// Returns the line, counted from 1, of the byte at `at`.
fn line_of(text: &[u8], at: usize) -> usize {
    let before = text.get(..at).unwrap_or(text);
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}
