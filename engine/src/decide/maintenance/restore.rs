//! Restores collections from a snapshot while the rest of the cluster keeps running.
//!
//! A restore has three phases:
//!
//! - [`begin`] stores a *mark* (`CollectionRestore`) in the catalog record of each collection.
//!   While a collection is marked, readers see the revision before the restore, and writes are
//!   rejected. The leader then checks that the restored data will satisfy the constraints.
//! - Each [batch](decide_batch) writes documents that differ from the snapshot. It saves its
//!   progress in the job's document, so that a new leader can resume.
//! - [`end`] removes all marks atomically.
//!
//! A batch checks neither unique values nor references. They hold again at the end, which the
//! leader has verified before the first batch.

use std::sync::Arc;

use aerodb_proto as proto;
use proto::effect::Kind;
use proto::{Collection, CollectionRestore, Effect, IndexState, NewDocument, RevisionRange};

use super::restore_partitions;
use super::restore_sql;
use super::snapshots::{
    BEFORE_RESTORE, drop_collection, ensure_collection, find_snapshot, remove_collection,
    replace_record, stage_automatic,
};
use crate::base::time::rfc3339;
use crate::catalog::snapshots::{
    FILE_COLLECTIONS, NamedSnapshot, RESTORES, RestoreJob, RestoreObstacle, RestoreState,
    RestoreTarget, SnapshotCollection, hidden_name, is_file_collection, stored_fields,
    truncate_restore_error,
};
use crate::catalog::{Catalog, is_system};
use crate::decide::base::error::DecideError;
use crate::decide::base::{DONE, OperationDecision, refusal};
use crate::decide::definitions::catalog::check_collection_limit;
use crate::decide::definitions::sql_definitions;
use crate::decide::overlay::Overlay;
use crate::decide::write::numbers::IdOrigin;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::storage::state::body::RowStamp;
use crate::storage::state::{self, META};

/// How long a job's record is kept after it has ended.
const JOB_KEPT_MS: u64 = 24 * 3_600 * 1_000;
/// The maximum number of revision ranges that a collection records for its restores, and for the
/// periods in which it was dropped. Reads at earlier revisions use them.
const PAST_RANGES_MAX: usize = 16;

/// The planned restore of one collection.
struct RestorePlan {
    target: RestoreTarget,
    /// The collection's entry in the undo snapshot, which preserves the state before the restore.
    undo: SnapshotCollection,
    effect: Effect,
}

/// Begins a restore: marks the collections, takes the undo snapshot and stores the job.
pub(in crate::decide) fn begin(
    writer: &mut OverlayWriter<'_>,
    begin: &proto::BeginRestore,
) -> Result<OperationDecision, DecideError> {
    if writer.overlay.catalog().list_restores().next().is_some() {
        let detail = "another restore is in progress: retry when it has finished";
        return Err(refusal("restoring", detail).into());
    }
    restore_sql::check_plan(writer.overlay, begin)?;
    let snapshot = find_snapshot(writer.overlay, &begin.snapshot)?.ok_or_else(|| {
        let detail = format!(
            "snapshot {:?} does not exist: list the snapshots to see their names",
            begin.snapshot
        );
        refusal("snapshot_not_found", detail)
    })?;
    let mut requested = Vec::new();
    for name in &begin.collections {
        requested.push(
            snapshot.collection(name).ok_or_else(|| refuse_missing_collection(&snapshot, name))?,
        );
    }
    if begin.collections.is_empty() {
        requested.extend(&snapshot.collections);
    }
    if !begin.new_name.is_empty() && requested.len() != 1 {
        let detail =
            "restoring under a new name requires exactly one collection: specify which one";
        return Err(refusal("invalid_parameter", detail).into());
    }
    // The storage service's collections depend on each other, so restoring one of them in place
    // restores them all.
    let newer = list_newer_file_collections(writer.overlay.catalog(), &snapshot);
    if requested.iter().any(|found| is_file_collection(&found.name)) && begin.new_name.is_empty() {
        let candidates = snapshot.collections.iter().chain(&newer);
        for other in candidates.filter(|found| is_file_collection(&found.name)) {
            if requested.iter().all(|known| known.name != other.name) {
                requested.push(other);
            }
        }
    }
    restore_partitions::add_partitions(writer.overlay.catalog(), &snapshot, begin, &mut requested)?;
    let mut plans = Vec::new();
    for collection in requested {
        // The change of SQL definitions is stored only once, with the first collection.
        let definitions = begin.definitions.as_deref().filter(|_| plans.is_empty());
        let Some(plan) = plan_restore(writer, begin, &snapshot, collection, definitions)? else {
            continue;
        };
        let partitions = plan_new_partitions(writer.overlay, collection, plan.target.id)?;
        plans.extend(std::iter::once(plan).chain(partitions));
    }
    if plans.is_empty() {
        let detail =
            "nothing to restore: the collections exist neither in the snapshot nor in the cluster";
        return Err(refusal("collection_not_found", detail).into());
    }
    let mut job = RestoreJob {
        snapshot: begin.snapshot.clone(),
        made_by: begin.made_by.clone(),
        ..RestoreJob::default()
    };
    let (mut effects, mut before) = (Vec::new(), Vec::new());
    for RestorePlan { target, undo, effect } in plans {
        job.collections.push(target);
        before.push(undo);
        effects.push(effect);
    }
    effects.extend(restore_sql::relink_foreign_keys(writer.overlay, &job)?);
    job.sequences = restore_sql::select_sequences(writer.overlay, &snapshot, begin, &job);
    let (jobs, created) = ensure_collection(writer, &RESTORES)?;
    effects.extend(created);
    if writer.overlay.document(jobs.id, &begin.job)?.is_some() {
        return Err(refusal("already_exists", "a restore with this ID already exists").into());
    }
    // Store the job first, so that its snapshot counts as in use and is not evicted by the undo
    // snapshot.
    write_job(writer, &jobs, &begin.job, &job)?;
    let (undo, created) = stage_automatic(writer, BEFORE_RESTORE, begin.made_by.clone(), before)?;
    effects.extend(created);
    job.undo = undo;
    write_job(writer, &jobs, &begin.job, &job)?;
    Ok(OperationDecision::Change { effects, result: DONE })
}

/// The file collections that were created after the snapshot, and so had no documents at its
/// revision.
fn list_newer_file_collections(
    catalog: &Catalog,
    snapshot: &NamedSnapshot,
) -> Vec<SnapshotCollection> {
    let found = FILE_COLLECTIONS.iter().filter_map(|name| catalog.get(name));
    let newer = found.filter(|found| found.created_revision > snapshot.revision);
    newer.map(|found| SnapshotCollection::of(found)).collect()
}

fn refuse_missing_collection(snapshot: &NamedSnapshot, name: &str) -> proto::Refusal {
    let names: Vec<&str> = snapshot.collections.iter().map(|found| &*found.name).collect();
    let detail = format!(
        "snapshot {:?} has no collection named {name:?}; it contains {}",
        snapshot.name,
        names.join(", ")
    );
    refusal("collection_not_in_snapshot", detail)
}

/// Plans the restore of `requested` and marks it. Returns `None` if it exists neither now nor in
/// the snapshot.
fn plan_restore(
    writer: &mut OverlayWriter<'_>,
    begin: &proto::BeginRestore,
    snapshot: &NamedSnapshot,
    requested: &SnapshotCollection,
    definitions: Option<&proto::ChangeCatalog>,
) -> Result<Option<RestorePlan>, DecideError> {
    let before = writer.stamp.revision - 1;
    let current = writer.overlay.catalog().get(&requested.name).cloned();
    let mark = |name: &str, source: (u32, u64)| CollectionRestore {
        job: begin.job.clone(),
        before,
        name: name.to_owned(),
        source_id: source.0,
        source_revision: source.1,
        definitions: definitions.cloned().map(Box::new),
    };
    let target = |id: u32, name: &str| RestoreTarget {
        name: name.to_owned(),
        id,
        ..RestoreTarget::default()
    };
    let absent = |name: &str| SnapshotCollection { name: name.to_owned(), ..Default::default() };
    // The collection did not exist at the snapshot's revision, so the restore drops it.
    if requested.id == 0 {
        let Some(current) = current else { return Ok(None) };
        let undo = SnapshotCollection::of(&current);
        let mark = mark(&current.name, (current.id, before));
        let effect = set_restore_mark(writer.overlay, &current, mark)?;
        let target = RestoreTarget { goes: true, ..target(current.id, &requested.name) };
        return Ok(Some(RestorePlan { target, undo, effect }));
    }
    let Some(source) = writer.overlay.catalog().by_id(requested.id).cloned() else {
        let detail = format!(
            "collection {:?} of this snapshot is no longer available: choose a later snapshot",
            requested.name
        );
        return Err(refusal("collection_not_found", detail).into());
    };
    let source_revision = writer.overlay.catalog().stable_revision(source.id, snapshot.revision);
    let source_at = (source.id, source_revision);
    let plan_copy = |writer: &mut OverlayWriter<'_>, definition: Collection, name: &str| {
        let mut marked = new_collection(writer, definition, name)?;
        let id = marked.id;
        marked.change_past(|past| past.restore = Some(mark(name, source_at)));
        writer.overlay.catalog_mut().insert(marked.clone())?;
        if marked.sql_table.is_some() {
            carry_id_counter(writer, &source, &marked)?;
        }
        let effect = Effect { kind: Some(Kind::CreateCollection(marked)) };
        let target = RestoreTarget { is_new: true, ..target(id, name) };
        Ok(Some(RestorePlan { target, undo: absent(name), effect }))
    };
    if !begin.new_name.is_empty() {
        let mut definition = requested.settings().unwrap_or_else(|| Collection::clone(&source));
        let name = &begin.new_name;
        if let Some(copy) = restore_sql::find_prepared_copy(writer.overlay, &definition, name)? {
            carry_id_counter(writer, &source, &copy)?;
            let effect = set_restore_mark(writer.overlay, &copy, mark(name, source_at))?;
            let target = target(copy.id, name);
            return Ok(Some(RestorePlan { target, undo: absent(name), effect }));
        }
        sql_definitions::detach_copy(&mut definition);
        return plan_copy(writer, definition, &begin.new_name);
    }
    // Refuse to restore a renamed table under its earlier name, which its SQL definitions no longer
    // use.
    let last_name = source.dropped().map_or(&source.name, |dropped| &dropped.name);
    if *last_name != requested.name && (source.dropped().is_none() || current.is_none()) {
        let detail = format!(
            "table {:?} has been renamed to {last_name:?}: rename it back, or restore under a new \
             name",
            requested.name
        );
        return Err(refusal("collection_not_found", detail).into());
    }
    if current.is_none()
        && let Some(definition) =
            snapshot.find_earlier_definition(writer.overlay.catalog(), &source)
    {
        return plan_copy(writer, definition, &requested.name);
    }
    // If a SQL table was dropped and recreated, restore the old rows into the new table.
    let destination = current.unwrap_or_else(|| source.clone());
    if destination.id != source.id && [&destination, &source].iter().any(|it| !it.is_sql_table()) {
        let detail = format!(
            "collection {:?} has been replaced by another with the same name: drop it first, or \
             restore under a new name",
            requested.name
        );
        return Err(refusal("collection_exists", detail).into());
    }
    restore_sql::check_rows_fit(snapshot, requested, source_revision, &destination)?;
    carry_id_counter(writer, &source, &destination)?;
    let undo = match destination.dropped() {
        Some(_) => absent(&requested.name),
        None => SnapshotCollection::of(&destination),
    };
    let effect = set_restore_mark(writer.overlay, &destination, mark(&requested.name, source_at))?;
    // If the snapshot has no sequence values for a recreated table, infer them from its rows.
    let derives_sequences = destination.id != source.id && snapshot.sql.is_empty();
    let target = RestoreTarget { derives_sequences, ..target(destination.id, &requested.name) };
    Ok(Some(RestorePlan { target, undo, effect }))
}

/// If `saved` stored its rows itself, marks the partitions of the collection `id` that it is
/// restored to. Each receives the rows that its bounds accept.
fn plan_new_partitions(
    overlay: &mut Overlay,
    saved: &SnapshotCollection,
    id: u32,
) -> Result<Vec<RestorePlan>, DecideError> {
    let catalog = overlay.catalog();
    let mark = catalog.by_id(id).and_then(|it| it.restore()).cloned();
    let Some(mark) = mark.filter(|_| saved.settings().is_some_and(|it| !it.is_partitioned()))
    else {
        return Ok(Vec::new());
    };
    let partitions: Vec<_> = catalog.list_partitions(id).into_iter().cloned().collect();
    let plan = |partition: Arc<Collection>| {
        let name = partition.name.clone();
        let mark = CollectionRestore { name: name.clone(), definitions: None, ..mark.clone() };
        Ok(RestorePlan {
            target: RestoreTarget { name, id: partition.id, ..RestoreTarget::default() },
            undo: SnapshotCollection::of(&partition),
            effect: set_restore_mark(overlay, &partition, mark)?,
        })
    };
    partitions.into_iter().map(plan).collect()
}

/// Carries the ID counter over, so that new rows do not get the IDs of restored ones.
fn carry_id_counter(
    writer: &mut OverlayWriter<'_>,
    source: &Collection,
    destination: &Collection,
) -> Result<(), DecideError> {
    let last_id = writer.last_number(&TargetCollection::from(source))?;
    let counter_owner = TargetCollection::from(destination);
    if destination.integer_ids && last_id > writer.last_number(&counter_owner)? {
        writer.set_last_number(&counter_owner, last_id)?;
    }
    Ok(())
}

/// Marks a collection to which a restore writes.
fn set_restore_mark(
    overlay: &mut Overlay,
    collection: &Collection,
    mark: CollectionRestore,
) -> Result<Effect, DecideError> {
    let mut marked = collection.clone();
    marked.change_past(|past| past.restore = Some(mark));
    replace_record(overlay, &collection.name, marked)
}

/// Creates the hidden collection that a restore copies the documents of `source` to.
fn new_collection(
    writer: &mut OverlayWriter<'_>,
    source: Collection,
    name: &str,
) -> Result<Collection, DecideError> {
    if is_system(&source.name) {
        let detail =
            format!("{:?} is a system collection and can only be restored in place", source.name);
        return Err(refusal("invalid_collection_name", detail).into());
    }
    if writer.overlay.catalog().get(name).is_some() {
        let detail = format!("collection {name:?} already exists: choose another name");
        return Err(refusal("collection_exists", detail).into());
    }
    check_collection_limit(writer.overlay, writer.limits)?;
    let (revision, time_ms) = (writer.stamp.revision, writer.stamp.time_ms);
    let id = writer.overlay.take_collection_id();
    let mut new = Collection {
        id,
        name: hidden_name(id),
        created_revision: revision,
        created_ms: time_ms,
        past: None,
        next_schema: None,
        ..source
    };
    // No build is needed, because each restored document adds its own entries.
    new.indexes.retain(|index| index.state() != IndexState::Failed && index.replaces == 0);
    for index in &mut new.indexes {
        // Mark an incomplete index as ready only since now. The restore then checks its unique
        // values before it writes, as for any index that is newer than the snapshot.
        if index.state() != IndexState::Ready || index.lacks_entries {
            index.ready_revision = revision;
            index.original_ready_revision = None;
        }
        index.state = IndexState::Ready.into();
        index.lacks_entries = false;
        if let Some(reference) = &mut index.reference
            && reference.collection_id == source.id
        {
            (reference.collection_id, reference.collection) = (id, name.to_owned());
        }
    }
    Ok(new)
}

/// Writes the document of a job.
fn write_job(
    writer: &mut OverlayWriter<'_>,
    jobs: &TargetCollection,
    id: &str,
    job: &RestoreJob,
) -> Result<(), DecideError> {
    let existing = writer.overlay.document(jobs.id, id)?;
    let document = NewDocument { id: id.to_owned(), fields: stored_fields(job)? };
    writer.write(jobs, &document, existing)?;
    Ok(())
}

/// The collection of jobs and the job `id`, unless that has ended.
fn find_running_job(
    overlay: &Overlay,
    id: &str,
) -> Result<Option<(TargetCollection, RestoreJob)>, DecideError> {
    let Some(jobs) = overlay.catalog().get(RESTORES.name) else { return Ok(None) };
    let jobs = TargetCollection::from(&**jobs);
    let Some(document) = overlay.document(jobs.id, id)? else { return Ok(None) };
    let job = RestoreJob::decode(&document.body)?;
    Ok(Some((jobs, job)).filter(|(_, job)| !job.has_ended()))
}

/// Decides one batch, which writes the differences from the snapshot for a range of IDs.
pub(in crate::decide) fn decide_batch(
    writer: &mut OverlayWriter<'_>,
    batch: &proto::RestoreBatch,
) -> Result<OperationDecision, DecideError> {
    let noop = OperationDecision::Noop { revision: writer.stamp.revision - 1, result: DONE };
    let Some((jobs, mut job)) = find_running_job(writer.overlay, &batch.job)? else {
        return Ok(noop);
    };
    // Ignore a stale batch. It must start where the job stands: in the collection at position
    // `job.at`, after the document ID `job.after`.
    if (job.at, &job.after) != (batch.collection as usize, &batch.after) {
        return Ok(noop);
    }
    let current = job.collections.get(job.at);
    let found = current.and_then(|target| writer.overlay.catalog().by_id(target.id)).cloned();
    let Some(found) = found else { return Ok(noop) };
    // The documents of a dropped collection are counted at the end.
    let (target, is_counted) = (TargetCollection::from(&*found), found.dropped().is_none());
    if current.is_some_and(|target| target.derives_sequences) {
        restore_sql::derive_sequences(writer.overlay, &found, batch, &mut job.sequences);
    }
    for document in &batch.documents {
        let existing = writer.overlay.document(target.id, &document.id)?;
        // Empty fields mean that the document is to be deleted.
        if document.fields.is_empty() {
            job.deleted += u64::from(is_counted && existing.is_some());
            writer.overlay.stage_document(target.id, &document.id, existing, None);
            continue;
        }
        job.written += u64::from(is_counted);
        if existing.is_none() {
            writer.check_new_id(&target, &document.id, IdOrigin::Document)?;
        }
        let stamp = RowStamp {
            revision: writer.stamp.revision,
            created_ms: document.created_ms,
            updated_ms: writer.stamp.time_ms,
        };
        let new = NewDocument { id: document.id.clone(), fields: document.fields.clone() };
        let now = writer.overlay.encode_restored(target.id, &new, stamp);
        writer.overlay.stage_document(target.id, &document.id, existing, Some(now));
    }
    if batch.last {
        (job.at, job.after) = (job.at + 1, String::new())
    } else {
        job.after.clone_from(&batch.up_to)
    }
    if job.state == RestoreState::Checking {
        job.state = RestoreState::Writing;
    }
    write_job(writer, &jobs, &batch.job, &job)?;
    let effects = writer.overlay.restored_effects()?;
    Ok(OperationDecision::Change { effects, result: DONE })
}

/// Ends a restore. If the leader reports problems before any document was written, the restore is
/// refused. If it reports them later, the written documents are reverted first.
pub(in crate::decide) fn end(
    writer: &mut OverlayWriter<'_>,
    end: &proto::EndRestore,
) -> Result<OperationDecision, DecideError> {
    let noop = OperationDecision::Noop { revision: writer.stamp.revision - 1, result: DONE };
    let Some((jobs, mut job)) = find_running_job(writer.overlay, &end.job)? else {
        return Ok(noop);
    };
    let is_pending =
        |target: &RestoreTarget| writer.overlay.pending_since(target.id, 0).next().is_some();
    if job.collections.iter().any(is_pending) {
        // The last batch must be applied, because owners of unique values are looked up in the
        // applied state.
        return Err(refusal(
            "prepared_too_early",
            "cannot continue the restore until its previous step has been applied",
        )
        .into());
    }
    if !end.problems.is_empty() {
        let obstacle = |problem: &proto::RestoreProblem| RestoreObstacle {
            collection: problem.collection.clone(),
            id: problem.id.clone(),
            message: problem.message.clone(),
        };
        job.problems = end.problems.iter().map(obstacle).collect();
        job.problem_count = end.problem_count;
        match job.state {
            RestoreState::Checking => {}
            RestoreState::Writing => return revert(writer, &jobs, &end.job, job),
            _ => return Ok(noop),
        }
    } else if job.at < job.collections.len() {
        return Ok(noop);
    }
    let is_refused = !job.problems.is_empty();
    let first = job.collections.first().and_then(|it| writer.overlay.catalog().by_id(it.id));
    let definitions = first.and_then(|it| it.restore()?.definitions.clone());
    let (mut effects, unfinished) = (Vec::new(), job.clone());
    for target in &job.collections {
        let Some(found) = writer.overlay.catalog().by_id(target.id).cloned() else { continue };
        // `goes` means that the restore drops the collection.
        if !is_refused && target.goes {
            job.deleted += document_count(writer.overlay, &found)?;
        } else if !is_refused && found.dropped().is_some() {
            job.written += document_count(writer.overlay, &found)?;
        }
        effects.extend(clear_restore_mark(writer, target, &found, is_refused)?);
    }
    job.state = if is_refused { RestoreState::Refused } else { RestoreState::Done };
    job.until = Some(rfc3339(writer.stamp.time_ms.saturating_add(JOB_KEPT_MS)));
    write_job(writer, &jobs, &end.job, &job)?;
    if !is_refused {
        match restore_sql::finish(writer, &job, definitions.as_deref()) {
            Ok(defined) => effects.extend(defined),
            // The SQL definitions no longer apply, because indexes, policies or collections have
            // changed since they were planned. Revert the restore.
            Err(DecideError::Refused(cause)) => {
                writer.overlay.discard();
                let collection = job.collections.first().map(|it| it.name.clone());
                let obstacle = RestoreObstacle {
                    collection: collection.unwrap_or_default(),
                    id: String::new(),
                    message: truncate_restore_error(&cause.detail),
                };
                let job = RestoreJob { problems: vec![obstacle], problem_count: 1, ..unfinished };
                return revert(writer, &jobs, &end.job, job);
            }
            Err(error) => return Err(error),
        }
    }
    effects.extend(writer.overlay.staged_effects()?);
    Ok(OperationDecision::Change { effects, result: DONE })
}

/// The number of documents in a collection that has no pending writes.
fn document_count(overlay: &Overlay, collection: &Collection) -> Result<u64, DecideError> {
    let applied = overlay.snapshot();
    Ok(state::collection_counts(&|key| applied.get(META, key), collection.id)?.documents)
}

/// Switches the job to writing back the state from before the restore.
fn revert(
    writer: &mut OverlayWriter<'_>,
    jobs: &TargetCollection,
    id: &str,
    mut job: RestoreJob,
) -> Result<OperationDecision, DecideError> {
    let mut effects = Vec::new();
    for target in job.collections.iter().filter(|target| !target.goes) {
        let Some(found) = writer.overlay.catalog().by_id(target.id).cloned() else { continue };
        if let Some(restore) = found.restore() {
            let (source_id, source_revision) = (found.id, restore.before);
            let mark = CollectionRestore { source_id, source_revision, ..restore.clone() };
            effects.push(set_restore_mark(writer.overlay, &found, mark)?);
        }
    }
    (job.state, job.at, job.after) = (RestoreState::Reverting, 0, String::new());
    write_job(writer, jobs, id, &job)?;
    effects.extend(writer.overlay.staged_effects()?);
    Ok(OperationDecision::Change { effects, result: DONE })
}

/// Appends a range, dropping the oldest if there are too many.
fn push_range(ranges: &mut Vec<RevisionRange>, last: RevisionRange) {
    ranges.push(last);
    let surplus = ranges.len().saturating_sub(PAST_RANGES_MAX);
    ranges.drain(..surplus);
}

/// Removes the mark. Readers then see the restored documents, or the earlier ones if the job
/// `is_refused`.
fn clear_restore_mark(
    writer: &mut OverlayWriter<'_>,
    target: &RestoreTarget,
    found: &Arc<Collection>,
    is_refused: bool,
) -> Result<Vec<Effect>, DecideError> {
    let Some(restore) = found.restore().cloned() else { return Ok(Vec::new()) };
    if target.is_new && is_refused {
        return Ok(vec![remove_collection(writer.overlay, found)]);
    }
    let mut settled = Collection::clone(found);
    let last = writer.stamp.revision - 1;
    // Record, for reads at past revisions, when the collection was partly restored (`unsettled`)
    // and when it was dropped (`absent`).
    settled.change_past(|past| {
        past.restore = None;
        if !target.goes {
            push_range(&mut past.unsettled, RevisionRange { first: restore.before + 1, last });
        }
        if !is_refused && let Some(dropped) = past.dropped.take() {
            push_range(&mut past.absent, RevisionRange { first: dropped.revision + 1, last });
        }
    });
    if !is_refused {
        settled.name = restore.name;
    }
    let effect = replace_record(writer.overlay, &found.name, settled.clone())?;
    if !target.goes || is_refused {
        return Ok(vec![effect]);
    }
    // The undo snapshot needs the collection, so this only hides it.
    drop_collection(writer, &settled)
}
