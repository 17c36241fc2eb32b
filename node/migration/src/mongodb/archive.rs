//! Extracts a `mongodump --archive` file into the directory layout of `mongodump --out`.
//!
//! An archive is a sequence of blocks, each with a header, documents and a terminator. The first
//! block lists the collections. The header of every other block names the collection of its
//! documents, and blocks of different collections are interleaved. Each collection ends with a
//! block whose header has `EOF` set and holds the CRC-64 of all its documents.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, Digest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tempfile::TempDir;

use super::bson::{BsonDocument, BsonItem, BsonReader, BsonValue, elements};
use super::documents::damaged;
use super::dump::{GZIP_MAGIC, file_content};
use crate::SourceError;

/// The beginning of an archive.
const ARCHIVE_MAGIC: [u8; 4] = [0x6d, 0xe2, 0x99, 0x81];

const COPY_AGAIN: &str = "copy the file again, or rerun mongodump";

/// A database and a collection in it. The oplog has no database.
type CollectionKey = (String, String);

/// Extracts an archive, which may be compressed, into a temporary directory. Fails unless every
/// collection has its end marker and checksum.
pub(super) fn unpack_archive(path: &Path) -> Result<TempDir, SourceError> {
    let failed = |error: std::io::Error| SourceError::new(error).at(path.display());
    let mut beginning = Vec::new();
    File::open(path).and_then(|file| file.take(2).read_to_end(&mut beginning)).map_err(failed)?;
    let mut source = file_content(path, beginning == GZIP_MAGIC)?;
    let mut beginning = Vec::new();
    (&mut source).take(4).read_to_end(&mut beginning).map_err(failed)?;
    if beginning != ARCHIVE_MAGIC {
        return Err(SourceError::new("this file is not a `mongodump --archive` archive")
            .at(path.display())
            .advise("specify the directory or archive that `mongodump` created"));
    }
    let folder = tempfile::tempdir().map_err(failed)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut reader = BsonReader::new(source, name);
    let mut unpacked = UnpackedArchive {
        folder: folder.path().to_owned(),
        open: BTreeMap::new(),
        unfinished: BTreeSet::new(),
    };
    unpacked
        .read_blocks(&mut reader)
        .map_err(|error| if error.place.is_empty() { error.at(path.display()) } else { error })?;
    Ok(folder)
}

/// The state of an extraction.
struct UnpackedArchive {
    folder: PathBuf,
    /// Collections whose blocks have started.
    open: BTreeMap<CollectionKey, OpenCollection>,
    /// Collections whose end marker is still expected.
    unfinished: BTreeSet<CollectionKey>,
}

/// The file of a collection, and the checksum of its documents so far.
struct OpenCollection {
    file: BufWriter<File>,
    checksum: Digest,
}

impl UnpackedArchive {
    fn read_blocks(&mut self, reader: &mut BsonReader<impl Read>) -> Result<(), SourceError> {
        next_in_block(reader)?.ok_or_else(missing_header)?;
        while let Some(description) = next_in_block(reader)? {
            self.describe(&description)?;
        }
        loop {
            match reader.read()? {
                BsonItem::Document(header) => self.read_block(&header, reader)?,
                BsonItem::BlockEnd => return Err(missing_header()),
                BsonItem::End => break,
            }
        }
        let Some((database, collection)) = self.unfinished.first() else { return Ok(()) };
        let problem =
            format!("the archive is truncated: `{database}.{collection}` has no end marker");
        Err(SourceError::new(problem).advise(COPY_AGAIN))
    }

    fn describe(&mut self, description: &BsonDocument) -> Result<(), SourceError> {
        let key = collection_key(description)?;
        let metadata = text_of(description, "metadata").unwrap_or_default();
        if !metadata.is_empty() {
            let written = fs::write(self.create_path(&key, ".metadata.json")?, metadata);
            written.map_err(|error| self.full(&error))?;
        }
        self.unfinished.insert(key);
        Ok(())
    }

    fn read_block(
        &mut self,
        header: &BsonDocument,
        reader: &mut BsonReader<impl Read>,
    ) -> Result<(), SourceError> {
        let key = collection_key(header)?;
        let mut open = match self.open.remove(&key) {
            Some(open) => open,
            None => self.start_collection(&key)?,
        };
        while let Some(document) = next_in_block(reader)? {
            open.checksum.update(&document.bytes);
            open.file.write_all(&document.bytes).map_err(|error| self.full(&error))?;
        }
        let fields = elements(&header.bytes).map_err(|_| damaged(&header.place))?;
        let has = |wanted: &str, expected: BsonValue<'_>| {
            fields.iter().any(|(name, value)| name == wanted && *value == expected)
        };
        if !has("EOF", BsonValue::Bool(true)) {
            self.open.insert(key, open);
            return Ok(());
        }
        let (database, collection) = &key;
        if !has("CRC", BsonValue::Int64(open.checksum.finalize() as i64)) {
            let problem = format!(
                "the archive is corrupt: the checksum of `{database}.{collection}` does not match"
            );
            return Err(SourceError::new(problem).advise(COPY_AGAIN));
        }
        // A time series is listed under its own name, but its blocks are those of its buckets.
        if let Some(series) = collection.strip_prefix("system.buckets.") {
            self.unfinished.remove(&(database.clone(), series.to_owned()));
        }
        self.unfinished.remove(&key);
        open.file.flush().map_err(|error| self.full(&error))
    }

    fn start_collection(&mut self, key: &CollectionKey) -> Result<OpenCollection, SourceError> {
        let path = self.create_path(key, ".bson")?;
        let file = File::options().create(true).append(true).open(path);
        let file = BufWriter::new(file.map_err(|error| self.full(&error))?);
        self.unfinished.insert(key.clone());
        // Go's `crc64.ECMA`, which mongodump uses, is CRC-64/XZ.
        Ok(OpenCollection { file, checksum: Digest::new(CrcAlgorithm::Crc64Xz) })
    }

    /// Returns the path of a collection's file, and creates its directory.
    fn create_path(&self, key: &CollectionKey, ending: &str) -> Result<PathBuf, SourceError> {
        let folder = self.folder.join(escaped(&key.0));
        fs::create_dir_all(&folder).map_err(|error| self.full(&error))?;
        Ok(folder.join(escaped(&key.1) + ending))
    }

    fn full(&self, error: &std::io::Error) -> SourceError {
        SourceError::new(format!("cannot extract the archive: {error}"))
            .at(self.folder.display())
            .advise("set TMPDIR to a directory with enough disk space for the whole dump")
    }
}

/// The next document of a block; `None` at the block's terminator.
fn next_in_block(reader: &mut BsonReader<impl Read>) -> Result<Option<BsonDocument>, SourceError> {
    match reader.read()? {
        BsonItem::Document(document) => Ok(Some(document)),
        BsonItem::BlockEnd => Ok(None),
        BsonItem::End => {
            let problem = "the archive ends in the middle of a block";
            Err(SourceError::new(problem).advise(COPY_AGAIN))
        }
    }
}

fn missing_header() -> SourceError {
    SourceError::new("the archive is corrupt: a block has no header").advise(COPY_AGAIN)
}

fn collection_key(document: &BsonDocument) -> Result<CollectionKey, SourceError> {
    let [database, collection] = ["db", "collection"].map(|name| text_of(document, name));
    database.zip(collection).ok_or_else(|| damaged(&document.place))
}

fn text_of(document: &BsonDocument, wanted: &str) -> Option<String> {
    elements(&document.bytes).ok()?.into_iter().find_map(|(name, value)| match value {
        BsonValue::Text(text) if name == wanted => Some(text.into_owned()),
        _ => None,
    })
}

/// A name as a part of a path, with other characters as in a URL.
fn escaped(name: &str) -> String {
    const ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');
    utf8_percent_encode(name, ESCAPES).to_string()
}
