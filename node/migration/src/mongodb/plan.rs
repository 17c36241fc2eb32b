//! What a dump becomes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, json};

use super::bson::elements;
use super::documents::source_document;
use super::dump::DumpedCollection;
use super::expiry::ExpiryCheck;
use super::ids::{IdKind, shared_ids};
use super::indexes::indexes;
use super::metadata::is_set;
use super::validator::schema;
use super::{MongoCollection, MongoProject};
use crate::storable::ConversionLog;
use crate::{BucketPlan, CollectionPlan, NoteCause, NoteKind, PlanNote, ProjectPlan, SourceError};

/// Ids that several documents would have, and that a note names.
const SHARED_NAMED_MAX: usize = 5;
/// Dropped fields of GridFS files that a note names.
const DROPPED_FIELDS_NAMED_MAX: usize = 100;
/// The fields of a GridFS file that are migrated or only describe its chunks.
const FILE_FIELDS: [&str; 7] =
    ["_id", "filename", "length", "chunkSize", "uploadDate", "contentType", "metadata"];

/// Reads the whole dump once, so that whatever cannot be read is found before anything is written.
pub(super) fn plan(project: &mut MongoProject) -> Result<ProjectPlan, SourceError> {
    let (mut collections, mut notes, mut buckets) = (Vec::new(), Vec::new(), Vec::new());
    for collection in &mut project.collections {
        match collection.is_table() {
            true => collections.push(collection_plan(collection)?),
            false => notes.extend(other_kind(collection)),
        }
    }
    for bucket in &mut project.buckets {
        let (mut files, mut bytes, mut broken) = (0, 0, Vec::new());
        for file in bucket.files()? {
            let (file, is_whole) = file?;
            if is_whole {
                files += 1;
                bytes += file.bytes.unwrap_or_default();
            } else {
                broken.push(file.name);
            }
        }
        let mut note = |kind, text: String| {
            notes.push(PlanNote {
                kind,
                cause: NoteCause::Other,
                subject: format!("bucket `{}`", bucket.target).into(),
                place: bucket.files.place.clone(),
                text,
                advice: String::new(),
            });
        };
        note(
            NoteKind::Differs,
            "files are named `ID/NAME`, where ID is the original file ID".to_owned(),
        );
        if let Some(first) = broken.first() {
            let count = broken.len();
            note(
                NoteKind::Missing,
                format!("{count} files have missing chunks, for example {first}"),
            );
        }
        if let Some(fields) = list_dropped_file_fields(&bucket.files)? {
            note(NoteKind::Missing, format!("fields of files are not migrated: {fields}"));
        }
        let definition = Map::from_iter([("id".to_owned(), json!(bucket.target))]);
        buckets.push(BucketPlan { definition, files: Some(files), bytes: Some(bytes) });
    }
    notes.extend(project.notes.iter().cloned());
    Ok(ProjectPlan {
        origin: format!("MongoDB, {}", project.folder.display()),
        collections,
        buckets,
        users: Some(0),
        notes,
        ..ProjectPlan::default()
    })
}

/// The fields of a GridFS `files` collection that have no counterpart in AeroDB.
fn list_dropped_file_fields(files: &DumpedCollection) -> Result<Option<String>, SourceError> {
    let mut dropped = BTreeSet::new();
    for file in files.read()? {
        let file = file?;
        for (name, _) in elements(&file.bytes).unwrap_or_default() {
            if !FILE_FIELDS.contains(&&*name) && dropped.len() < DROPPED_FIELDS_NAMED_MAX {
                dropped.insert(format!("`{name}`"));
            }
        }
    }
    Ok((!dropped.is_empty()).then(|| Vec::from_iter(dropped).join(", ")))
}

fn collection_plan(collection: &mut MongoCollection) -> Result<CollectionPlan, SourceError> {
    let MongoCollection { dumped, target, shared_ids: shared } = collection;
    let (mut log, mut kinds, mut count) = (ConversionLog::default(), BTreeSet::new(), 0);
    let mut expiry_checks = ExpiryCheck::for_indexes(&dumped.metadata.indexes);
    for document in dumped.read()? {
        let document = document?;
        let (_, id) = source_document(&document, &mut log)?;
        for check in &mut expiry_checks {
            check.add_document(&document.bytes);
        }
        kinds.insert(id.kind);
        count += 1;
    }
    let mut notes = log.into_notes();
    kinds.remove(&IdKind::Missing);
    if kinds.len() > 1 {
        // Ids are texts here, and values of different types may have one text.
        *shared = shared_ids(dumped)?;
        notes.extend(shared_note(shared, &dumped.place));
    }
    let mut note = |subject: &str, text: String, advice: &str| {
        notes.push(PlanNote {
            kind: NoteKind::Differs,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: dumped.place.clone(),
            text,
            advice: advice.to_owned(),
        });
    };
    if dumped.name != *target {
        note("name", format!("renamed to `{target}`"), "");
    }
    if is_set(dumped.metadata.options.capped.as_ref()) {
        let text =
            "capped collections are not supported, so the oldest documents are no longer deleted"
                .to_owned();
        note("size limit", text, "create an index with `ttl_seconds`");
    }
    if let Some(options) = dumped.metadata.options.list_dropped() {
        note("options", format!("options are not migrated: {options}"), "");
    }
    let mut definition = Map::new();
    if let Some(validator) = &dumped.metadata.options.validator {
        let mut left_out = BTreeSet::new();
        match validator.get("$jsonSchema") {
            Some(source) => {
                definition.insert("schema".to_owned(), schema(source, true, &mut left_out));
                definition.insert("validation".to_owned(), json!("warn"));
                let conditions = validator.as_object().into_iter().flat_map(Map::keys);
                left_out.extend(conditions.filter(|name| *name != "$jsonSchema").cloned());
                let text =
                    "documents that do not match the schema are written with a warning".to_owned();
                let advice =
                    "set `validation` to `strict` when `schema_check` reports no violations";
                note("validator", text, advice);
            }
            None => {
                let text = "query-based validators are not supported".to_owned();
                note("validator", text, "write a JSON Schema");
            }
        }
        if !left_out.is_empty() {
            let left_out = left_out.into_iter().collect::<Vec<_>>().join(", ");
            note("validator", format!("omitted from the schema: {left_out}"), "");
        }
    }
    let mut source_indexes = dumped.metadata.indexes.clone();
    for check in expiry_checks {
        notes.extend(
            check.remove_unsafe_ttl(&mut source_indexes).map(|note| note.at(&dumped.place)),
        );
    }
    let indexes = indexes(&source_indexes, &dumped.place, &mut notes);
    Ok(CollectionPlan {
        name: target.clone(),
        source: dumped.full_name(),
        definition,
        indexes,
        documents: Some(count),
        notes,
        ..CollectionPlan::default()
    })
}

/// What becomes of documents that would share an id.
fn shared_note(shared: &BTreeMap<String, BTreeSet<String>>, place: &str) -> Option<PlanNote> {
    if shared.is_empty() {
        return None;
    }
    let named = shared.values().take(SHARED_NAMED_MAX).map(|originals| {
        let originals: Vec<&str> = originals.iter().map(String::as_str).collect();
        originals.join(" and ")
    });
    let mut named = named.collect::<Vec<_>>().join("; ");
    if shared.len() > SHARED_NAMED_MAX {
        named.push_str("; …");
    }
    Some(PlanNote {
        kind: NoteKind::Missing,
        cause: NoteCause::Other,
        subject: "values of `_id`".into(),
        place: place.to_owned(),
        text: format!(
            "IDs are converted to strings, and {} would be shared by multiple documents \
             ({named}): only the first document with each ID is migrated",
            shared.len()
        ),
        advice: "change the `_id` of the other documents, then rerun mongodump".to_owned(),
    })
}

/// Why a view or a time series stays behind.
fn other_kind(collection: &MongoCollection) -> Option<PlanNote> {
    let dumped = &collection.dumped;
    let options = &dumped.metadata.options;
    let (text, advice) = match (&options.view_on, &options.timeseries) {
        (Some(source), _) => {
            let pipeline = options.pipeline.as_ref().map(ToString::to_string).unwrap_or_default();
            let text = format!("the collection is a view of `{source}`: {pipeline}");
            (text, "query with `filter`, `group_by` and `aggregates`".to_owned())
        }
        (None, Some(_)) => {
            let name = dumped.name.trim_start_matches("system.buckets.");
            let advice = format!(
                "run `mongoexport --db={} --collection={name} --out={name}.json`, then \
                 `aerodb import {name}.json --collection {}`",
                dumped.database, collection.target
            );
            (
                "time series collections cannot be migrated from a dump, because mongodump \
                 writes them in an internal format"
                    .to_owned(),
                advice,
            )
        }
        // The documents of a time series, which has a description of its own.
        (None, None) => return None,
    };
    Some(PlanNote {
        kind: NoteKind::Missing,
        cause: NoteCause::Other,
        subject: format!("collection `{}`", dumped.name).into(),
        place: dumped.place.clone(),
        text,
        advice,
    })
}
