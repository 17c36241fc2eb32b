//! The rows of one table in an archive.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;
use std::sync::Arc;

use aerodb_file_formats::{TextEncoding, Utf8Reader};
use flate2::read::{MultiGzDecoder, ZlibDecoder};

use crate::SourceError;
use crate::postgres::archive::entries::ArchiveCompression;
use crate::postgres::archive::fields::FieldReader;
use crate::postgres::dump::InputFile;

/// Bytes that are unpacked at once.
const BUFFER_BYTES: usize = 1 << 17;

/// Rows in an archive. They can be read any number of times.
#[derive(Clone, Debug)]
pub(crate) struct ArchiveBlock {
    pub(crate) lies: BlockPlace,
    /// How the archive is compressed; files of their own tell it by their names.
    pub(crate) compression: ArchiveCompression,
    /// The archive's encoding, if it is not UTF-8.
    pub(crate) encoding: Option<TextEncoding>,
}

/// Where rows begin.
#[derive(Clone, Debug)]
pub(crate) enum BlockPlace {
    /// In chunks with their lengths, from this position on.
    Chunks { file: Arc<InputFile>, start: u64, integer_bytes: u8 },
    /// So many bytes of a TAR file.
    Range { file: Arc<InputFile>, start: u64, bytes: u64 },
    /// A file of their own.
    File(PathBuf),
}

impl ArchiveBlock {
    /// Reads the rows from the first one, as text in UTF-8.
    pub(crate) fn open(&self) -> Result<Box<dyn BufRead>, SourceError> {
        let packed: Box<dyn Read> = match &self.lies {
            BlockPlace::Chunks { file, start, integer_bytes } => {
                let fields = FieldReader::new(file.reader_at(*start)?, *start, *integer_bytes);
                Box::new(ChunkReader { fields, left: 0, has_ended: false })
            }
            BlockPlace::Range { file, start, bytes } => {
                Box::new(file.reader_at(*start)?.take(*bytes))
            }
            BlockPlace::File(path) => {
                let file = File::open(path).map_err(|error| {
                    SourceError::new(format!("cannot read the rows of a table: {error}"))
                        .at(path.display())
                })?;
                Box::new(BufReader::with_capacity(BUFFER_BYTES, file))
            }
        };
        let is_whole = !matches!(self.lies, BlockPlace::Chunks { .. });
        let text: Box<dyn Read> = match self.compression {
            ArchiveCompression::None => packed,
            ArchiveCompression::Deflate if is_whole => Box::new(MultiGzDecoder::new(packed)),
            ArchiveCompression::Deflate => Box::new(ZlibDecoder::new(packed)),
            ArchiveCompression::Zstd => {
                Box::new(zstd::Decoder::new(packed).map_err(SourceError::new)?)
            }
            ArchiveCompression::Lz4 => {
                return Err(SourceError::new(
                    "the archive uses lz4 compression, which is not supported",
                )
                .advise("convert it to SQL: `pg_restore -f dump.sql FILE`"));
            }
        };
        Ok(match self.encoding {
            None => Box::new(BufReader::with_capacity(BUFFER_BYTES, text)),
            Some(_) => Box::new(BufReader::new(Utf8Reader::new(text, self.encoding))),
        })
    }
}

/// Chunks one behind the other, up to the one of length 0.
struct ChunkReader<R> {
    fields: FieldReader<R>,
    /// Bytes of the chunk that are still to come.
    left: u64,
    has_ended: bool,
}

impl<R: Read> Read for ChunkReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && !self.has_ended {
            let length = self.fields.integer().map_err(io::Error::other)?;
            self.left = u64::try_from(length).map_err(io::Error::other)?;
            self.has_ended = length == 0;
        }
        let most = into.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let read = self.fields.input.read(&mut into[..most])?;
        if read == 0 && most > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.left -= read as u64;
        Ok(read)
    }
}
