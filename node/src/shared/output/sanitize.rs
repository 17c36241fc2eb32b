//! Keeps data from controlling the terminal. Field names, IDs, file names, log lines and error
//! messages are chosen by others, and an escape sequence in one could rewrite the screen, set the
//! clipboard or hide a warning.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal, Stderr, Stdout, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Whether a terminal acts on a character: C0 and C1 controls, and bidirectional overrides.
pub(super) fn controls_terminal(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces control characters other than tabs and line breaks with `\uXXXX`. JSON, TOML and
/// TypeScript read that escape as the same character, so their values do not change.
pub(super) fn sanitize(text: &str) -> Cow<'_, str> {
    let is_unsafe = |&(at, character): &(usize, char)| match character {
        '\n' | '\t' => false,
        '\r' => !text[at..].starts_with("\r\n"),
        other => controls_terminal(other),
    };
    let (mut sanitized, mut copied) = (String::new(), 0);
    for (at, character) in text.char_indices().filter(is_unsafe) {
        // Writing to a string cannot fail.
        let _ = write!(sanitized, "{}\\u{:04x}", &text[copied..at], u32::from(character));
        copied = at + character.len_utf8();
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(sanitized + &text[copied..]) }
}

/// A stream of data, such as an export or a response body. A pipe or file receives the exact
/// bytes; a terminal receives sanitized text.
pub(crate) struct DataOutput<W: Write = Stdout> {
    stream: W,
    is_terminal: bool,
    /// The end of the last write, if the next one may complete it: part of a character, or CR.
    pending: Vec<u8>,
}

/// Standard output, for data.
pub(crate) fn data_output() -> DataOutput {
    DataOutput::new(io::stdout())
}

/// Standard error, for logs in JSON.
pub(crate) fn json_log_output() -> DataOutput<Stderr> {
    DataOutput::new(io::stderr())
}

impl<W: Write + IsTerminal> DataOutput<W> {
    fn new(stream: W) -> Self {
        Self { is_terminal: stream.is_terminal(), stream, pending: Vec::new() }
    }
}

impl<W: Write> DataOutput<W> {
    fn write_pending(&mut self, length: usize) -> io::Result<()> {
        let bytes: Vec<u8> = self.pending.drain(..length).collect();
        self.stream.write_all(sanitize(&String::from_utf8_lossy(&bytes)).as_bytes())
    }
}

impl<W: Write> Write for DataOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !self.is_terminal {
            return self.stream.write_all(bytes);
        }
        self.pending.extend_from_slice(bytes);
        let incomplete = self.pending.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        let kept = incomplete + usize::from(self.pending.ends_with(b"\r"));
        self.write_pending(self.pending.len() - kept)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

impl<W: Write> Drop for DataOutput<W> {
    fn drop(&mut self) {
        if !self.pending.is_empty() {
            // The terminal is gone if this fails.
            let _ = self.write_pending(self.pending.len());
        }
    }
}

/// Formats the fields of log lines for people. The logger's own colors are added around them.
pub(crate) struct SanitizedFields;

impl<'w> FormatFields<'w> for SanitizedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&sanitize(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_become_visible() {
        for (text, expected) in [
            ("plain, grüße\n\tand\r\nmore", "plain, grüße\n\tand\r\nmore"),
            ("\u{1b}]0;title\u{7}", r"\u001b]0;title\u0007"),
            ("a\rb\u{8}\u{7f}\u{9b}2J", r"a\u000db\u0008\u007f\u009b2J"),
            ("txt.\u{202e}exe", r"txt.\u202eexe"),
        ] {
            assert_eq!(sanitize(text), expected);
        }
    }

    #[test]
    fn sanitized_json_has_the_same_value() {
        let text: String = ('\0'..='\u{2100}').flat_map(|one| ['\\', one]).collect();
        let value = serde_json::json!({ &text: [&text] });
        for json in [value.to_string(), format!("{value:#}")] {
            assert_eq!(serde_json::from_str::<serde_json::Value>(&sanitize(&json)).unwrap(), value);
        }
    }

    #[test]
    fn data_is_exact_in_a_pipe_and_sanitized_on_a_terminal() {
        let data = b"\xc3\xbc\r\n\x1b[2J\xc2\x9b\x9b\r";
        let shown = "ü\r\n\\u001b[2J\\u009b\u{fffd}\\u000d";
        for (is_terminal, expected) in [(false, &data[..]), (true, shown.as_bytes())] {
            for chunk_bytes in 1..=data.len() {
                let mut written = Vec::new();
                let mut output = DataOutput { stream: &mut written, is_terminal, pending: vec![] };
                data.chunks(chunk_bytes).for_each(|chunk| output.write_all(chunk).unwrap());
                drop(output);
                assert_eq!(written, expected, "in chunks of {chunk_bytes}");
            }
        }
    }
}
