//! Index changes for document writes, the owners of unique values, and online index builds.
//!
//! An index is built while writes continue. Every write maintains it from its creation on, and the
//! leader proposes steps that add the older documents in ID order. A step has the entries of
//! documents as of some revision. Documents that have changed since are skipped, because their
//! writes have updated the index. Progress is part of the replicated state, so a new leader resumes
//! the build.

use std::collections::HashSet;
use std::sync::Arc;

use aerodb_proto as proto;
use aerodb_proto::refusal_reason::Kind as ReasonKind;
use bytes::Bytes;
use proto::{
    Collection, Effect, IndexChange, IndexState, Refusal, Violation, effect::Kind, outcome,
};

use super::documents::{CommitStamp, DecideError, TargetCollection};
use super::overlay::Overlay;
use super::{OperationDecision, index_rebuilds, recent_changes, references, refusal};
use crate::base::limits::Limits;
use crate::catalog::index_replacements;
use crate::document::body::BodyReader;
use crate::document::index::{CompiledIndex, EntryRole, IndexEntries, IndexingError};
use crate::document::json::{MemberNames, Value};
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// The maximum number of events to check since a build step was read. Beyond it, the step is read
/// again.
const EVENTS_MAX: usize = 50_000;

/// The number of text index entries that count as one ordinary entry.
const WORDS_PER_ENTRY: usize = 8;

/// The size of an entry without its values: its protobuf framing, and the ID in its key.
const ENTRY_OVERHEAD_BYTES: usize = 16;

/// Changes by one command to the index entries of one document.
pub(super) struct IndexChangeSet {
    pub(super) indexes: Vec<IndexChange>,
    /// The unique values that the document releases, and those that it claims.
    freed: Vec<Vec<u8>>,
    claimed: Vec<(Vec<u8>, String)>,
}

/// Approximate size of a change in the log.
pub(super) fn measure_bytes(change: &IndexChange) -> usize {
    change.removed.iter().chain(&change.added).map(|entry| entry.len() + ENTRY_OVERHEAD_BYTES).sum()
}

/// The number of entries that a change counts against the command's limit. Words count less,
/// because they are numerous and short, and mostly belong to new documents, which need no lookups.
pub(super) fn count_weighted_entries(change: &IndexChange) -> usize {
    let is_word = |entry: &&Bytes| {
        let role = entry.first().and_then(|role| EntryRole::from_byte(*role));
        matches!(role, Some(EntryRole::Word(_)))
    };
    let all = change.removed.len() + change.added.len();
    let words = change.removed.iter().chain(&change.added).filter(is_word).count();
    all - words + words / WORDS_PER_ENTRY
}

impl IndexChangeSet {
    pub(super) fn is_unique(&self) -> bool {
        !self.freed.is_empty() || !self.claimed.is_empty()
    }
}

/// Reads the indexed fields of successive documents.
#[derive(Default)]
pub(super) struct IndexFieldReader {
    /// The last document's collection, and readers for the versions before and after a change.
    readers: Option<(u32, BodyReader, BodyReader)>,
    entry: Vec<u8>,
}

impl IndexFieldReader {
    fn select_collection(
        &mut self,
        collection: u32,
        members: &MemberNames,
    ) -> (&mut BodyReader, &mut BodyReader, &mut Vec<u8>) {
        let readers = self.readers.take().filter(|(id, ..)| *id == collection);
        let new =
            || (collection, BodyReader::new(members.clone()), BodyReader::new(members.clone()));
        let (_, base, now) = self.readers.insert(readers.unwrap_or_else(new));
        (base, now, &mut self.entry)
    }
}

fn read_indexed_fields<'r>(
    reader: &'r mut BodyReader,
    document: Option<&DocumentRecord>,
) -> Result<Option<&'r Value>, Error> {
    let read = document.map(|document| reader.read(&document.body)).transpose();
    read.map_err(|e| Error::malformed("a document", e))
}

/// Whether a member certainly has the same index entries as before. `==` does not tell `0.0` from
/// `-0.0`, so values that can contain floats count as changed.
fn is_unchanged(before: Option<&Value>, after: Option<&Value>) -> bool {
    let is_plain =
        |it: &Value| matches!(it, Value::Null | Value::Bool(_) | Value::Int(_) | Value::String(_));
    before == after
        && match before {
            Some(Value::Array(items)) => items.iter().all(is_plain),
            other => other.is_none_or(is_plain),
        }
}

/// Changes to the indexes of `collection` when a document changes from `base` to `now`.
pub(super) fn compute_changes(
    overlay: &Overlay,
    field_reader: &mut IndexFieldReader,
    collection: u32,
    base: Option<&DocumentRecord>,
    now: Option<&DocumentRecord>,
) -> Result<IndexChangeSet, DecideError> {
    let mut changes =
        IndexChangeSet { indexes: Vec::new(), freed: Vec::new(), claimed: Vec::new() };
    let indexes = overlay.catalog().indexes(collection);
    let Some(members) = overlay.catalog().indexed_members(collection) else { return Ok(changes) };
    let (read_base, read_now, entry) = field_reader.select_collection(collection, members);
    let (base, now) = (read_indexed_fields(read_base, base)?, read_indexed_fields(read_now, now)?);
    for index in indexes.iter().filter(|index| index.is_kept()) {
        // Fast path for an insert: there is nothing to compare, and no unique value to claim.
        if let (None, Some(now), false) = (base, now, index.definition.unique) {
            let added =
                index.new_entries(now, entry).map_err(|unfit| refuse_unindexable(&unfit))?;
            if !added.is_empty() {
                let (removed, building) = (Vec::new(), index.is_incomplete());
                changes.indexes.push(IndexChange {
                    index_id: index.definition.id,
                    removed,
                    added,
                    building,
                });
            }
            continue;
        }
        if let (Some(base), Some(now)) = (base, now)
            && !index.is_incomplete()
            && !index.is_building()
            && index.members.names().all(|name| is_unchanged(base.get(name), now.get(name)))
        {
            continue;
        }
        let entries = |document: Option<&Value>| match document {
            Some(document) => index.entries(document),
            None => Ok(IndexEntries::new()),
        };
        // A value that an earlier release accepted into a ready index can still be changed.
        let was_accepted = || {
            !index.is_building() && base.is_some_and(|base| index.check_comparable(base).is_err())
        };
        if let Some(Err(unfit)) = now.map(|now| index.check_comparable(now))
            && !was_accepted()
        {
            return Err(refuse_unindexable(&unfit).into());
        }
        // A document stored before the index may not fit it. The build then fails, and there is no
        // entry to remove.
        let (before, after) = (
            entries(base).unwrap_or_default(),
            entries(now).map_err(|unfit| refuse_unindexable(&unfit))?,
        );
        // An incomplete index may lack the old entries, so all entries are removed and added again.
        // Otherwise only the differences are logged.
        let building = index.is_incomplete();
        let without = |all: &IndexEntries, other: &IndexEntries| -> Vec<Bytes> {
            let differs = |(values, role): &(&Vec<u8>, &EntryRole)| {
                building || other.get(*values) != Some(*role)
            };
            all.iter().filter(differs).map(|(values, role)| role.entry(values)).collect()
        };
        let (mut removed, added) = (without(&before, &after), without(&after, &before));
        if planted!("deleted-stays-indexed") && now.is_none() {
            removed.clear();
        }
        if index.definition.unique {
            let key =
                |values: &[u8]| keys::index_entry(collection, index.definition.id, values, &[]);
            let claims = |entries: &IndexEntries, other: &IndexEntries| -> Vec<Vec<u8>> {
                let new = entries.keys().filter(|values| building || !other.contains_key(*values));
                new.filter(|values| index.claims(values)).map(|values| key(values)).collect()
            };
            changes.freed.extend(claims(&before, &after));
            changes.claimed.extend(
                claims(&after, &before).into_iter().map(|key| (key, index.definition.name.clone())),
            );
        }
        if !removed.is_empty() || !added.is_empty() {
            changes.indexes.push(IndexChange {
                index_id: index.definition.id,
                removed,
                added,
                building,
            });
        }
    }
    Ok(changes)
}

/// Stages the new owners of unique values, or fails if a value belongs to another document. All
/// values are released before any is claimed, so that two documents can swap values in one
/// transaction.
pub(super) fn claim_unique_values(
    overlay: &mut Overlay,
    documents: &[(String, IndexChangeSet)],
) -> Result<(), DecideError> {
    for (id, changes) in documents {
        for key in &changes.freed {
            // During a build, the value may not be in the index yet, or may belong to another
            // document.
            if overlay.owner(key)?.as_deref() == Some(id) {
                overlay.stage_owner(key.clone(), None);
            }
        }
    }
    for (id, changes) in documents {
        for (key, index) in &changes.claimed {
            if overlay.owner(key)?.is_some_and(|owner| owner != *id) && !planted!("unique-ignored")
            {
                let detail = format!("duplicate value violates unique index {index:?}");
                return Err(Refusal {
                    document_id: id.clone(),
                    reason: ReasonKind::UniqueIndex(index.clone()).into_field(),
                    ..refusal("unique_violation", detail)
                }
                .into());
            }
            overlay.stage_owner(key.clone(), Some(id.clone()));
        }
    }
    Ok(())
}

fn refuse_unindexable(unfit: &IndexingError) -> Refusal {
    let detail = unfit.to_string();
    match unfit {
        // Geospatial and vector indexes constrain their field as a schema does.
        IndexingError::NoPlace { path, .. } | IndexingError::NoVector { path, .. } => {
            let (path, message) = (references::pointer_to(path), detail.clone());
            let violations =
                vec![Violation { path, keyword: "format".into(), message, reason: None }];
            Refusal { violations, ..refusal("schema_violation", detail) }
        }
        _ => refusal("index_entry_too_large", detail),
    }
}

/// Creates an index and starts its build.
pub(super) fn create(
    overlay: &mut Overlay,
    create: &proto::CreateIndex,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    let mut collection = load_writable_collection(overlay, &create.collection, "create it first")?;
    let mut new = create.index.clone().unwrap_or_default();
    if new.replaces == proto::REPLACES_BY_NAME {
        return index_rebuilds::begin_rebuild(overlay, collection, &new.name, stamp);
    }
    if new.text.as_ref().is_some_and(index_rebuilds::has_postgres_tokenizer) {
        overlay.require_level(proto::FEATURE_LEVEL_9, "A text index with PostgreSQL's rules")?;
    }
    let level = overlay.feature_level();
    new.text = new.text.map(|text| index_rebuilds::with_latest_tokenizer(text, level));
    if collection.indexes.iter().any(|index| index.name == new.name) {
        let detail =
            format!("collection {:?} already has an index named {:?}", collection.name, new.name);
        return Err(refusal("index_exists", detail).into());
    }
    let others = collection.indexes.iter().filter(|index| index.replaces == 0);
    if others.count() >= limits.indexes_max {
        let detail = format!(
            "the collection has reached the limit of {} indexes: drop one first",
            limits.indexes_max
        );
        return Err(refusal("too_many_indexes", detail).into());
    }
    if new.text.is_some() || new.place.is_some() || new.vector.is_some() {
        overlay.require_level(proto::FEATURE_LEVEL_7, "A search index")?;
    }
    if let Some(level) = crate::document::index::find_function_level(&new) {
        overlay.require_level(level, "An index with a function")?;
    }
    let date_time_fields =
        index_replacements::select_read_fields(&new, collection.date_time_fields())?;
    collection.next_index_id += 1;
    collection.indexes.push(proto::Index {
        id: collection.next_index_id,
        state: IndexState::Building.into(),
        created_revision: stamp.revision,
        ready_revision: 0,
        failure: String::new(),
        reference: None,
        tells_values: true,
        reads_times: overlay.feature_level() >= proto::FEATURE_LEVEL_6,
        date_time_fields,
        replaces: 0,
        ..new
    });
    replace_collection(overlay, collection, stamp, Vec::new(), Vec::new())
}

/// Drops an index immediately.
pub(super) fn drop(
    overlay: &mut Overlay,
    drop: &proto::DropIndex,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    let mut collection =
        load_writable_collection(overlay, &drop.collection, "nothing was dropped")?;
    let Some(at) = collection.indexes.iter().position(|index| index.name == drop.name) else {
        let detail = format!("collection {:?} has no index named {:?}", collection.name, drop.name);
        return Err(refusal("index_not_found", detail).into());
    };
    if collection.indexes.get(at).is_some_and(|index| index.reference.is_some()) {
        let detail = format!(
            "index {:?} belongs to a reference: to drop it, remove the reference from the \
             collection's `references`",
            drop.name
        );
        return Err(refusal("index_of_reference", detail).into());
    }
    let index = collection.indexes.remove(at);
    replace_collection(overlay, collection, stamp, vec![index.id], Vec::new())
}

/// Decides a build step, which adds documents that predate the index.
pub(super) fn build(
    overlay: &mut Overlay,
    step: &proto::BuildIndex,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    let noop = OperationDecision::Noop {
        revision: stamp.revision - 1,
        result: outcome::Result::Done(proto::Done::default()),
    };
    let Some(collection) = overlay.catalog().by_id(step.collection_id).cloned() else {
        return Ok(noop);
    };
    let indexes = overlay.catalog().indexes(collection.id);
    let found = indexes
        .iter()
        .find(|index| index.definition.id == step.index_id && index.is_building())
        .cloned();
    let Some(index) = found else { return Ok(noop) };
    let progress = overlay.walk_progress(collection.id, index.definition.id)?;
    if progress.after != step.after {
        // The step is out of date: its leader did not know how far the build had progressed.
        return Ok(noop);
    }
    let mut rewritten: HashSet<String> = overlay
        .pending_since(collection.id, step.read_revision)
        .map(|(id, _)| id.to_owned())
        .collect();
    rewritten.extend(recent_changes::changed_since(
        overlay,
        collection.id,
        step.read_revision,
        EVENTS_MAX,
    )?);
    let mut done = IndexBuildStep { progress, ..IndexBuildStep::default() };
    let mut added = 0;
    for document in &step.documents {
        let skipped = planted!("build-loses-a-document") && added == 0 && !step.after.is_empty();
        if !skipped && !rewritten.contains(&document.id) {
            if done.lookups > limits.reference_lookups_max {
                break;
            }
            if let Err(failure) = done.add(overlay, &collection, &index, document)? {
                return fail_build(overlay, &collection, &index, stamp, failure);
            }
        }
        added += 1;
        done.progress.after.clone_from(&document.id);
    }
    let whole = added == step.documents.len();
    if whole {
        done.progress.after.clone_from(&step.up_to);
    }
    let ready = step.last && whole;
    let effect = proto::IndexStep {
        collection_id: collection.id,
        index_id: index.definition.id,
        documents: done.documents,
        progress: (!ready).then(|| done.progress.clone()),
    };
    let effect = Effect { kind: Some(Kind::IndexStep(effect)) };
    overlay.stage_progress(collection.id, index.definition.id, done.progress);
    if !ready {
        return Ok(OperationDecision::Internal {
            effects: vec![effect],
            result: outcome::Result::Done(proto::Done::default()),
        });
    }
    let change = |index: &mut proto::Index| {
        index.state = IndexState::Ready.into();
        index.ready_revision = stamp.revision;
    };
    replace_collection(
        overlay,
        copy_with_index_change(&collection, &index, change),
        stamp,
        Vec::new(),
        vec![effect],
    )
}

/// A build step that is being decided.
#[derive(Default)]
struct IndexBuildStep {
    documents: Vec<proto::IndexedDocument>,
    progress: proto::WalkProgress,
    /// The number of referenced documents that were looked up.
    lookups: usize,
}

impl IndexBuildStep {
    /// Adds a document that is unchanged since it was read. The inner error says why it cannot be
    /// indexed.
    fn add(
        &mut self,
        overlay: &mut Overlay,
        collection: &Collection,
        index: &CompiledIndex,
        read: &proto::IndexableDocument,
    ) -> Result<Result<(), String>, DecideError> {
        if let Some(violation) = references::reference_violation(
            overlay,
            (collection.id, index),
            &read.id,
            &mut self.lookups,
        )? {
            return Ok(Err(violation));
        }
        if !read.unfit.is_empty() {
            return Ok(Err(format!("{} (document {:?})", read.unfit, read.id)));
        }
        if index.definition.unique {
            let values = read.entries.iter().filter_map(|entry| entry.get(1..));
            for values in values.filter(|values| index.claims(values)) {
                let key = keys::index_entry(collection.id, index.definition.id, values, &[]);
                match overlay.owner(&key)? {
                    Some(owner) if owner != read.id => {
                        return Ok(Err(format!(
                            "documents {owner:?} and {:?} have duplicate values",
                            read.id
                        )));
                    }
                    _ => overlay.stage_owner(key, Some(read.id.clone())),
                }
            }
        }
        self.progress.documents += 1;
        if !read.entries.is_empty() {
            overlay.stage_built_references(collection.id, index, &read.id, &read.entries);
            let id = Bytes::copy_from_slice(read.id.as_bytes());
            self.documents.push(proto::IndexedDocument { id, added: read.entries.clone() });
        }
        Ok(Ok(()))
    }
}

/// Marks the index as failed with a reason. Writes no longer maintain it.
fn fail_build(
    overlay: &mut Overlay,
    collection: &Collection,
    index: &CompiledIndex,
    stamp: CommitStamp,
    failure: String,
) -> Result<OperationDecision, DecideError> {
    let collection = copy_with_index_change(collection, index, |index| {
        index.state = IndexState::Failed.into();
        index.failure = failure;
    });
    replace_collection(overlay, collection, stamp, vec![index.definition.id], Vec::new())
}

fn copy_with_index_change(
    collection: &Collection,
    index: &CompiledIndex,
    change: impl FnOnce(&mut proto::Index),
) -> Collection {
    let mut collection = collection.clone();
    collection.indexes.iter_mut().find(|found| found.id == index.definition.id).map(change);
    collection
}

/// Replaces the collection's record, updates its indexes for its schema, and deletes the entries of
/// `cleared_indexes`.
pub(super) fn replace_collection(
    overlay: &mut Overlay,
    mut collection: Collection,
    stamp: CommitStamp,
    mut cleared_indexes: Vec<u32>,
    mut effects: Vec<Effect>,
) -> Result<OperationDecision, DecideError> {
    let level = overlay.feature_level();
    cleared_indexes.extend(index_replacements::settle(&mut collection, level, stamp.revision)?);
    for index in &cleared_indexes {
        overlay.forget_owners(keys::index_prefix(collection.id, *index));
    }
    overlay.catalog_mut().insert(collection.clone())?;
    let info = proto::CollectionInfo { collection: Some(Box::new(collection.clone())) };
    let change = proto::ChangeCollection { collection: Some(collection), cleared_indexes };
    effects.push(Effect { kind: Some(Kind::ChangeCollection(change)) });
    Ok(OperationDecision::Change { effects, result: outcome::Result::Collection(info) })
}

pub(super) fn load_writable_collection(
    overlay: &Overlay,
    name: &str,
    advice: &str,
) -> Result<Collection, DecideError> {
    let id = TargetCollection::find(overlay, name, advice)?.id;
    let found = overlay.catalog().by_id(id).map(Arc::clone);
    let found = found.ok_or_else(|| {
        Error::Inconsistent(format!("collection {id} is missing from the catalog"))
    })?;
    Ok(Collection::clone(&found))
}
