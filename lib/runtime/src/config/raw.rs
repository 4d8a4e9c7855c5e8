//! One value of a file or a flag, before its type is known.

use toml::de::{DeArray, DeValue};

/// A value, by its origin.
#[derive(Debug)]
pub(super) enum Raw {
    /// A value of the file, and its source text.
    Toml(Value, String),
    /// From the command line, where everything is text.
    Text(String),
    /// `[key]`, which a flat file cannot have.
    Table,
    /// Bytes of another encoding.
    Damaged,
}

/// A value of the file.
#[derive(Debug)]
pub(super) enum Value {
    String(String),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    /// The name of a type that no key accepts.
    Other(&'static str),
}

impl Raw {
    /// Converts a value of the file whose source text is `written`.
    pub(super) fn of_file(value: &DeValue<'_>, written: &str) -> Self {
        let value = match value {
            DeValue::String(text) => Value::String(text.clone().into_owned()),
            DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
                .map_or(Value::Other("integer that is too large"), Value::Integer),
            DeValue::Float(number) => {
                (number.as_str().parse()).map_or(Value::Other("float"), Value::Float)
            }
            DeValue::Boolean(value) => Value::Boolean(*value),
            DeValue::Table(_) if written.starts_with('{') => Value::Other("inline table"),
            DeValue::Table(_) => return Self::Table,
            DeValue::Array(array) if is_array_of_tables(array, written) => return Self::Table,
            DeValue::Array(_) | DeValue::Datetime(_) => Value::Other(value.type_str()),
        };
        Self::Toml(value, written.to_owned())
    }

    /// Marks a value in which invalid UTF-8 was replaced.
    pub(super) fn mark_damage(&mut self) {
        if let Self::Toml(_, written) = self
            && written.contains(char::REPLACEMENT_CHARACTER)
        {
            *self = Self::Damaged;
        }
    }

    pub(super) fn text(&self) -> Result<&str, String> {
        match self {
            Self::Toml(Value::String(text), _) | Self::Text(text) => Ok(text),
            // The value may be a password, and the message goes to logs.
            Self::Toml(value, _) => {
                let found = value.type_name();
                Err(format!(
                    "expected a string in quotes, found an unquoted {found}"
                ))
            }
            Self::Table | Self::Damaged => Err(self.unlike("a string")),
        }
    }

    pub(super) fn integer(&self) -> Result<i64, String> {
        match self {
            Self::Toml(Value::Integer(number), _) => Ok(*number),
            Self::Text(text) => text.trim().parse().map_err(|_| self.unlike("an integer")),
            Self::Toml(..) | Self::Table | Self::Damaged => Err(self.unlike("an integer")),
        }
    }

    pub(super) fn boolean(&self) -> Result<bool, String> {
        match self {
            Self::Toml(Value::Boolean(value), _) => Ok(*value),
            Self::Text(text) => text
                .trim()
                .parse()
                .map_err(|_| self.unlike("true or false")),
            Self::Toml(..) | Self::Table | Self::Damaged => Err(self.unlike("true or false")),
        }
    }

    pub(super) fn quantity(&self, form: &str) -> Result<String, String> {
        match self {
            Self::Toml(Value::String(text), _) | Self::Text(text) => Ok(text.clone()),
            Self::Toml(Value::Integer(number), _) => Ok(number.to_string()),
            Self::Toml(Value::Float(number), _) => Ok(format!("{number:.6}")),
            Self::Toml(..) | Self::Table | Self::Damaged => Err(self.unlike(form)),
        }
    }

    fn unlike(&self, expected: &str) -> String {
        let found = match self {
            Self::Damaged => return "not UTF-8 text: save the file as UTF-8".to_owned(),
            Self::Table => "a table".to_owned(),
            Self::Text(text) => format!("\"{text}\""),
            Self::Toml(value, written) => format!("the {} {written}", value.type_name()),
        };
        format!("expected {expected}, found {found}")
    }
}

/// Returns true if the array is written as `[[key]]` sections.
fn is_array_of_tables(array: &DeArray<'_>, written: &str) -> bool {
    written.starts_with("[[") && array.iter().all(|item| item.get_ref().is_table())
}

impl Value {
    fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Integer(_) => "integer",
            Self::Float(_) => "float",
            Self::Boolean(_) => "boolean",
            Self::Other(name) => name,
        }
    }
}
