//! Archives of `mongodump --archive`: blocks of documents from several collections at once. They
//! are sorted into a folder as `mongodump --out` writes it.
//!
//! A block has a header, documents, and a mark at its end. The documents of the first block
//! describe the collections; the header of each other one names the collection of its documents.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::bson::{BsonDocument, BsonItem, BsonReader, BsonValue, elements};
use super::documents::damaged;
use super::dump::{GZIP_MAGIC, file_content};
use crate::SourceError;

/// The beginning of an archive.
const ARCHIVE_MAGIC: [u8; 4] = [0x6d, 0xe2, 0x99, 0x81];

/// Writes the collections of an archive, which may be packed, to a new folder.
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
    let mut unpacked = UnpackedArchive { folder: folder.path().to_owned(), files: HashMap::new() };
    let mut is_first = true;
    while let BsonItem::Document(header) = reader.read()? {
        let collection = if is_first { None } else { Some(unpacked.open(&header)?) };
        loop {
            match reader.read()? {
                BsonItem::BlockEnd => break,
                BsonItem::End => {
                    return Err(SourceError::new("the archive ends in the middle of a collection")
                        .at(path.display())
                        .advise("copy the file again, or rerun mongodump"));
                }
                BsonItem::Document(document) => match &collection {
                    Some(collection) => unpacked.write(collection, &document)?,
                    None => unpacked.describe(&document)?,
                },
            }
        }
        if let Some(collection) = collection.filter(|_| is_last(&header)) {
            unpacked.close(&collection)?;
        }
        is_first = false;
    }
    let open: Vec<PathBuf> = unpacked.files.keys().cloned().collect();
    open.iter().try_for_each(|collection| unpacked.close(collection))?;
    Ok(folder)
}

/// The folder with the files that are being written.
struct UnpackedArchive {
    folder: PathBuf,
    files: HashMap<PathBuf, BufWriter<File>>,
}

impl UnpackedArchive {
    /// The file of a collection without its ending, from a document that names the collection.
    fn path(&self, document: &BsonDocument) -> Result<PathBuf, SourceError> {
        let [database, collection] = ["db", "collection"].map(|name| text_of(document, name));
        let (database, collection) =
            database.zip(collection).ok_or_else(|| damaged(&document.place))?;
        let folder = self.folder.join(escaped(&database));
        fs::create_dir_all(&folder).map_err(|error| self.full(&error))?;
        Ok(folder.join(escaped(&collection)))
    }

    fn describe(&self, document: &BsonDocument) -> Result<(), SourceError> {
        let path = self.path(document)?;
        let metadata = text_of(document, "metadata").unwrap_or_default();
        fs::write(with_ending(&path, ".metadata.json"), metadata).map_err(|error| self.full(&error))
    }

    fn open(&mut self, header: &BsonDocument) -> Result<PathBuf, SourceError> {
        let path = with_ending(&self.path(header)?, ".bson");
        if !self.files.contains_key(&path) {
            let file = File::options().create(true).append(true).open(&path);
            let file = file.map_err(|error| self.full(&error))?;
            self.files.insert(path.clone(), BufWriter::new(file));
        }
        Ok(path)
    }

    fn write(&mut self, path: &Path, document: &BsonDocument) -> Result<(), SourceError> {
        let written =
            self.files.get_mut(path).map_or(Ok(()), |file| file.write_all(&document.bytes));
        written.map_err(|error| self.full(&error))
    }

    fn close(&mut self, path: &Path) -> Result<(), SourceError> {
        let flushed = self.files.remove(path).map_or(Ok(()), |mut file| file.flush());
        flushed.map_err(|error| self.full(&error))
    }

    fn full(&self, error: &std::io::Error) -> SourceError {
        SourceError::new(format!("cannot extract the archive: {error}"))
            .at(self.folder.display())
            .advise("set TMPDIR to a directory with enough disk space for the whole dump")
    }
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

fn text_of(document: &BsonDocument, wanted: &str) -> Option<String> {
    elements(&document.bytes).ok()?.into_iter().find_map(|(name, value)| match value {
        BsonValue::Text(text) if name == wanted => Some(text.into_owned()),
        _ => None,
    })
}

/// Whether a header says that no more documents of its collection follow.
fn is_last(header: &BsonDocument) -> bool {
    let elements = elements(&header.bytes).unwrap_or_default();
    elements.iter().any(|(name, value)| name == "EOF" && *value == BsonValue::Bool(true))
}

/// A name as a part of a path, with other characters as in a URL.
fn escaped(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    let bytes = name.bytes().map(|byte| match is_plain(byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    });
    bytes.collect()
}
