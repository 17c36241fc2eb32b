//! Files that MongoDB keeps in two collections (GridFS): one of names, and one of parts.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{BufWriter, Cursor, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;

use serde_json::{Map, Value};
use tempfile::NamedTempFile;

use super::bson::{BsonDocument, BsonReader, BsonValue, elements};
use super::documents::{damaged, value_json};
use super::dump::{DumpedCollection, is_packed};
use super::ids::{folder_of, id_of};
use crate::storable::{ConversionLog, DocumentConversion, object_name};
use crate::{SourceError, SourceFile};

/// A bucket of GridFS.
pub(super) struct GridBucket {
    /// The name in AeroDB.
    pub(super) target: String,
    pub(super) files: DumpedCollection,
    pub(super) chunks: DumpedCollection,
    index: Option<ChunkIndex>,
}

/// Where the parts of files are.
struct ChunkIndex {
    /// The parts by the id of their file, in JSON.
    files: HashMap<String, Vec<ChunkPlace>>,
    /// The unpacked file.
    path: PathBuf,
    /// The same, if it had to be unpacked.
    _unpacked: Option<NamedTempFile>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ChunkPlace {
    number: i64,
    position: u64,
    bytes: u64,
}

impl GridBucket {
    pub(super) fn new(target: String, files: DumpedCollection, chunks: DumpedCollection) -> Self {
        Self { target, files, chunks, index: None }
    }

    /// The files, each with whether all of its parts are there.
    pub(super) fn files(
        &mut self,
    ) -> Result<impl Iterator<Item = Result<(SourceFile, bool), SourceError>> + '_, SourceError>
    {
        if self.index.is_none() {
            self.index = Some(ChunkIndex::build(&self.chunks)?);
        }
        let bucket = &*self;
        let documents = bucket.files.read()?;
        Ok(documents.map(move |document| {
            let file = source_file(&document?, &bucket.target)?;
            let parts = bucket.index.as_ref().and_then(|index| index.files.get(&file.key));
            let parts = parts.map(Vec::as_slice).unwrap_or_default();
            let is_in_order = parts.iter().zip(0..).all(|(part, number)| part.number == number);
            let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
            let is_whole = is_in_order && file.bytes == Some(bytes);
            Ok((file, is_whole))
        }))
    }

    /// The content of a file.
    pub(super) fn open(&mut self, file: &SourceFile) -> Result<GridContent, SourceError> {
        let index = match self.index.take() {
            Some(index) => index,
            None => ChunkIndex::build(&self.chunks)?,
        };
        let index = self.index.insert(index);
        let failed = |error| SourceError::new(error).at(index.path.display());
        let parts = index.files.get(&file.key).cloned().unwrap_or_default();
        Ok(GridContent {
            source: File::open(&index.path).map_err(failed)?,
            positions: parts.iter().map(|part| part.position).collect(),
            part: Cursor::default(),
        })
    }
}

/// A document of the collection of names.
fn source_file(document: &BsonDocument, bucket: &str) -> Result<SourceFile, SourceError> {
    let mut log = ConversionLog::default();
    let mut conversion = DocumentConversion { log: &mut log, place: &document.place };
    let broken = |_| damaged(&document.place);
    let mut file = SourceFile { bucket: bucket.to_owned(), ..SourceFile::default() };
    let (mut id, mut name) = (String::new(), String::new());
    for (field, value) in elements(&document.bytes).map_err(broken)? {
        let json = value_json(&value, 2, &mut conversion).map_err(broken)?;
        let text = || serde_json::from_str::<String>(&json).ok();
        match &*field {
            "_id" => {
                id = folder_of(&id_of(&value, &json, &mut conversion).0);
                file.key = json;
            }
            "filename" => name = text().unwrap_or_default(),
            "length" => {
                let length = json.trim_end_matches(".0").parse();
                file.bytes = Some(length.map_err(|_| damaged(&document.place))?);
            }
            "uploadDate" => file.created_at = text(),
            "contentType" => file.content_type = text(),
            "metadata" => {
                let metadata: Value = serde_json::from_str(&json).unwrap_or_default();
                file.metadata = match metadata {
                    Value::Object(metadata) => metadata,
                    Value::Null => Map::new(),
                    other => Map::from_iter([("metadata".to_owned(), other)]),
                };
            }
            _ => {}
        }
    }
    if file.content_type.is_none() {
        let kinds = ["contentType", "content_type", "mimetype"];
        let kind = kinds.into_iter().find_map(|name| file.metadata.get(name)?.as_str());
        file.content_type = kind.filter(|kind| kind.contains('/')).map(str::to_owned);
    }
    file.name = object_name(&id, if name.is_empty() { "file" } else { &name });
    Ok(file)
}

impl ChunkIndex {
    fn build(chunks: &DumpedCollection) -> Result<Self, SourceError> {
        let path = chunks.data.clone().unwrap_or_default();
        let failed = |error: std::io::Error| {
            SourceError::new(format!("cannot decompress the file: {error}"))
                .at(path.display())
                .advise(
                    "set TMPDIR to a directory with enough disk space, or decompress the file \
                     with gunzip",
                )
        };
        let unpacked = is_packed(&path).then(NamedTempFile::new).transpose().map_err(failed)?;
        let mut copy = match &unpacked {
            Some(file) => Some(BufWriter::new(file.reopen().map_err(failed)?)),
            None => None,
        };
        let mut files: HashMap<String, Vec<ChunkPlace>> = HashMap::new();
        for document in chunks.read()? {
            let document = document?;
            if let Some(copy) = &mut copy {
                copy.write_all(&document.bytes).map_err(failed)?;
            }
            let (file, number, data) = chunk(&document)?;
            let (position, bytes) = (document.position, data.len() as u64);
            files.entry(file).or_default().push(ChunkPlace { number, position, bytes });
        }
        if let Some(mut copy) = copy {
            copy.flush().map_err(failed)?;
        }
        files.values_mut().for_each(|parts| parts.sort_unstable());
        let path = unpacked.as_ref().map_or(path, |file| file.path().to_owned());
        Ok(Self { files, path, _unpacked: unpacked })
    }
}

/// The id of the file in JSON, the number of the part, and its bytes.
fn chunk(document: &BsonDocument) -> Result<(String, i64, &[u8]), SourceError> {
    let broken = || damaged(&document.place);
    let (mut file, mut number, mut data) = (None, None, None);
    for (name, value) in elements(&document.bytes).map_err(|_| broken())? {
        match (&*name, value) {
            ("files_id", value) => {
                let mut log = ConversionLog::default();
                let mut conversion = DocumentConversion { log: &mut log, place: &document.place };
                file = value_json(&value, 2, &mut conversion).ok();
            }
            ("n", BsonValue::Int32(value)) => number = Some(i64::from(value)),
            ("n", BsonValue::Int64(value)) => number = Some(value),
            ("n", BsonValue::Double(value)) => number = Some(value as i64),
            ("data", BsonValue::Binary { bytes, .. }) => data = Some(bytes),
            _ => {}
        }
    }
    file.zip(number).zip(data).map(|((file, number), data)| (file, number, data)).ok_or_else(broken)
}

/// The content of a file, part by part.
pub(super) struct GridContent {
    source: File,
    /// Where the parts that are not read yet begin.
    positions: VecDeque<u64>,
    part: Cursor<Vec<u8>>,
}

impl Read for GridContent {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        loop {
            let read = self.part.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            let Some(position) = self.positions.pop_front() else { return Ok(0) };
            self.source.seek(SeekFrom::Start(position))?;
            let document = BsonReader::new(&mut self.source, "chunks".to_owned()).next();
            let document = document.ok_or(std::io::ErrorKind::UnexpectedEof)?;
            let document = document.map_err(std::io::Error::other)?;
            let (_, _, data) = chunk(&document).map_err(std::io::Error::other)?;
            self.part = Cursor::new(data.to_vec());
        }
    }
}
