//! The output on stdout: JSON in the format of Codis, and aligned status lines. Notes go to stderr.

use std::io::{ErrorKind, IsTerminal as _, Write};
use std::process::ExitCode;

use codis_core::json;
use codis_runtime::http::change::Outcome;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;
use serde_json::{Value, json};

use crate::changes::Summary;

/// The result of a command that has finished.
#[derive(Debug)]
pub(crate) enum Answer {
    /// Success, which prints nothing as text.
    Done,
    /// A value that is printed as JSON in both output formats.
    Json(Value),
    /// Human-readable lines, with an equivalent JSON value.
    Lines {
        /// Ends in a line break.
        text: String,
        /// Notes for stderr, which a script that parses the lines must not see.
        notes: String,
        /// For `--output=json`.
        value: Value,
    },
    /// The output has already been printed.
    Printed,
    /// A result that is incomplete, or has found something wrong.
    Unwell(Box<Self>),
}

impl Answer {
    /// Creates a result that is printed as JSON in both output formats.
    ///
    /// # Errors
    /// The value cannot be serialized.
    pub(crate) fn json<T: Serialize + ?Sized>(value: &T) -> anyhow::Result<Self> {
        Ok(Self::Json(serde_json::to_value(value)?))
    }

    /// Creates a result from human-readable lines and an equivalent value.
    ///
    /// # Errors
    /// The value cannot be serialized.
    pub(crate) fn lines<T: Serialize + ?Sized>(text: String, value: &T) -> anyhow::Result<Self> {
        Self::lines_and_notes(text, String::new(), value)
    }

    /// Makes the exit code a failure if the condition holds.
    #[must_use]
    pub(crate) fn unwell_if(self, is_unwell: bool) -> Self {
        match is_unwell {
            true => Self::Unwell(Box::new(self)),
            false => self,
        }
    }

    /// Like [`Self::lines`], with notes for stderr.
    ///
    /// # Errors
    /// The value cannot be serialized.
    pub(crate) fn lines_and_notes<T: Serialize + ?Sized>(
        text: String,
        notes: String,
        value: &T,
    ) -> anyhow::Result<Self> {
        let value = serde_json::to_value(value)?;
        Ok(Self::Lines { text, notes, value })
    }

    /// Adds the key `outcome` to a JSON object.
    pub(crate) fn add_outcome(&mut self, outcome: Outcome) {
        match self {
            Self::Json(value) | Self::Lines { value, .. } if value.is_object() => {
                value["outcome"] = json!(outcome);
            }
            Self::Unwell(answer) => answer.add_outcome(outcome),
            _ => {}
        }
    }

    /// Prints the result.
    ///
    /// # Errors
    /// Stdout cannot be written.
    pub(crate) fn show(&self, as_json: bool) -> anyhow::Result<()> {
        match self {
            Self::Done if as_json => print_json("OK"),
            Self::Done | Self::Printed => Ok(()),
            Self::Lines { text, notes, .. } if !as_json => {
                print(text.as_bytes())?;
                note(notes);
                Ok(())
            }
            Self::Json(value) | Self::Lines { value, .. } => print_json(value),
            Self::Unwell(answer) => answer.show(as_json),
        }
    }

    /// Returns the exit code after it has been printed.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(u8::from(matches!(self, Self::Unwell(_))))
    }
}

/// Prints one round of `--watch`: on a terminal in place of the last one, and JSON as one line.
/// Returns false if stdout has been closed.
///
/// # Errors
/// Stdout cannot be written.
pub(crate) fn refresh(answer: anyhow::Result<Answer>, as_json: bool) -> anyhow::Result<bool> {
    let (text, value) = match answer {
        Ok(Answer::Unwell(answer)) => return refresh(Ok(*answer), as_json),
        Ok(Answer::Lines { text, notes, value }) => (text + &notes, value),
        Ok(Answer::Json(value)) => (format!("{value:#}\n"), value),
        Ok(Answer::Done | Answer::Printed) => return Ok(true),
        Err(error) => {
            let text = format!("{error:#}");
            (format!("{text}\n"), json!({ "error": text }))
        }
    };
    let mut stdout = std::io::stdout().lock();
    let written = match (as_json, stdout.is_terminal()) {
        (true, _) => writeln!(stdout, "{value}"),
        (false, true) => write!(stdout, "\x1b[H\x1b[2J{text}"),
        (false, false) => writeln!(stdout, "{text}"),
    };
    match written.and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        other => Ok(other.map(|()| true)?),
    }
}

/// Prints the error of a command to stderr, and what the command has changed.
pub(crate) fn report(error: Option<String>, summary: Option<Summary>, as_json: bool) {
    if !as_json {
        note(
            &error
                .map(|text| format!("codis-admin: {text}\n"))
                .unwrap_or_default(),
        );
        return note(
            &summary
                .filter(Summary::has_calls)
                .map(|sent| sent.lines())
                .unwrap_or_default(),
        );
    }
    let mut object = serde_json::Map::from_iter(error.map(|text| ("error".into(), text.into())));
    if let Value::Object(summary) = json!(summary) {
        object.extend(summary);
    }
    if !object.is_empty() {
        note(&format!("{}\n", Value::Object(object)));
    }
}

/// Prints to stderr. Unlike `eprint!`, it does not panic when that fails.
pub(crate) fn note(text: &str) {
    let _unread = std::io::stderr().write_all(text.as_bytes());
}

fn print_json<T: Serialize + ?Sized>(value: &T) -> anyhow::Result<()> {
    let mut text = json::encode(value);
    text.push(b'\n');
    print(&text)
}

/// Prints bytes. A closed pipe (`| head`) is not an error.
///
/// # Errors
/// Stdout cannot be written.
pub(crate) fn print(text: &[u8]) -> anyhow::Result<()> {
    stream(text).map(drop)
}

/// Like [`print()`]. Returns false once the pipe is closed.
///
/// # Errors
/// Stdout cannot be written.
pub(crate) fn stream(text: &[u8]) -> anyhow::Result<bool> {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_all(text).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        other => Ok(other.map(|()| true)?),
    }
}

/// Lines of cells, each column as wide as its widest cell, without trailing blanks.
pub(crate) fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width_of = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(|cell| cell.chars().count())
            .max()
    };
    let widths: Vec<usize> = (0..columns)
        .map(|column| width_of(column).unwrap_or(0))
        .collect();
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> = row
            .iter()
            .zip(&widths)
            // `format!` panics on a width above 65,535.
            .map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.chars().count()))
            .collect();
        text.push_str(cells.join(" ").trim_end());
        text.push('\n');
    }
    text
}

/// Aligns rows below a header, whose words name the columns.
pub(crate) fn table(header: &str, rows: Vec<Vec<String>>) -> String {
    let header = header.split(' ').map(str::to_owned).collect();
    let padded = |row: Vec<String>| row.iter().map(|cell| printable(cell) + " ").collect();
    let rows: Vec<Vec<String>> = [header].into_iter().chain(rows).map(padded).collect();
    aligned(&rows)
}

/// Escapes control characters, so that text from users cannot control the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escape = |it: char| match it.is_control() {
        true => it.escape_default().to_string(),
        false => it.to_string(),
    };
    text.chars().map(escape).collect()
}

/// Formats a size.
pub(crate) fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

/// Formats seconds in the largest unit that keeps two digits.
pub(crate) fn elapsed(seconds: i64) -> String {
    match seconds.max(0) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

/// Formats seconds since 1970 in the local time zone.
pub(crate) fn local_time(seconds: i64) -> String {
    let time = Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX);
    let local = time.to_zoned(TimeZone::system());
    local.strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// Formats milliseconds since 1970 in the local time zone, with its offset.
pub(crate) fn zoned_time(millis: i64) -> String {
    let time = Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX);
    time.to_zoned(TimeZone::system())
        .strftime("%Y-%m-%d %H:%M:%S%.f%:z")
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_control_the_terminal() {
        let rows = vec![vec!["\x1b[2J\n".to_owned(), "b".to_owned()]];
        assert_eq!(table("A B", rows), "A            B\n\\u{1b}[2J\\n  b\n");
    }

    #[test]
    fn columns_line_up() {
        let rows = [
            vec!["a".to_owned(), "b".to_owned()],
            vec!["long".to_owned(), String::new()],
        ];
        assert_eq!(aligned(&rows), "a    b\nlong\n");
    }
}
