//! Creates named snapshots, which users can restore collections from, and automatic ones before
//! destructive changes. These are not Raft snapshots. This module also drops collections, because a
//! dropped collection is only hidden while a snapshot needs its data.
//!
//! A snapshot copies no documents. It *pins* the revision before its command, so that the versions
//! of that revision are kept. This cannot race with garbage collection, which deletes history below
//! a *watermark* revision: a watermark set before the snapshot is not above the pinned revision,
//! and when a later one is applied, the garbage collector already sees the snapshot
//! (`garbage_collection.rs`).

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto as proto;
use prost::Message;
use proto::effect::Kind;
use proto::{Collection, Effect, NewDocument};

use super::restore_sql;
use crate::base::time::rfc3339;
use crate::catalog::Catalog;
use crate::catalog::CollectionProperty;
use crate::catalog::credential::Principal;
use crate::catalog::snapshots::{
    FILE_COLLECTIONS, NamedSnapshot, RESTORES, RestoreJob, SNAPSHOTS, SnapshotCollection,
    SnapshotSummary, hidden_name, is_covered, is_file_collection, sort_for_eviction, stored_fields,
};
use crate::decide::base::error::{DecideError, collection_not_found, refuse_during_restore};
use crate::decide::base::{DONE, OperationDecision, refusal};
use crate::decide::commands::system;
use crate::decide::definitions::sql_definitions;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::{CREATE_ADVICE, TargetCollection};
use crate::decide::write::writer::OverlayWriter;
use crate::prepare::{self, SystemWrite};
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

/// The reasons for automatic snapshots, which are part of their names.
pub(in crate::decide) const BEFORE_RESTORE: &str = "restore";
const BEFORE_DROP: &str = "drop";
const BEFORE_SCHEMA: &str = "schema";
const BEFORE_CHANGE: &str = "change";
/// The maximum number of unneeded hidden collections that are purged when another is dropped.
const PURGED_MAX: usize = 10;
/// The bytes reserved in a snapshot's document for its ID and system fields.
const SNAPSHOT_MARGIN_BYTES: usize = 1 << 10;

/// Creates a named snapshot of the revision before the command.
pub(in crate::decide) fn create(
    writer: &mut OverlayWriter<'_>,
    create: &proto::CreateSnapshot,
) -> Result<OperationDecision, DecideError> {
    let (target, created) = ensure_collection(writer, &SNAPSHOTS)?;
    if writer.overlay.document(target.id, &create.name)?.is_some() {
        let detail =
            format!("snapshot {:?} already exists: delete it, or choose another name", create.name);
        return Err(refusal("snapshot_exists", detail).into());
    }
    // Only automatic snapshots have `before`, their reason. They have a separate limit.
    let named =
        list_snapshots(writer.overlay)?.iter().filter(|found| found.before.is_none()).count();
    let max = writer.limits.snapshots_max;
    if named >= max {
        let detail =
            format!("the cluster has reached the limit of {max} snapshots: delete one first");
        return Err(refusal("too_many_snapshots", detail).into());
    }
    let catalog = writer.overlay.catalog();
    let mut covered: Vec<&Collection> = Vec::new();
    if create.collections.is_empty() {
        covered.extend(catalog.iter().map(|found| &**found).filter(|found| is_covered(found)));
    }
    for name in &create.collections {
        let found = catalog.get(name).filter(|found| is_covered(found));
        covered.push(found.ok_or_else(|| collection_not_found(name, "no snapshot was created"))?);
    }
    let partitions: Vec<_> = covered.iter().flat_map(|it| catalog.list_partitions(it.id)).collect();
    let listed: BTreeSet<u32> = covered.iter().map(|it| it.id).collect();
    covered.extend(partitions.into_iter().filter(|it| !listed.contains(&it.id)).map(|it| &**it));
    add_file_collections(catalog, &mut covered);
    if let Some(restoring) = covered.iter().find(|found| found.restore().is_some()) {
        return Err(refuse_during_restore(&restoring.name).into());
    }
    let snapshot = NamedSnapshot {
        revision: writer.stamp.revision - 1,
        made_by: create.made_by.clone(),
        until: Some(create.until.clone()).filter(|until| !until.is_empty()),
        collections: covered.into_iter().map(SnapshotCollection::of).collect(),
        ..NamedSnapshot::default()
    };
    stage_snapshot(writer, &target, &create.name, snapshot)?;
    Ok(OperationDecision::Change { effects: created.into_iter().collect(), result: DONE })
}

/// If `covered` contains one of the storage service's [`FILE_COLLECTIONS`], adds the others,
/// because they are restored together.
fn add_file_collections<'c>(catalog: &'c Catalog, covered: &mut Vec<&'c Collection>) {
    if !covered.iter().any(|found| is_file_collection(&found.name)) {
        return;
    }
    for found in FILE_COLLECTIONS.iter().filter_map(|name| catalog.get(name)) {
        if covered.iter().all(|known| known.id != found.id) {
            covered.push(found);
        }
    }
}

/// A system collection, and the effect that creates it if it is missing.
pub(in crate::decide) fn ensure_collection(
    writer: &mut OverlayWriter<'_>,
    collection: &prepare::SystemCollection,
) -> Result<(TargetCollection, Option<Effect>), DecideError> {
    let declared = SystemWrite::new().create(collection);
    let declared = declared.map_err(|error| refusal(error.code, error.message))?;
    let mut created = None;
    for declaration in declared.message().collections {
        created = system::ensure(writer.overlay, &declaration, writer.stamp)?;
    }
    Ok((TargetCollection::find_any(writer.overlay, collection.name, CREATE_ADVICE)?, created))
}

/// Stages the document of a snapshot, which is new.
fn stage_snapshot(
    writer: &mut OverlayWriter<'_>,
    target: &TargetCollection,
    name: &str,
    mut snapshot: NamedSnapshot,
) -> Result<(), DecideError> {
    // Typed records must not reduce the number of tables that fit, or displace shared definitions.
    if stored_fields(&snapshot)?.len() > writer.limits.document_bytes_max / 2 {
        for saved in &mut snapshot.collections {
            if let Some(mut settings) = saved.settings()
                && let Some(table) = &mut settings.sql_table
            {
                sql_definitions::remove_typed_records(table);
                saved.settings = SnapshotCollection::of(&settings).settings;
            }
        }
    }
    let used = stored_fields(&snapshot)?.len() + SNAPSHOT_MARGIN_BYTES;
    let bytes_max = writer.limits.document_bytes_max.saturating_sub(used);
    snapshot.sql = restore_sql::save_sql(writer.overlay, &snapshot.collections, bytes_max)?;
    let document = NewDocument { id: name.to_owned(), fields: stored_fields(&snapshot)? };
    match writer.write(target, &document, None) {
        Err(DecideError::Refused(found)) if found.code == "document_too_large" => {
            let count = snapshot.collections.len();
            let detail = format!(
                "the settings of {count} collections are too large for one snapshot: include \
                 fewer collections"
            );
            Err(refusal("too_large", detail).into())
        }
        written => written.map(|_| ()),
    }
}

/// All snapshots, as the command sees them.
fn list_snapshots(overlay: &Overlay) -> Result<Vec<SnapshotSummary>, DecideError> {
    let Some(collection) = overlay.catalog().get(SNAPSHOTS.name).map(|found| found.id) else {
        return Ok(Vec::new());
    };
    let mut changed: BTreeSet<&str> =
        overlay.pending_since(collection, 0).map(|(name, _)| name).collect();
    changed.extend(overlay.list_staged_ids(collection));
    let mut found = overlay.applied_snapshots(collection)?.to_vec();
    found.retain(|applied| !changed.contains(&*applied.name));
    for name in changed {
        if let Some(document) = overlay.document(collection, name)? {
            found.push(SnapshotSummary::decode(&document.body)?);
        }
    }
    Ok(found)
}

/// The revisions of a collection that snapshots and running restores pin, in any order.
pub(in crate::decide) fn list_pins(
    overlay: &Overlay,
    collection: u32,
) -> Result<Vec<u64>, DecideError> {
    let mut snapshots = list_snapshots(overlay)?;
    snapshots.retain(|snapshot| snapshot.collections.iter().any(|it| it.id == collection));
    let restores = overlay.catalog().list_restores();
    let sources = restores.filter(|it| it.source_id == collection).map(|it| it.source_revision);
    let pins =
        snapshots.iter().map(|it| overlay.catalog().stable_revision(collection, it.revision));
    Ok(pins.chain(sources).collect())
}

/// The snapshot called `name`, as the command sees it.
pub(in crate::decide) fn find_snapshot(
    overlay: &Overlay,
    name: &str,
) -> Result<Option<NamedSnapshot>, DecideError> {
    let Some(collection) = overlay.catalog().get(SNAPSHOTS.name) else { return Ok(None) };
    let document = overlay.document(collection.id, name)?;
    Ok(document.map(|document| NamedSnapshot::decode(&document.body)).transpose()?)
}

/// All documents of a small system collection, as the command sees them.
fn all_documents(overlay: &Overlay, name: &str) -> Result<Vec<DocumentRecord>, DecideError> {
    let Some(collection) = overlay.catalog().get(name).map(|found| found.id) else {
        return Ok(Vec::new());
    };
    let (from, to) = (keys::collection_prefix(collection), keys::collection_end(collection));
    let applied = overlay.snapshot();
    let mut scan = applied.scan(DOC, &from, &to, false);
    let mut ids = BTreeSet::new();
    while let Some((key, _)) = scan.next().map_err(Error::from)? {
        let id = String::from_utf8(keys::doc_id(key).to_vec());
        ids.insert(id.map_err(|e| Error::malformed("an id", e))?);
    }
    ids.extend(overlay.pending_since(collection, 0).map(|(id, _)| id.to_owned()));
    ids.extend(overlay.list_staged_ids(collection).map(str::to_owned));
    let mut found = Vec::new();
    for id in ids {
        found.extend(overlay.document(collection, &id)?);
    }
    Ok(found)
}

/// Stages an automatic snapshot that expires after a day, and evicts the oldest if there are too
/// many. Returns its name, and the effects that must precede its document.
pub(in crate::decide) fn stage_automatic(
    writer: &mut OverlayWriter<'_>,
    reason: &str,
    made_by: String,
    collections: Vec<SnapshotCollection>,
) -> Result<(String, Vec<Effect>), DecideError> {
    let (target, created) = ensure_collection(writer, &SNAPSHOTS)?;
    let snapshots = list_snapshots(writer.overlay)?;
    let restores = all_documents(writer.overlay, RESTORES.name)?;
    let restores: Vec<RestoreJob> =
        restores.iter().map(|found| RestoreJob::decode(&found.body)).collect::<Result<_, _>>()?;
    let automatic = snapshots.iter().filter(|found| found.before.is_some()).count();
    let surplus = (automatic + 1).saturating_sub(writer.limits.automatic_snapshots_max.max(1));
    for oldest in sort_for_eviction(snapshots, &restores).iter().take(surplus) {
        let existing = writer.overlay.document(target.id, &oldest.name)?;
        writer.overlay.stage_document(target.id, &oldest.name, existing, None);
    }
    let kept_ms = writer.limits.automatic_snapshot_seconds.saturating_mul(1_000);
    let snapshot = NamedSnapshot {
        revision: writer.stamp.revision - 1,
        made_by,
        before: Some(reason.to_owned()),
        until: Some(rfc3339(writer.stamp.time_ms.saturating_add(kept_ms))),
        collections,
        ..NamedSnapshot::default()
    };
    // Append a number if a user's snapshot already has the generated name.
    let first = format!("before-{reason}-{}", snapshot.revision);
    let (mut name, mut number) = (first.clone(), 1);
    while writer.overlay.document(target.id, &name)?.is_some() {
        number += 1;
        name = format!("{first}-{number}");
    }
    stage_snapshot(writer, &target, &name, snapshot)?;
    Ok((name, created.into_iter().collect()))
}

/// Stages a snapshot of `collections`, if the command requests one before destructive changes.
fn stage_safety_snapshot(
    writer: &mut OverlayWriter<'_>,
    reason: &str,
    collections: &[u32],
) -> Result<Vec<Effect>, DecideError> {
    if !writer.snapshot_first || writer.limits.automatic_snapshots_max == 0 {
        return Ok(Vec::new());
    }
    let catalog = writer.overlay.catalog();
    let found = collections.iter().filter_map(|id| catalog.by_id(*id));
    let mut covered: Vec<&Collection> = found
        .map(|found| &**found)
        .filter(|found| is_covered(found) && found.restore().is_none())
        .collect();
    if covered.is_empty() {
        return Ok(Vec::new());
    }
    add_file_collections(catalog, &mut covered);
    let covered = covered.into_iter().map(SnapshotCollection::of).collect();
    let made_by = match writer.principal {
        Some(Principal::User(user)) => format!("user {}", user.id),
        Some(Principal::Login(role)) => format!("role {role}"),
        Some(Principal::Anonymous) => "anonymous".to_owned(),
        Some(Principal::Scoped(_) | Principal::Service) => "a key".to_owned(),
        None => String::new(),
    };
    let (_, effects) = stage_automatic(writer, reason, made_by, covered)?;
    Ok(effects)
}

/// Whether a change of settings is one that an owner may want to undo.
pub(in crate::decide) fn is_dangerous(change: &proto::ChangeSettings) -> bool {
    change.schema.is_some() || change.drop_schema || change.references.is_some()
}

/// Stages a snapshot of `collections` before a command changes them. If their settings do not fit
/// in one document, it takes several snapshots.
pub(in crate::decide) fn before_catalog_change(
    writer: &mut OverlayWriter<'_>,
    has_drops: bool,
    collections: &BTreeSet<u32>,
) -> Result<Vec<Effect>, DecideError> {
    // Leave a margin: base64 makes incompressible settings a third larger, and names add to that.
    let bytes_max = writer.limits.document_bytes_max / 2;
    let (mut parts, mut bytes): (Vec<Vec<u32>>, usize) = (Vec::new(), 0);
    for id in collections {
        let found = writer.overlay.catalog().by_id(*id);
        let settings = found.map_or(0, |found| found.encoded_len());
        bytes += settings;
        match parts.last_mut().filter(|_| bytes <= bytes_max) {
            Some(part) => part.push(*id),
            None => {
                parts.push(vec![*id]);
                bytes = settings;
            }
        }
    }
    let reason = if has_drops { BEFORE_DROP } else { BEFORE_SCHEMA };
    let mut effects = Vec::new();
    for part in parts {
        effects.extend(stage_safety_snapshot(writer, reason, &part)?);
    }
    Ok(effects)
}

/// Stages a snapshot before a schema or references change. Returns the effects that must precede
/// the change.
pub(in crate::decide) fn before_settings(
    writer: &mut OverlayWriter<'_>,
    change: &proto::ChangeSettings,
) -> Result<Vec<Effect>, DecideError> {
    let found = writer.overlay.catalog().get(&change.collection).map(|found| found.id);
    match found.filter(|_| is_dangerous(change)) {
        Some(id) => stage_safety_snapshot(writer, BEFORE_SCHEMA, &[id]),
        None => Ok(Vec::new()),
    }
}

/// Prepends the snapshot's effects to `decision`. If nothing changes, the snapshot is discarded.
pub(in crate::decide) fn prepend_effects(
    writer: &mut OverlayWriter<'_>,
    mut snapshot: Vec<Effect>,
    decision: OperationDecision,
) -> OperationDecision {
    match decision {
        OperationDecision::Change { effects, result } => {
            snapshot.extend(effects);
            OperationDecision::Change { effects: snapshot, result }
        }
        unchanged => {
            writer.overlay.discard();
            unchanged
        }
    }
}

/// The collections in which the command changes or deletes many existing documents.
pub(in crate::decide) fn list_large_changes(overlay: &Overlay) -> Vec<u32> {
    let mut changed: BTreeMap<u32, usize> = BTreeMap::new();
    for collection in overlay.staged_replacements() {
        *changed.entry(collection).or_default() += 1;
    }
    for batch in &overlay.hidden.batches {
        *changed.entry(batch.collection).or_default() += batch.replaced_count;
    }
    changed.retain(|_, count| *count >= overlay.limits().snapshot_documents_min);
    changed.into_keys().collect()
}

/// Stages a snapshot before a command that changes or deletes many existing documents. If a large
/// change is split into many commands, the first one's snapshot covers them all.
pub(in crate::decide) fn before_large_change(
    writer: &mut OverlayWriter<'_>,
) -> Result<Vec<Effect>, DecideError> {
    let documents_min = writer.limits.snapshot_documents_min;
    let is_small =
        writer.overlay.staged_count() < documents_min && writer.overlay.hidden.is_empty();
    if !writer.snapshot_first || is_small {
        return Ok(Vec::new());
    }
    let mut changed = list_large_changes(writer.overlay);
    if changed.is_empty() {
        return Ok(Vec::new());
    }
    // Skip the collections that a recent snapshot of this kind already covers.
    let pause_ms = writer.limits.snapshot_pause_seconds.saturating_mul(1_000);
    let since = rfc3339(writer.stamp.time_ms.saturating_sub(pause_ms));
    for recent in list_snapshots(writer.overlay)? {
        // Timestamps in the same format compare correctly as strings.
        if recent.before.as_deref() == Some(BEFORE_CHANGE) && recent.created_at > since {
            changed.retain(|id| recent.collections.iter().all(|covered| covered.id != *id));
        }
    }
    stage_safety_snapshot(writer, BEFORE_CHANGE, &changed)
}

/// Drops a collection. If a snapshot needs its data, it is only hidden.
pub(in crate::decide) fn drop_collection(
    writer: &mut OverlayWriter<'_>,
    collection: &Collection,
) -> Result<Vec<Effect>, DecideError> {
    let mut effects = stage_safety_snapshot(writer, BEFORE_DROP, &[collection.id])?;
    let needed = needed_collections(writer.overlay)?;
    effects.extend(drop_unless_needed(writer, collection, &needed)?);
    Ok(effects)
}

/// Drops a collection. If it is in `needed`, it is only hidden.
pub(in crate::decide) fn drop_unless_needed(
    writer: &mut OverlayWriter<'_>,
    collection: &Collection,
    needed: &BTreeSet<u32>,
) -> Result<Vec<Effect>, DecideError> {
    // The new snapshot may have evicted one that retained other collections. Purge them here,
    // because collections can be dropped faster than the leader's upkeep finds them.
    let dropped = writer.overlay.catalog().list_with(CollectionProperty::Dropped);
    let left_over = dropped.filter(|it| it.restore().is_none() && !needed.contains(&it.id));
    let left_over: Vec<_> = left_over.take(PURGED_MAX).cloned().collect();
    let mut effects: Vec<Effect> =
        left_over.iter().map(|found| remove_collection(writer.overlay, found)).collect();
    effects.push(if needed.contains(&collection.id) {
        hide_collection(writer, collection)?
    } else {
        remove_collection(writer.overlay, collection)
    });
    Ok(effects)
}

/// The collections whose data a snapshot or a running restore needs.
pub(in crate::decide) fn needed_collections(
    overlay: &Overlay,
) -> Result<BTreeSet<u32>, DecideError> {
    let restores = overlay.catalog().list_restores();
    let mut needed: BTreeSet<u32> = restores.map(|restore| restore.source_id).collect();
    for snapshot in list_snapshots(overlay)? {
        needed.extend(snapshot.collections.iter().map(|covered| covered.id));
    }
    Ok(needed)
}

/// Hides a collection by renaming it. Its data is kept.
pub(in crate::decide) fn hide_collection(
    writer: &mut OverlayWriter<'_>,
    collection: &Collection,
) -> Result<Effect, DecideError> {
    let (name, revision) = (collection.name.clone(), writer.stamp.revision - 1);
    let mut hidden = Collection { name: hidden_name(collection.id), ..collection.clone() };
    hidden.change_past(|past| {
        past.dropped = Some(proto::DroppedCollection { name, revision });
        past.restore = None;
    });
    replace_record(writer.overlay, &collection.name, hidden)
}

/// Replaces the record called `former` with `collection`, which can have another name.
pub(in crate::decide) fn replace_record(
    overlay: &mut Overlay,
    former: &str,
    collection: Collection,
) -> Result<Effect, DecideError> {
    overlay.catalog_mut().remove(former);
    overlay.catalog_mut().insert(collection.clone())?;
    let (collection, cleared_indexes) = (Some(collection), Vec::new());
    let change = proto::ChangeCollection { collection, cleared_indexes };
    Ok(Effect { kind: Some(Kind::ChangeCollection(change)) })
}

/// Removes a collection and all its data.
pub(in crate::decide) fn remove_collection(
    overlay: &mut Overlay,
    collection: &Collection,
) -> Effect {
    overlay.catalog_mut().remove(&collection.name);
    let (collection_id, name) = (collection.id, collection.name.clone());
    let dropped = proto::DropCollectionEffect { collection_id, name };
    Effect { kind: Some(Kind::DropCollection(dropped)) }
}

/// Removes a dropped collection that no snapshot needs any more. This is rechecked here, because
/// the proposal may predate the latest snapshot.
pub(in crate::decide) fn purge(
    writer: &mut OverlayWriter<'_>,
    collection: u32,
) -> Result<OperationDecision, DecideError> {
    let found = writer.overlay.catalog().by_id(collection).cloned();
    let dropped = found.filter(|found| found.dropped().is_some() && found.restore().is_none());
    match dropped {
        Some(dropped) if !needed_collections(writer.overlay)?.contains(&collection) => {
            let effects = vec![remove_collection(writer.overlay, &dropped)];
            Ok(OperationDecision::Change { effects, result: DONE })
        }
        _ => Ok(OperationDecision::Noop { revision: writer.stamp.revision - 1, result: DONE }),
    }
}
