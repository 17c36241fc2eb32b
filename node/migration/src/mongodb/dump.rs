//! The folder that `mongodump` writes: `DATABASE/COLLECTION.bson` with `COLLECTION.metadata.json`,
//! and the same with `.gz`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use percent_encoding::percent_decode_str;

use super::bson::BsonReader;
use super::metadata::CollectionMetadata;
use super::oplog::is_oplog;
use crate::SourceError;

/// Databases of the server itself.
const SYSTEM_DATABASES: [&str; 3] = ["admin", "config", "local"];
/// The beginning of a file that gzip has packed.
pub(super) const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A collection in the folder.
#[derive(Clone, Debug, Default)]
pub(super) struct DumpedCollection {
    pub(super) database: String,
    pub(super) name: String,
    /// Its documents; a view has none.
    pub(super) data: Option<PathBuf>,
    pub(super) metadata: CollectionMetadata,
    /// Where its metadata is, or else its documents.
    pub(super) place: String,
}

type Documents = BsonReader<Box<dyn Read + Send>>;

impl DumpedCollection {
    /// The name with that of the database.
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.database, self.name)
    }

    /// The documents, from the beginning. mongodump writes a file even for an empty collection, so
    /// a missing one means that the dump is incomplete.
    pub(super) fn read(&self) -> Result<Documents, SourceError> {
        match &self.data {
            Some(path) => {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                Ok(BsonReader::new(unpacked(path)?, format!("{}/{name}", self.database)))
            }
            None => Err(SourceError::new("the collection's `.bson` file is missing")
                .at(&self.place)
                .advise("rerun mongodump, or delete this file to skip the collection")),
        }
    }
}

/// The content of a file of the dump, which may be packed.
pub(super) fn unpacked(path: &Path) -> Result<Box<dyn Read + Send>, SourceError> {
    file_content(path, is_packed(path))
}

/// The content of a file.
pub(super) fn file_content(
    path: &Path,
    is_packed: bool,
) -> Result<Box<dyn Read + Send>, SourceError> {
    let file = File::open(path).map_err(|error| SourceError::new(error).at(path.display()))?;
    let file = BufReader::with_capacity(1 << 18, file);
    Ok(match is_packed {
        true => Box::new(BufReader::with_capacity(1 << 18, MultiGzDecoder::new(file))),
        false => Box::new(file),
    })
}

/// Whether a file is packed, by its name.
pub(super) fn is_packed(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "gz")
}

/// The collections of all databases, without those of the system.
pub(super) fn collections(folder: &Path) -> Result<Vec<DumpedCollection>, SourceError> {
    let mut found = Vec::new();
    for path in entries(folder)?.into_iter().filter(|path| path.is_dir()) {
        let database = unescaped(&path.file_name().unwrap_or_default().to_string_lossy());
        if !SYSTEM_DATABASES.contains(&database.as_str()) {
            found.extend(of_database(&path, &database)?);
        }
    }
    if found.is_empty() {
        // The folder of one database.
        let database = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        let database = database.file_name().unwrap_or_default().to_string_lossy().into_owned();
        found = of_database(folder, &database)?;
    }
    match found.is_empty() {
        false => Ok(found),
        true => Err(SourceError::new("this directory contains no MongoDB dump")
            .at(folder.display())
            .advise("specify the directory that `mongodump` created, usually `dump`")),
    }
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let failed = |error: std::io::Error| SourceError::new(error).at(folder.display());
    let entries = fs::read_dir(folder).map_err(failed)?;
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()
        .map_err(failed)?;
    paths.sort();
    Ok(paths)
}

fn of_database(folder: &Path, database: &str) -> Result<Vec<DumpedCollection>, SourceError> {
    let mut found: BTreeMap<String, DumpedCollection> = BTreeMap::new();
    for path in entries(folder)?.into_iter().filter(|path| path.is_file()) {
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let plain = file.strip_suffix(".gz").unwrap_or(&file);
        let (stem, is_data) =
            match (plain.strip_suffix(".metadata.json"), plain.strip_suffix(".bson")) {
                (Some(stem), _) => (stem, false),
                (_, Some(stem)) => (stem, true),
                _ => continue,
            };
        if is_oplog(&path) {
            continue;
        }
        let collection = found.entry(stem.to_owned()).or_insert_with(|| DumpedCollection {
            database: database.to_owned(),
            name: unescaped(stem),
            place: format!("{database}/{file}"),
            ..DumpedCollection::default()
        });
        if is_data {
            collection.data = Some(path);
        } else {
            collection.metadata = CollectionMetadata::read(&path)?;
            collection.place = format!("{database}/{file}");
            if let Some(name) = &collection.metadata.collection_name {
                collection.name.clone_from(name);
            }
        }
    }
    let is_of_app = |one: &DumpedCollection| {
        !one.name.starts_with("system.") || one.name.starts_with("system.buckets.")
    };
    Ok(found.into_values().filter(is_of_app).collect())
}

/// A name whose special characters are written as in a URL.
fn unescaped(name: &str) -> String {
    percent_decode_str(name).decode_utf8().unwrap_or(name.into()).into_owned()
}
