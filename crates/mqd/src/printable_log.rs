//! Escapes control and bidirectional characters in all lines of the log. Lines quote what clients have sent, so a
//! client could otherwise forge a line, or command the terminal of whoever reads the log.

use mq_types::printable::{printable, printable_json};
use std::fmt;
use std::io::{self, Write};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

/// Formats the message and the fields of an event for the log in text.
pub(crate) struct PrintableFields;

impl<'writer> FormatFields<'writer> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

/// Takes whole lines of JSON, and passes each on in one write, so that the lines of several threads do not mix.
pub(crate) struct PrintableJson<W>(pub(crate) W);

impl<W: Write> Write for PrintableJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(printable_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::{PrintableFields, PrintableJson};
    use std::sync::Arc;
    use tracing_subscriber::layer::SubscriberExt;

    #[test]
    fn text_and_json_have_one_line_for_an_event_and_nothing_raw() {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let file = Arc::new(log.reopen().expect("it is there"));
        let text = tracing_subscriber::fmt::layer().with_ansi(false).fmt_fields(PrintableFields);
        let text = text.with_writer(Arc::clone(&file));
        let json = tracing_subscriber::fmt::layer().json().flatten_event(true);
        let json = json.with_writer(move || PrintableJson(Arc::clone(&file)));
        let name = "a\nb\x1b\u{9b}\u{202e}";
        tracing::subscriber::with_default(tracing_subscriber::registry().with(text).with(json), || {
            tracing::warn!(%name, "refused {name}");
        });
        let log = std::fs::read_to_string(&log).expect("it is there");
        let [text, json] = Vec::from_iter(log.lines())[..] else { panic!("{log}") };
        assert!(log.is_ascii() && !log.contains('\x1b'), "{log:?}");
        assert!(text.ends_with(r"name=a\nb\u{1b}\u{9b}\u{202e}"), "{text}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(json).expect("it is JSON")["name"], name);
    }
}
