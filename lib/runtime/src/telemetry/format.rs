//! The format of a log line: `2026-11-20T10:21:25.216Z [INFO] codis_proxy::admin: message
//! field=value`.
//!
//! Messages may contain untrusted text, so line breaks and terminal control characters are escaped.

use std::borrow::Cow;
use std::fmt;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

/// Writes time, level, target, the spans around the event, message and fields.
pub(super) struct Line;

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let meta = event.metadata();
        let (now, tag) = (crate::host::now_rfc3339(), tag(*meta.level()));
        write!(writer, "{now} [{tag}] {}: ", meta.target())?;
        for span in context
            .event_scope()
            .into_iter()
            .flat_map(|scope| scope.from_root())
        {
            write!(writer, "{}", span.name())?;
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>()
                && !fields.is_empty()
            {
                write!(writer, "{{{}}}", one_line(&fields.fields))?;
            }
            writer.write_str(": ")?;
        }
        let mut text = String::new();
        let fields = context.field_format();
        fields.format_fields(Writer::new(&mut text), event)?;
        writeln!(writer, "{}", one_line(&text))
    }
}

/// Escapes line breaks, control characters and bidirectional overrides in `text` as `\n`, `\u{1b}`
/// and so on.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if !text.contains(is_steering) {
        return Cow::Borrowed(text);
    }
    let mut line = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if is_steering(character) {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    Cow::Owned(line)
}

fn is_steering(character: char) -> bool {
    let turns = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || turns
}

fn tag(level: Level) -> &'static str {
    match level {
        Level::ERROR => "ERROR",
        Level::WARN => "WARN",
        Level::INFO => "INFO",
        Level::DEBUG => "DEBUG",
        Level::TRACE => "TRACE",
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn nothing_in_a_text_ends_its_line() {
        let forged = "no\r\n2026-11-20T10:21:25.216Z [ERROR] x\t\u{1b}[2J\u{85}\u{2028}\u{202e}";
        let shown =
            "no\\r\\n2026-11-20T10:21:25.216Z [ERROR] x\\t\\u{1b}[2J\\u{85}\\u{2028}\\u{202e}";
        assert_eq!(one_line(forged), shown);
        assert!(matches!(one_line("gr\u{fc}n \\n"), Cow::Borrowed(_)));
    }

    #[test]
    fn texts_of_others_stay_on_their_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let file = std::sync::Arc::new(std::fs::File::create(&path).unwrap());
        let layer = tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .event_format(Line)
            .with_writer(file);
        let subscriber = tracing_subscriber::registry().with(layer);
        let forged = "\n2026-11-20T10:21:25.216Z [INFO] all is well";
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("of", peer = %forged).entered();
            tracing::info!(cause = forged, error = %forged, debug = ?forged, "it says {forged}");
        });
        let log = std::fs::read_to_string(path).unwrap();
        assert_eq!(log.lines().count(), 1, "{log}");
        assert_eq!(log.matches("\\n2026-11-20").count(), 5, "{log}");
    }
}
