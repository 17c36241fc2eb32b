//! Reads scripts in any Unicode encoding. In a file whose lines end in CRLF, each CRLF becomes LF,
//! so that a checkout on Windows gives the same result. Other files keep their carriage returns.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use aerodb_ddl::StatementScanner;
use aerodb_file_formats::{TempFileReader, Utf8Reader};

use crate::shared::exit::UserError;
use crate::tools::commands::text::{self, name_of};

/// The bytes that are read at once. The first chunk shows the line endings.
const CHUNK_BYTES: usize = 256 << 10;

/// A file that can be read several times.
#[derive(Clone)]
pub(crate) struct ScriptFile {
    file: Arc<File>,
    name: String,
    /// Its size on disk.
    pub(crate) bytes: u64,
}

/// The content of a [`ScriptFile`], as UTF-8.
pub(crate) struct ScriptChunks {
    input: Utf8Reader<TempFileReader>,
    has_crlf: Option<bool>,
    /// A carriage return that ended the last chunk.
    pending: Option<u8>,
}

impl ScriptFile {
    /// Opens `path`, or standard input for `-`. A pipe is copied to a temporary file.
    pub(crate) fn open(path: &Path) -> Result<Self, UserError> {
        let open = || -> io::Result<Self> {
            let file = if path == Path::new("-") {
                spool(io::stdin().lock())?
            } else if path.is_file() {
                File::open(path)?
            } else {
                spool(File::open(path)?)?
            };
            Ok(Self { bytes: file.metadata()?.len(), file: Arc::new(file), name: name_of(path) })
        };
        open().map_err(|error| refuse_file(&name_of(path), &error))
    }

    /// The whole script.
    pub(crate) fn read(&self) -> Result<String, UserError> {
        decode_script(TempFileReader::new(self.file.clone())).map_err(|error| self.refuse(&error))
    }

    pub(crate) fn read_chunks(&self) -> ScriptChunks {
        let input = Utf8Reader::new(TempFileReader::new(self.file.clone()), None);
        ScriptChunks { input, has_crlf: None, pending: None }
    }

    pub(crate) fn refuse(&self, cause: &io::Error) -> UserError {
        refuse_file(&self.name, cause)
    }
}

impl ScriptChunks {
    pub(crate) fn read_next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut chunk = Vec::from_iter(self.pending.take());
        let read = self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        if read > 0 && *self.has_crlf.get_or_insert_with(|| has_crlf_lines(&chunk)) {
            self.pending = chunk.pop_if(|byte| *byte == b'\r');
            let mut converted = Vec::with_capacity(chunk.len());
            for line in chunk.split_inclusive(|byte| *byte == b'\n') {
                let content = line.strip_suffix(b"\r\n");
                converted.extend_from_slice(content.unwrap_or(line));
                converted.extend(content.map(|_| b'\n'));
            }
            return Ok(Some(converted));
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}

fn spool(mut pipe: impl Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut file)?;
    Ok(file)
}

fn refuse_file(name: &str, cause: &io::Error) -> UserError {
    UserError::usage(format!("cannot read {name}")).why(cause.to_string())
}

/// Reads the SQL in `file`, or in standard input for `-`.
pub(crate) fn read_script(file: &Path) -> Result<String, UserError> {
    ScriptFile::open(file)?.read()
}

/// Reads a file that is not SQL, in which every CRLF is a line ending.
pub(crate) fn read_text_file(file: &Path) -> Result<String, UserError> {
    Ok(read_script(file)?.replace("\r\n", "\n"))
}

/// Whether all lines at the start of `script` end in CRLF, and one does so outside a literal.
fn has_crlf_lines(script: &[u8]) -> bool {
    let sample = &script[..script.len().min(CHUNK_BYTES)];
    let mut scanner = StatementScanner::default();
    let mut has_line_ending = false;
    for line in sample.split_inclusive(|byte| *byte == b'\n').filter(|it| it.ends_with(b"\n")) {
        if !line.ends_with(b"\r\n") {
            return false;
        }
        let mut at = 0;
        while let Some(end) = scanner.find_end(line, at) {
            at = end + 1;
        }
        has_line_ending |= scanner.open_context().is_none();
    }
    has_line_ending
}

/// `script` as it is read from a file.
pub(crate) fn normalize_line_endings(script: &str) -> Cow<'_, str> {
    if has_crlf_lines(script.as_bytes()) {
        script.replace("\r\n", "\n").into()
    } else {
        script.into()
    }
}

fn decode_script(input: impl Read) -> io::Result<String> {
    Ok(normalize_line_endings(&text::decode(input)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = "select 'Å\nb';\n";

    #[test]
    fn encodings_and_line_endings_give_the_same_script() {
        let windows = format!("\u{feff}{}", SCRIPT.replace('\n', "\r\n"));
        let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 4] = [
            SCRIPT.into(),
            windows.clone().into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(decode_script(&file[..]).unwrap(), SCRIPT);
        }
    }

    #[test]
    fn literals_keep_carriage_returns_that_are_not_line_endings() {
        for script in ["select 'a\r\nb';\n", "select 'a\r\nb';", "-- a\r\nselect 'a\r\nb\n';"] {
            assert_eq!(decode_script(script.as_bytes()).unwrap(), script);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_cause() {
        let error = decode_script(&b"select 1;\nselect '\xc5';"[..]).unwrap_err();
        assert!(error.to_string().contains("line 2 is not valid UTF-8"), "{error}");
        let error = decode_script(&b"select \0;"[..]).unwrap_err();
        assert!(error.to_string().contains("UTF-16"), "{error}");
    }
}
