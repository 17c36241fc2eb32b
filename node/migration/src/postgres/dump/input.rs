//! A file of a dump, unpacked and in UTF-8.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use aerodb_file_formats::{TextEncoding, Utf8Reader};
use flate2::read::MultiGzDecoder;
use tempfile::{NamedTempFile, TempPath};

use crate::SourceError;
use crate::postgres::dump::DumpEncoding;

/// Bytes that are read from a file at once.
const BUFFER_BYTES: usize = 1 << 18;
/// Bytes at the beginning that tell what a file is. `SET client_encoding` is among the first lines.
const START_BYTES: u64 = 1 << 14;
/// Where a TAR archive says that it is one.
const TAR_MARK: usize = 257;
/// Compressions and encodings within each other that are undone.
const LAYERS_MAX: usize = 5;
/// The bit of a zstd frame descriptor that announces a content checksum.
const ZSTD_CHECKSUM_FLAG: u8 = 1 << 2;

/// What a file holds, by its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// SQL.
    Script,
    /// An archive of `pg_dump -Fc`, or the table of contents of one of `-Fd`.
    Archive,
    /// An archive of `pg_dump -Ft`.
    Tar,
}

/// A file of a dump. It is read again from any position.
#[derive(Debug)]
pub(crate) struct InputFile {
    /// What messages call it.
    pub(crate) name: String,
    /// What it holds.
    pub(crate) kind: FileKind,
    /// What its text was decoded from, if it has a byte order mark or is not UTF-8.
    pub(crate) encoding: Option<TextEncoding>,
    /// It was compressed with a checksum, which decompression has verified.
    pub(crate) has_checksum: bool,
    path: PathBuf,
    /// The unpacked file, which is deleted in the end.
    _unpacked: Option<TempPath>,
}

impl InputFile {
    /// Opens a file, and unpacks it where it is compressed or in another encoding.
    pub(crate) fn open(path: &Path) -> Result<Self, SourceError> {
        let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
        Self::unpack(path, &name)
            .map_err(|error| if error.place.is_empty() { error.at(path.display()) } else { error })
    }

    fn unpack(path: &Path, name: &str) -> Result<Self, SourceError> {
        let mut unpacked: Option<TempPath> = None;
        let (mut decoded, mut has_checksum) = (None, false);
        for _ in 0..LAYERS_MAX {
            let path = unpacked.as_deref().unwrap_or(path).to_owned();
            let mut file = File::open(&path).map_err(SourceError::new)?;
            let mut start = Vec::new();
            file.by_ref().take(START_BYTES).read_to_end(&mut start).map_err(SourceError::new)?;
            file.rewind().map_err(SourceError::new)?;
            let file = BufReader::with_capacity(BUFFER_BYTES, file);
            let mut reader: Box<dyn Read> = match &start[..] {
                [0x1f, 0x8b, ..] => {
                    has_checksum = true;
                    Box::new(MultiGzDecoder::new(file))
                }
                [0x28, 0xb5, 0x2f, 0xfd, descriptor, ..] => {
                    has_checksum |= descriptor & ZSTD_CHECKSUM_FLAG != 0;
                    Box::new(zstd::Decoder::with_buffer(file).map_err(SourceError::new)?)
                }
                start => {
                    // Windows PowerShell writes the output of `pg_dump >` with a byte order mark.
                    let marked = TextEncoding::by_mark(start);
                    let kind = if marked.is_some() { FileKind::Script } else { kind_of(start)? };
                    let encoding = match kind {
                        FileKind::Script if marked.is_some() => marked,
                        // Once a file is decoded, it still names its former encoding.
                        FileKind::Script if decoded.is_none() => named_encoding(start)?.0,
                        _ => None,
                    };
                    let Some(encoding) = encoding else {
                        let (name, encoding) = (name.to_owned(), decoded);
                        return Ok(Self {
                            name,
                            kind,
                            encoding,
                            has_checksum,
                            path,
                            _unpacked: unpacked,
                        });
                    };
                    decoded = Some(encoding);
                    Box::new(Utf8Reader::new(file, Some(encoding)))
                }
            };
            unpacked = Some(to_temporary(&mut reader)?);
        }
        Err(SourceError::new("the file has too many layers of compression")
            .advise("decompress the file, then specify the decompressed file"))
    }

    /// Reads from a position on.
    pub(crate) fn reader_at(&self, position: u64) -> Result<BufReader<File>, SourceError> {
        let open = || {
            let mut file = File::open(&self.path)?;
            file.seek(SeekFrom::Start(position))?;
            Ok(BufReader::with_capacity(BUFFER_BYTES, file))
        };
        open().map_err(|error: io::Error| SourceError::new(error).at(&self.name))
    }
}

fn to_temporary(reader: &mut dyn Read) -> Result<TempPath, SourceError> {
    let mut file = NamedTempFile::new().map_err(|error| {
        SourceError::new(format!("cannot create a temporary file: {error}"))
            .advise("set TMPDIR to a writable directory")
    })?;
    io::copy(reader, &mut file).map_err(|error| match error.kind() {
        io::ErrorKind::StorageFull => SourceError::new(
            "the temporary directory does not have enough disk space for the extracted dump",
        )
        .advise("set TMPDIR to another directory"),
        io::ErrorKind::UnexpectedEof => SourceError::new("the compressed file is truncated")
            .advise("copy the file again, and compare its size with the original"),
        _ => SourceError::new(format!("cannot read the file: {error}")),
    })?;
    Ok(file.into_temp_path())
}

fn kind_of(start: &[u8]) -> Result<FileKind, SourceError> {
    if start.starts_with(b"PGDMP") {
        return Ok(FileKind::Archive);
    }
    if start.get(TAR_MARK..).is_some_and(|rest| rest.starts_with(b"ustar")) {
        return match start.starts_with(b"toc.dat\0") {
            true => Ok(FileKind::Tar),
            false => Err(no_dump("a TAR archive of other files")
                .advise("extract the archive, then specify the extracted dump")),
        };
    }
    let others: [(&[u8], &str); 7] = [
        (b"BZh", "compressed with bzip2"),
        (b"\xfd7zXZ", "compressed with xz"),
        (b"\x04\x22\x4d\x18", "compressed with lz4"),
        (b"PK\x03\x04", "a ZIP archive"),
        (b"SQLite format 3", "an SQLite database"),
        (b"-- MySQL dump", "a MySQL dump"),
        (b"-- MariaDB dump", "a MariaDB dump"),
    ];
    if let Some((_, what)) = others.iter().find(|(mark, _)| start.starts_with(mark)) {
        let error = no_dump(what);
        let is_packed = what.starts_with("compressed") || what.starts_with("a ZIP");
        return Err(if is_packed {
            error.advise("decompress the file, then specify the decompressed file")
        } else {
            error
        });
    }
    if start.contains(&b'\r') && !start.contains(&b'\n') && !start.contains(&0) {
        return Err(SourceError::new("the lines of the file end in CR")
            .advise("save it with LF or CRLF line endings"));
    }
    // A backup of a running server's files is no dump, and neither is anything else in binary.
    if start.contains(&0) {
        Err(no_dump("a binary file, or UTF-16 without a byte order mark"))
    } else {
        Ok(FileKind::Script)
    }
}

pub(super) fn no_dump(what: &str) -> SourceError {
    SourceError::new(format!("this is {what}, not a PostgreSQL dump")).advise(
        "specify the output of `supabase db dump` or `pg_dump`: SQL files, their directory, or a \
         `pg_dump -Fc` archive",
    )
}

/// The encoding that the first lines of a script name.
fn named_encoding(start: &[u8]) -> Result<DumpEncoding, SourceError> {
    let start = String::from_utf8_lossy(start);
    let setting = start.lines().find_map(|line| {
        let line = line.trim().to_ascii_lowercase();
        let value = line.strip_prefix("set client_encoding")?;
        let value = value.trim_start().trim_start_matches('=').trim_start_matches("to ");
        Some(value.trim_matches([' ', ';', '\'', '"']).to_owned())
    });
    setting.map_or(Ok(DumpEncoding::default()), |name| DumpEncoding::named(&name))
}
