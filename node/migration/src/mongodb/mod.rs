//! Databases of MongoDB, as `mongodump` writes them.

mod archive;
mod bson;
mod decimal;
mod documents;
mod dump;
mod expiry;
mod gridfs;
mod ids;
mod indexes;
mod metadata;
mod oplog;
mod plan;
mod validator;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::storable::{ConversionLog, collection_name, new_name};
use crate::{
    NoteKind, PlanNote, ProjectPlan, RecordStream, SourceDocument, SourceError, SourceFile,
    SourceProject, SourceUser,
};
use archive::unpack_archive;
use documents::source_document;
use dump::{DumpedCollection, collections, is_packed};
use gridfs::GridBucket;
use oplog::describe_oplog;

pub use bson::{BsonValue, DamagedBson, elements as bson_elements};

/// Opens the folder that `mongodump` has written, with one or several databases, or an archive,
/// which is unpacked to a temporary folder.
///
/// # Errors
/// When there is no dump, or the description of a collection is damaged.
pub fn open(folder: &Path) -> Result<MongoProject, SourceError> {
    let unpacked = folder.is_file().then(|| unpack_archive(folder)).transpose()?;
    let found = collections(unpacked.as_ref().map_or(folder, TempDir::path))?;
    let notes = describe_dump(&found, unpacked.is_some())?;
    let mut dumped: BTreeMap<String, DumpedCollection> =
        found.into_iter().map(|one| (one.full_name(), one)).collect();
    let mut names: BTreeMap<String, usize> = BTreeMap::new();
    for one in dumped.values() {
        *names.entry(one.name.clone()).or_default() += 1;
    }
    // Databases may have collections, and buckets, of the same name.
    let target = |one: &DumpedCollection, name: &str, taken: &mut BTreeSet<String>| {
        let is_alone = names.get(&one.name).is_none_or(|count| *count == 1);
        let wanted = if is_alone { name.to_owned() } else { format!("{}_{name}", one.database) };
        new_name(collection_name(&wanted), taken)
    };
    let (mut buckets, mut taken) = (Vec::new(), BTreeSet::new());
    let stems: Vec<String> =
        dumped.keys().filter_map(|name| name.strip_suffix(".files").map(str::to_owned)).collect();
    for stem in stems {
        let [files, chunks] = ["files", "chunks"].map(|part| format!("{stem}.{part}"));
        if !dumped.contains_key(&chunks) {
            continue;
        }
        if let (Some(files), Some(chunks)) = (dumped.remove(&files), dumped.remove(&chunks)) {
            let name = files.name.strip_suffix(".files").unwrap_or(&files.name).to_owned();
            buckets.push(GridBucket::new(target(&files, &name, &mut taken), files, chunks));
        }
    }
    let mut taken = BTreeSet::new();
    let collections = dumped.into_values().map(|one| {
        let target = target(&one, &one.name, &mut taken);
        MongoCollection { dumped: one, target, shared_ids: BTreeMap::new() }
    });
    let collections = collections.collect();
    Ok(MongoProject { folder: folder.to_owned(), collections, buckets, notes, _unpacked: unpacked })
}

/// Reports what concerns the whole dump: its oplog, and files whose integrity cannot be verified.
fn describe_dump(
    collections: &[DumpedCollection],
    is_archive: bool,
) -> Result<Vec<PlanNote>, SourceError> {
    let mut files = collections.iter().filter_map(|collection| collection.data.as_deref());
    let mut notes = Vec::new();
    // The oplog is beside the directories of the databases, even if only one of them is migrated.
    if let Some(database) = files.clone().find_map(Path::parent) {
        notes.extend(describe_oplog(&database.join(".."))?);
    }
    if !is_archive && !files.all(is_packed) {
        let text = "uncompressed `.bson` files have no end marker or checksum, so a file that was \
                    cut between two documents or modified cannot be detected";
        let advice = "compare the document counts with the source, or dump with `--archive`";
        notes.push(PlanNote::new(NoteKind::Unverified, "dump", text).advise(advice));
    }
    Ok(notes)
}

/// A dump of MongoDB.
pub struct MongoProject {
    folder: PathBuf,
    collections: Vec<MongoCollection>,
    buckets: Vec<GridBucket>,
    /// Notes about the whole dump.
    notes: Vec<PlanNote>,
    /// Where an archive was unpacked. Dropped last.
    _unpacked: Option<TempDir>,
}

/// A collection with its name in AeroDB.
struct MongoCollection {
    dumped: DumpedCollection,
    target: String,
    /// Ids that several documents would have, with their values of `_id`. The plan finds them.
    shared_ids: BTreeMap<String, BTreeSet<String>>,
}

impl MongoCollection {
    /// Whether it has documents of its own, in a form that comes.
    fn is_table(&self) -> bool {
        let options = &self.dumped.metadata.options;
        let is_time_series =
            options.timeseries.is_some() || self.dumped.name.starts_with("system.buckets.");
        options.view_on.is_none() && !is_time_series
    }
}

impl SourceProject for MongoProject {
    fn plan(&mut self) -> Result<ProjectPlan, SourceError> {
        plan::plan(self)
    }

    fn documents(
        &mut self,
        collection: &str,
    ) -> Result<RecordStream<'_, SourceDocument>, SourceError> {
        let found = self.collections.iter().find(|one| one.target == collection && one.is_table());
        let found = found
            .ok_or_else(|| SourceError::new(format!("collection `{collection}` does not exist")))?;
        let documents = found.dumped.read()?;
        // Of documents that would share an id the first one has it.
        let mut owners: BTreeMap<String, String> = BTreeMap::new();
        Ok(Box::new(documents.map(move |document| {
            let mut log = ConversionLog::default();
            let (document, id) = source_document(&document?, &mut log)?;
            if !found.shared_ids.contains_key(&id.text) {
                return Ok(document);
            }
            let owner = owners.entry(id.text).or_insert_with(|| id.original.clone());
            if *owner == id.original {
                return Ok(document);
            }
            let problem = format!(
                "`_id` {} converts to the same string as {owner} in another document: change one \
                 of the two `_id` values",
                id.original
            );
            Err(SourceError::new(problem).at(document.place))
        })))
    }

    fn users(&mut self) -> Result<RecordStream<'_, SourceUser>, SourceError> {
        // Users of the database are no users of the app.
        Ok(Box::new(std::iter::empty()))
    }

    fn files(&mut self) -> Result<RecordStream<'_, SourceFile>, SourceError> {
        let files = self.buckets.iter_mut().map(GridBucket::files);
        let files = files.collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
        Ok(Box::new(files.filter_map(|file| match file {
            Ok((file, is_whole)) => is_whole.then_some(Ok(file)),
            Err(error) => Some(Err(error)),
        })))
    }

    fn open_file(
        &mut self,
        file: &SourceFile,
    ) -> Result<Option<Box<dyn Read + Send>>, SourceError> {
        let bucket = self.buckets.iter_mut().find(|bucket| bucket.target == file.bucket);
        let bucket = bucket
            .ok_or_else(|| SourceError::new(format!("bucket `{}` does not exist", file.bucket)))?;
        Ok(Some(Box::new(bucket.open(file)?)))
    }
}
