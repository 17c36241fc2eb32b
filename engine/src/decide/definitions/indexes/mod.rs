//! Creates and drops indexes, and decides the batches of online index builds.
//!
//! An index is built while writes continue. Every write maintains it from its creation on, and the
//! leader proposes batches that add the older documents, in key order or in ID order. A batch has
//! the entries of documents as of some revision. Documents that have changed since are skipped,
//! because their writes have updated the index. Progress is part of the replicated state, so a new
//! leader resumes the build.

mod document_order;
mod key_order;

use std::collections::HashSet;
use std::sync::Arc;

use aerodb_proto as proto;
use proto::{Collection, Effect, IndexState, effect::Kind, outcome};

use super::index_rebuilds;
use crate::base::limits::Limits;
use crate::catalog::{index_replacements, key_encodings};
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::overlay::{Overlay, recent_changes};
use crate::decide::write::target::TargetCollection;
use crate::document::index::CompiledIndex;
use crate::storage::error::Error;
use crate::storage::state::keys;
pub(in crate::decide) use key_order::SortedReferenceCheck;

/// The maximum number of change events that are scanned to find the documents written after a build
/// batch was prepared. If there are more, the batch is refused and prepared again.
const EVENTS_MAX: usize = 50_000;

/// Creates an index and starts its build, or adopts a staged index with the same definition.
pub(in crate::decide) fn create(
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

    new.text = new.text.map(index_rebuilds::with_latest_tokenizer);
    let is_staged = new.is_staged();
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
        original_ready_revision: None,
        failure: String::new(),
        key_encoding: None,
        is_conversion: false,
        reference: None,
        // Entries record exact values, such as 1.0 as opposed to 1.
        tells_values: true,
        // The filter compares system timestamps as instants, and the TTL accepts any ISO 8601 form.
        reads_times: true,
        collates_whole_strings: crate::document::index::needs_whole_collation(&new),
        date_time_fields,
        replaces: if is_staged { proto::REPLACES_LATER } else { 0 },
        ..new
    });
    replace_collection(overlay, collection, stamp, Vec::new(), Vec::new())
}

/// Drops an index immediately.
pub(in crate::decide) fn drop(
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

/// Decides a build batch, which adds documents that predate the index.
pub(in crate::decide) fn build(
    overlay: &mut Overlay,
    batch: &proto::BuildIndex,
    stamp: CommitStamp,
    limits: &Limits,
) -> Result<OperationDecision, DecideError> {
    let noop = OperationDecision::Noop {
        revision: stamp.revision - 1,
        result: outcome::Result::Done(proto::Done::default()),
    };
    let Some(collection) = overlay.catalog().by_id(batch.collection_id).cloned() else {
        return Ok(noop);
    };
    let indexes = overlay.catalog().indexes(collection.id);
    let found = indexes
        .iter()
        .find(|index| index.definition.id == batch.index_id && index.is_building())
        .cloned();
    let Some(index) = found else { return Ok(noop) };
    let progress = overlay.walk_progress(collection.id, index.definition.id)?;
    let after_entry = batch.sorted.as_ref().map(|range| range.after.clone()).unwrap_or_default();
    if progress.after != batch.after || progress.after_entry != after_entry {
        // The batch is out of date: its leader did not know how far the build had progressed.
        return Ok(noop);
    }
    // Skip documents that were written after the batch was read: their writes have indexed them.
    let mut rewritten: HashSet<String> = overlay
        .pending_since(collection.id, batch.read_revision)
        .map(|(id, _)| id.to_owned())
        .collect();
    rewritten.extend(recent_changes::changed_since(
        overlay,
        collection.id,
        batch.read_revision,
        EVENTS_MAX,
    )?);
    let mut effect = proto::IndexBatch {
        collection_id: collection.id,
        index_id: index.definition.id,
        documents: Vec::new(),
        run: Default::default(),
        id_form: index.id_form().into(),
        progress: Some(progress),
    };
    let check = if let Some(range) = &batch.sorted {
        key_order::check_batch(overlay, &index, batch, range, &rewritten, limits, &mut effect)?
    } else {
        document_order::check_batch(overlay, &index, batch, &rewritten, limits, &mut effect)?
    };
    let ready = match check {
        BatchCheck::Complete => batch.last,
        BatchCheck::Partial => false,
        BatchCheck::Violation(failure) => {
            return fail_build(overlay, &collection, &index, stamp, failure);
        }
    };
    if ready {
        effect.progress = None;
    }
    let progress = effect.progress.clone().unwrap_or_default();
    overlay.stage_progress(collection.id, index.definition.id, progress);
    let effect = Effect { kind: Some(Kind::IndexBatch(effect)) };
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

/// The result of checking a build batch against the constraints of its index.
enum BatchCheck {
    Complete,
    /// The batch has reached the limit of reference lookups, and the next one resumes there.
    Partial,
    /// Why the index cannot be built.
    Violation(String),
}

fn describe_duplicate(first: &str, second: &str) -> String {
    format!("documents {first:?} and {second:?} have duplicate values")
}

fn describe_unindexable(document: &proto::IndexableDocument) -> String {
    format!("{} (document {:?})", document.unfit, document.id)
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
pub(in crate::decide) fn replace_collection(
    overlay: &mut Overlay,
    mut collection: Collection,
    stamp: CommitStamp,
    mut cleared_indexes: Vec<u32>,
    mut effects: Vec<Effect>,
) -> Result<OperationDecision, DecideError> {
    cleared_indexes.extend(index_replacements::settle(&mut collection, stamp.revision)?);
    let last_id = overlay.catalog().by_id(collection.id).map_or(u32::MAX, |it| it.next_index_id);
    key_encodings::encode_new_indexes(&mut collection, last_id);
    for index in &cleared_indexes {
        overlay.forget_owners(keys::index_prefix(collection.id, *index));
    }
    overlay.catalog_mut().insert(collection.clone())?;
    let info = proto::CollectionInfo { collection: Some(Box::new(collection.clone())) };
    let change = proto::ChangeCollection { collection: Some(collection), cleared_indexes };
    effects.push(Effect { kind: Some(Kind::ChangeCollection(change)) });
    Ok(OperationDecision::Change { effects, result: outcome::Result::Collection(info) })
}

pub(in crate::decide) fn load_writable_collection(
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
