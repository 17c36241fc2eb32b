//! The bytes of an import: a file, or what comes through a pipe.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;

use aerodb_file_formats::{TempFileReader, TextEncoding, Utf8Reader};

use super::options::{ImportCommand, ImportFormat};
use crate::shared::exit::UserError;

/// Where the records come from.
#[derive(Debug)]
pub(super) struct ImportInput {
    /// The file, or nothing for a pipe: only a file can be gone on with.
    pub(super) file: Option<FileFacts>,
    /// Its form.
    pub(super) format: ImportFormat,
    encoding: Option<TextEncoding>,
    piped: Option<PipedInput>,
}

/// Properties that identify a file and detect a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileFacts {
    /// Where it is, without detours.
    pub(super) path: PathBuf,
    /// How long it is.
    pub(super) bytes: u64,
    /// When it was last changed.
    pub(super) modified_ns: u128,
}

/// Input from a pipe.
enum PipedInput {
    /// All of it, in a file without a name: tables are read twice.
    Kept(Arc<File>),
    /// Text that is read as it comes, once.
    Once(Mutex<Option<BufReader<Box<dyn Read + Send>>>>),
}

impl std::fmt::Debug for PipedInput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a pipe")
    }
}

impl ImportInput {
    /// Looks at the file that a command names. Tables from a pipe are read to the end.
    pub(super) fn open(command: &ImportCommand) -> Result<Self, UserError> {
        let format = match command.format.or_else(|| by_name(&command.file)) {
            Some(format) => format,
            None if is_workbook(&command.file) => {
                return Err(UserError::usage(format!(
                    "cannot import {}: spreadsheet workbooks are not supported",
                    command.file.display()
                ))
                .remedy("save the sheet as CSV (UTF-8), and import that file"));
            }
            None => {
                return Err(UserError::usage(format!(
                    "cannot determine the format of {}",
                    command.file.display()
                ))
                .why("the file name does not end in .jsonl, .ndjson, .json, .csv or .tsv")
                .remedy("specify --format jsonl, json or csv"));
            }
        };
        let unreadable = |error: io::Error| unreadable(&command.file, &error);
        let pipe: Box<dyn Read + Send> = if command.file.as_os_str() == "-" {
            Box::new(io::stdin())
        } else if let Some(facts) = FileFacts::of(&command.file).map_err(unreadable)? {
            return Ok(Self { encoding: command.encoding, ..Self::of_file(facts, format) });
        } else {
            Box::new(File::open(&command.file).map_err(unreadable)?)
        };
        let piped = match format {
            ImportFormat::Csv => PipedInput::Kept(keep(pipe).map_err(|error| {
                let folder = std::env::temp_dir();
                UserError::failed(format!("cannot buffer the input in {}", folder.display()))
                    .why(error.to_string())
                    .remedy(
                        "set TMPDIR to a directory with enough disk space, or import from a file",
                    )
            })?),
            ImportFormat::Json | ImportFormat::Jsonl => {
                let text: Box<dyn Read + Send> = Box::new(
                    Utf8Reader::for_import(pipe, command.encoding, 0).map_err(unreadable)?,
                );
                PipedInput::Once(Mutex::new(Some(BufReader::new(text))))
            }
        };
        Ok(Self { file: None, format, encoding: command.encoding, piped: Some(piped) })
    }

    /// A file in UTF-8, or with a byte order mark.
    pub(super) fn of_file(facts: FileFacts, format: ImportFormat) -> Self {
        Self { file: Some(facts), format, encoding: None, piped: None }
    }

    /// The text from a place on.
    pub(super) fn text_from(&self, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        Ok(match (&self.file, &self.piped) {
            (Some(facts), _) => {
                Box::new(Utf8Reader::for_import(File::open(&facts.path)?, self.encoding, offset)?)
            }
            (None, Some(PipedInput::Kept(file))) => Box::new(Utf8Reader::for_import(
                TempFileReader::new(file.clone()),
                self.encoding,
                offset,
            )?),
            (None, Some(PipedInput::Once(text))) => {
                let text = text.lock().unwrap_or_else(PoisonError::into_inner).take();
                Box::new(text.ok_or_else(|| {
                    io::Error::other(
                        "cannot read the input again, because a pipe can be read only once",
                    )
                })?)
            }
            (None, None) => Box::new(io::empty()),
        })
    }

    /// Decodes all of an input that can be read again, so that nothing is imported from a file in
    /// another encoding.
    pub(super) fn check_encoding(&self) -> io::Result<()> {
        if !matches!(self.piped, Some(PipedInput::Once(_))) {
            io::copy(&mut self.text_from(0)?, &mut io::sink())?;
        }
        Ok(())
    }

    /// First bytes of the text.
    pub(super) fn beginning(&self) -> io::Result<Vec<u8>> {
        if let Some(PipedInput::Once(text)) = &self.piped {
            let mut text = text.lock().unwrap_or_else(PoisonError::into_inner);
            return text
                .as_mut()
                .map_or(Ok(Vec::new()), |text| text.fill_buf().map(<[u8]>::to_vec));
        }
        let mut beginning = Vec::new();
        self.text_from(0)?.take(1 << 13).read_to_end(&mut beginning)?;
        Ok(beginning)
    }
}

impl FileFacts {
    /// Looks at a file. Nothing for a pipe.
    pub(super) fn of(path: &Path) -> io::Result<Option<Self>> {
        let path = path.canonicalize()?;
        let metadata = std::fs::metadata(&path)?;
        if metadata.is_dir() {
            return Err(io::Error::other("the path is a directory, not a file"));
        }
        if !metadata.is_file() {
            return Ok(None);
        }
        // Without a time of change the length alone has to tell.
        let modified =
            metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(Some(Self {
            path,
            bytes: metadata.len(),
            modified_ns: modified.unwrap_or_default().as_nanos(),
        }))
    }
}

fn keep(mut pipe: impl Read) -> io::Result<Arc<File>> {
    let mut file = tempfile::tempfile()?;
    io::copy(&mut pipe, &mut file)?;
    Ok(Arc::new(file))
}

fn by_name(path: &Path) -> Option<ImportFormat> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "jsonl" | "ndjson" => Some(ImportFormat::Jsonl),
        "json" => Some(ImportFormat::Json),
        "csv" | "tsv" | "tab" => Some(ImportFormat::Csv),
        _ => None,
    }
}

/// Whether a file is one of a spreadsheet program, by its name.
fn is_workbook(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    ["xlsx", "xlsm", "xlsb", "xls", "ods", "numbers"]
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

/// A file that cannot be read.
pub(super) fn unreadable(path: &Path, error: &io::Error) -> UserError {
    UserError::usage(format!("cannot read {}", path.display())).why(error.to_string())
}
