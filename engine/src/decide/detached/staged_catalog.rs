//! Commits the DDL of a detached run, which is a transaction that has executed on a worker thread.
//!
//! Any other catalog change conflicts with a run, so the decide task still has the catalog that the
//! run began with. The log gets the difference between the two, whatever steps led to it.
//!
//! The *decide task* orders the leader's writes, and turns them into *effects* for the Raft log. A
//! run cannot know its commit revision, so it uses a *provisional* one, which is replaced here.

use std::ops::Range;
use std::sync::Arc;

use aerodb_proto::effect::Kind;
use aerodb_proto::{ChangeCollection, Collection, DropCollectionEffect, Effect, IndexState};

use super::definitions::DefinitionSteps;
use crate::catalog::snapshots::hidden_name;
use crate::catalog::{Catalog, is_system};
use crate::decide::base::CommitStamp;
use crate::decide::base::error::DecideError;
use crate::decide::definitions::catalog_change::CatalogEffects;
use crate::decide::definitions::schema;
use crate::decide::maintenance::snapshots;
use crate::decide::overlay::{Overlay, OwnBatches};
use crate::decide::write::writer::OverlayWriter;
use crate::storage::state::keys;

/// The catalog changes of a run.
pub(in crate::decide) struct StagedCatalog {
    /// The catalog after the run. Its records have the provisional revision.
    catalog: Catalog,
    /// The IDs of the collections that the run has created, even if it has dropped them again.
    created: Range<u32>,
    /// The former records of the collections that it has changed.
    changed: Vec<Arc<Collection>>,
    /// The former records of those that it has dropped. Its changes to them are discarded.
    dropped: Vec<Arc<Collection>>,
    definitions: Option<DefinitionSteps>,
}

impl StagedCatalog {
    /// Takes the changes from the worker's overlay, if it has any.
    pub(super) fn take(
        overlay: &mut Overlay,
        first_collection_id: u32,
        mut definitions: Option<DefinitionSteps>,
    ) -> Option<Self> {
        let catalog = overlay.take_staged_catalog()?;
        let mut changed = Vec::new();
        let mut dropped = Vec::new();
        for before in overlay.decided_catalog().list_unshared(&catalog) {
            let after = catalog.by_id(before.id);
            if before.dropped().is_none() && after.is_none_or(|it| it.dropped().is_some()) {
                dropped.push(before.clone());
            } else if after.is_some() {
                changed.push(before.clone());
            }
        }
        if let Some(definitions) = &mut definitions {
            definitions.at_risk.extend(snapshots::list_large_changes(overlay));
        }
        let created = first_collection_id..overlay.next_collection_id();
        Some(Self { catalog, created, changed, dropped, definitions })
    }

    /// The existing tables that the run changes. A concurrent write to one is a conflict, because
    /// the run may rely on its counters, which the read set does not cover.
    pub(super) fn list_tables(&self) -> impl Iterator<Item = u32> {
        let all = self.changed.iter().chain(&self.dropped);
        all.filter(|table| !is_system(&table.name)).map(|table| table.id)
    }

    /// Stages the changes on the decide task, before the run's documents. Returns their effects.
    pub(super) fn install(
        mut self,
        writer: &mut OverlayWriter<'_>,
        provisional: CommitStamp,
    ) -> Result<Vec<Effect>, DecideError> {
        let mut net_effects = CatalogEffects::default();
        writer.overlay.set_next_collection_id(self.created.end);

        // Take the automatic snapshot that precedes a change which may lose data.
        if let Some(definitions) = &self.definitions {
            let has_drops = !self.dropped.is_empty();
            net_effects.extend(snapshots::before_catalog_change(
                writer,
                has_drops,
                &definitions.at_risk,
            )?);
            // A later snapshot would combine the former rows with the new definitions.
            writer.snapshot_first = false;
        }

        // Drop tables. One that a snapshot still needs is kept as a hidden collection.
        if !self.dropped.is_empty() {
            let needed = snapshots::needed_collections(writer.overlay)?;
            for table in &self.dropped {
                net_effects.extend(snapshots::drop_unless_needed(writer, table, &needed)?);
            }
            // A drop also purges hidden collections.
            self.changed.retain(|before| writer.overlay.catalog().by_id(before.id).is_some());
        }

        // Replace the records of the changed collections.
        let stamp = writer.stamp;
        let overlay = &mut *writer.overlay;
        let find_new_record = |id: u32, hidden: &OwnBatches| {
            self.catalog.by_id(id).map(|it| restamp(it, hidden, provisional, stamp))
        };
        // All names are released first, so that two tables can exchange them.
        for before in &self.changed {
            overlay.catalog_mut().remove(&before.name);
        }
        for before in &self.changed {
            if let Some(after) = find_new_record(before.id, &overlay.hidden) {
                net_effects.extend(replace_record(overlay, before, after, stamp)?);
            }
        }

        // Create the new collections, including those that the run has dropped again.
        let mut transient_drops = Vec::new();
        for id in self.created.clone() {
            let record = if let Some(record) = find_new_record(id, &overlay.hidden) {
                overlay.catalog_mut().insert(record.clone())?;
                let cleared_indexes = list_transient_indexes(&overlay.hidden, 0, &record);
                if !cleared_indexes.is_empty() {
                    let change =
                        ChangeCollection { collection: Some(record.clone()), cleared_indexes };
                    transient_drops.push(Effect { kind: Some(Kind::ChangeCollection(change)) });
                }
                record
            } else {
                // Use up the ID, because system documents such as a counter can be named after it.
                let dropped = DropCollectionEffect { collection_id: id, name: hidden_name(id) };
                transient_drops.push(Effect { kind: Some(Kind::DropCollection(dropped)) });
                Collection { id, name: hidden_name(id), ..Collection::default() }
            };
            net_effects.extend([Effect { kind: Some(Kind::CreateCollection(record)) }]);
        }

        let objects = overlay.catalog_mut().replace_sql_objects(self.catalog.sql_objects().clone());
        let mut effects = net_effects.into_effects();
        effects.extend(objects.map(|it| Effect { kind: Some(Kind::ChangeSqlObjects(it)) }));
        effects.extend(transient_drops);
        effects.extend(self.definitions.into_iter().flat_map(|steps| steps.entries));
        Ok(effects)
    }
}

/// The indexes after `last_id` that the run has dropped again, if they can have hidden entries.
fn list_transient_indexes(hidden: &OwnBatches, last_id: u32, table: &Collection) -> Vec<u32> {
    if !hidden.has_marked(table.id) {
        return Vec::new();
    }
    (last_id + 1..=table.next_index_id)
        .filter(|id| table.indexes.iter().all(|index| index.id != *id))
        .collect()
}

/// Replaces the catalog record `before` with `after`, and returns the effects. They also clear the
/// entries of dropped indexes, and the validation progress of a replaced schema.
fn replace_record(
    overlay: &mut Overlay,
    before: &Collection,
    after: Collection,
    stamp: CommitStamp,
) -> Result<Vec<Effect>, DecideError> {
    let mut effects = Vec::new();
    if after.schema != before.schema || after.next_schema != before.next_schema {
        effects.push(schema::record_progress(overlay, after.id, None));
    }
    let mut cleared_indexes: Vec<u32> = before.indexes.iter().map(|index| index.id).collect();
    cleared_indexes.extend(list_transient_indexes(&overlay.hidden, before.next_index_id, &after));
    cleared_indexes.retain(|id| after.indexes.iter().all(|index| index.id != *id));
    for index in &cleared_indexes {
        overlay.forget_owners(keys::index_prefix(after.id, *index));
    }
    overlay.upgrade_unapplied(before, &after, stamp.revision)?;
    overlay.catalog_mut().insert(after.clone())?;
    let change = ChangeCollection { collection: Some(after), cleared_indexes };
    effects.push(Effect { kind: Some(Kind::ChangeCollection(change)) });
    Ok(effects)
}

/// Gives the records that an open transaction has changed another provisional revision.
pub(in crate::decide) fn restamp_staged(
    overlay: &mut Overlay,
    from: CommitStamp,
    to: CommitStamp,
) -> Result<(), DecideError> {
    let changed: Vec<_> =
        overlay.catalog().list_unshared(overlay.decided_catalog()).cloned().collect();
    for record in changed {
        let record = restamp(&record, &overlay.hidden, from, to);
        overlay.catalog_mut().insert(record)?;
    }
    Ok(())
}

/// Replaces the provisional revision and time (`from`) in a record. Revisions from before the run
/// are lower, so they cannot be mistaken for it.
fn restamp(
    record: &Collection,
    hidden: &OwnBatches,
    from: CommitStamp,
    to: CommitStamp,
) -> Collection {
    let mut record = record.clone();
    if record.created_revision == from.revision {
        record.created_ms = to.time_ms;
    }
    for index in record.indexes.iter_mut().filter(|it| it.created_revision == from.revision) {
        index.created_revision = to.revision;
        if index.state() == IndexState::Ready {
            index.ready_revision = to.revision;
        }
    }
    // A column change must not apply to the hidden rows that were written after it.
    let mark_revision = hidden.find_mark_revision(record.id);
    for change in record.column_changes.iter_mut().filter(|it| it.revision == from.revision) {
        change.revision = mark_revision.map_or(to.revision, |marked| marked.max(from.revision));
    }
    let schemas = record.schema.iter_mut().chain(&mut record.next_schema);
    let revisions = [
        &mut record.created_revision,
        &mut record.schema_version,
        &mut record.client_history_start,
    ]
    .into_iter()
    .chain(schemas.map(|schema| &mut schema.created_revision))
    .chain(record.date_times.iter_mut().map(|fields| &mut fields.revision));
    for revision in revisions.filter(|revision| **revision == from.revision) {
        *revision = to.revision;
    }
    record
}
