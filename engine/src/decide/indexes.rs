//! Creates and drops indexes, and decides the steps of online index builds.
//!
//! An index is built while writes continue. Every write maintains it from its creation on, and the
//! leader proposes steps that add the older documents in ID order. A step has the entries of
//! documents as of some revision. Documents that have changed since are skipped, because their
//! writes have updated the index. Progress is part of the replicated state, so a new leader resumes
//! the build.

use std::collections::HashSet;
use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use proto::{Collection, Effect, IndexState, effect::Kind, outcome};

use super::error::DecideError;
use super::overlay::Overlay;
use super::target::TargetCollection;
use super::writer::CommitStamp;
use super::{OperationDecision, index_rebuilds, recent_changes, references, refusal};
use crate::base::limits::Limits;
use crate::catalog::{index_replacements, key_encodings};
use crate::document::index::CompiledIndex;
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The maximum number of change events that are scanned to find the documents written after a build
/// step was prepared. If there are more, the step is refused and prepared again.
const EVENTS_MAX: usize = 50_000;

/// Creates an index and starts its build, or adopts a staged index with the same definition.
pub(super) fn create(
    overlay: &mut Overlay,
    create: &proto::CreateIndex,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    let mut collection = load_writable_collection(overlay, &create.collection, "create it first")?;
    let mut new = create.index.clone().unwrap_or_default();
    // This sentinel requests a rebuild of the existing index with the same name.
    if new.replaces == proto::REPLACES_BY_NAME {
        return index_rebuilds::begin_rebuild(overlay, collection, &new.name, stamp);
    }
    if new.text.as_ref().is_some_and(index_rebuilds::has_postgres_tokenizer) {
        overlay.require_level(proto::FEATURE_LEVEL_9, "A text index with PostgreSQL's rules")?;
    }
    let level = overlay.feature_level();
    new.text = new.text.map(|text| index_rebuilds::with_latest_tokenizer(text, level));
    let is_staged = new.is_staged();
    if is_staged {
        overlay.require_level(proto::FEATURE_LEVEL_10, "Staging an index")?;
    }
    if collection.indexes.iter().any(|it| it.name == new.name && it.is_staged() == is_staged) {
        let detail =
            format!("collection {:?} already has an index named {:?}", collection.name, new.name);
        return Err(refusal("index_exists", detail).into());
    }
    // A temporary index that is being built to replace another does not count against the limit.
    let others = collection.indexes.iter().filter(|index| index.replaces == 0);
    if !is_staged && others.count() >= limits.indexes_max {
        let detail = format!(
            "the collection has reached the limit of {} indexes: drop one first",
            limits.indexes_max
        );
        return Err(refusal("too_many_indexes", detail).into());
    }
    if new.text.is_some() || new.place.is_some() || new.vector.is_some() {
        overlay.require_level(proto::FEATURE_LEVEL_7, "A search index")?;
    }
    if crate::document::index::has_typed_filter(&new) {
        overlay.require_level(proto::FEATURE_LEVEL_10, "An index filter with `$typed`")?;
    }
    if let Some(level) = crate::document::index::find_function_level(&new) {
        overlay.require_level(level, "An index with a function")?;
    }
    if let Some(staged) = collection.indexes.iter_mut().find(|it| it.has_same_key(&new))
        && staged.is_staged()
        && staged.state() == IndexState::Ready
    {
        staged.replaces = 0;
        return replace_collection(overlay, collection, stamp, Vec::new(), Vec::new());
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
        key_encoding: None,
        is_conversion: false,
        reference: None,
        // Entries record exact values, such as 1.0 as opposed to 1.
        tells_values: true,
        // The filter compares system timestamps as instants, and the TTL accepts any ISO 8601 form.
        reads_times: overlay.feature_level() >= proto::FEATURE_LEVEL_6,
        collates_whole_strings: crate::document::index::needs_whole_collation(&new, level),
        date_time_fields,
        replaces: if is_staged { proto::REPLACES_LATER } else { 0 },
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
    let is_requested = |index: &proto::Index| index.name == drop.name && !index.is_staged();
    let Some(at) = collection.indexes.iter().position(is_requested) else {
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
    // Skip documents that were written after the step was read: their writes have indexed them.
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
    let mut batch = IndexBuildStep { progress, ..IndexBuildStep::default() };
    let mut processed = 0;
    for document in &step.documents {
        // `planted!` enables a deliberate bug, with which tests verify their own checks.
        let skipped =
            planted!("build-loses-a-document") && processed == 0 && !step.after.is_empty();
        if !skipped && !rewritten.contains(&document.id) {
            if batch.lookups > limits.reference_lookups_max {
                break;
            }
            if let Err(failure) = batch.add(overlay, &collection, &index, document)? {
                return fail_build(overlay, &collection, &index, stamp, failure);
            }
        }
        processed += 1;
        batch.progress.after.clone_from(&document.id);
    }
    let is_step_complete = processed == step.documents.len();
    if is_step_complete {
        batch.progress.after.clone_from(&step.up_to);
    }
    let ready = step.last && is_step_complete;
    let effect = proto::IndexStep {
        collection_id: collection.id,
        index_id: index.definition.id,
        documents: batch.documents,
        id_form: index.id_form().into(),
        progress: (!ready).then(|| batch.progress.clone()),
    };
    let effect = Effect { kind: Some(Kind::IndexStep(effect)) };
    overlay.stage_progress(collection.id, index.definition.id, batch.progress);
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
        document: &proto::IndexableDocument,
    ) -> Result<Result<(), String>, DecideError> {
        if let Some(violation) = references::reference_violation(
            overlay,
            (collection.id, index),
            &document.id,
            &mut self.lookups,
        )? {
            return Ok(Err(violation));
        }
        // `unfit` holds the error message if computing the document's entries failed.
        if !document.unfit.is_empty() {
            return Ok(Err(format!("{} (document {:?})", document.unfit, document.id)));
        }
        if index.definition.unique {
            // The first byte of an entry is its kind, and the rest encodes the indexed values.
            let values = document.entries.iter().filter_map(|entry| entry.get(1..));
            // `claims` skips values that a null exempts from the constraint. The owner of a key is
            // the document that already has those values.
            for values in values.filter(|values| index.claims(values)) {
                let key = keys::index_position(collection.id, index.definition.id, values);
                match overlay.owner(&key)? {
                    Some(owner) if owner != document.id => {
                        return Ok(Err(format!(
                            "documents {owner:?} and {:?} have duplicate values",
                            document.id
                        )));
                    }
                    _ => overlay.stage_owner(key, Some(document.id.clone())),
                }
            }
        }
        self.progress.documents += 1;
        if !document.entries.is_empty() {
            overlay.stage_built_references(collection.id, index, &document.id, &document.entries);
            let id = Bytes::copy_from_slice(document.id.as_bytes());
            self.documents.push(proto::IndexedDocument { id, added: document.entries.clone() });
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

/// Replaces the collection's record, starts or completes the index rebuilds that its schema
/// requires, and deletes the entries of `cleared_indexes`.
pub(super) fn replace_collection(
    overlay: &mut Overlay,
    mut collection: Collection,
    stamp: CommitStamp,
    mut cleared_indexes: Vec<u32>,
    mut effects: Vec<Effect>,
) -> Result<OperationDecision, DecideError> {
    let level = overlay.feature_level();
    cleared_indexes.extend(index_replacements::settle(&mut collection, level, stamp.revision)?);
    let last_id = overlay.catalog().by_id(collection.id).map_or(u32::MAX, |it| it.next_index_id);
    key_encodings::encode_new_indexes(&mut collection, last_id, level);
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
