//! Decides the changes of one command, each against the catalog as the earlier ones left it.

use std::collections::{BTreeSet, HashMap};

use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::{CatalogChange, ChangeCatalog, Collection, IndexState, NewReference};

use super::effects::CatalogEffects;
use crate::catalog::{CollectionsById, index_replacements, key_encodings};
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, OperationDecision, refusal};
use crate::decide::definitions::{catalog, indexes, policies, schema};
use crate::decide::maintenance::snapshots;
use crate::decide::overlay::Overlay;
use crate::decide::write::writer::OverlayWriter;
use crate::storage::error::Error;

/// The state of a command's changes so far.
pub(super) struct CatalogChanges<'c> {
    /// The position of the last change that creates each collection name.
    created: HashMap<&'c str, usize>,
    /// The position of the last change that drops each collection name.
    pub(super) dropped: HashMap<&'c str, usize>,
    pub(super) effects: CatalogEffects,
    /// References to collections that a later change creates.
    waiting: Vec<WaitingReferences>,
    /// The collections that a snapshot still covers. Dropping one only hides it, and keeps its
    /// data.
    pub(super) needed: BTreeSet<u32>,
    /// Existing collections that have lost data, or whose schema or references have changed.
    pub(super) at_risk: BTreeSet<u32>,
}

/// All references of a collection, to be set once their targets exist.
struct WaitingReferences {
    /// The position of the change that declares them.
    at: usize,
    collection: String,
    references: Vec<NewReference>,
}

impl<'c> CatalogChanges<'c> {
    pub(super) fn new(command: &'c ChangeCatalog) -> Self {
        let (mut created, mut dropped) = (HashMap::new(), HashMap::new());
        for (at, change) in command.changes.iter().enumerate() {
            match &change.change {
                Some(Change::CreateCollection(create)) => created.insert(&*create.name, at),
                Some(Change::DropCollection(drop)) => dropped.insert(&*drop.name, at),
                _ => None,
            };
        }
        Self {
            created,
            dropped,
            effects: CatalogEffects::default(),
            waiting: Vec::new(),
            needed: BTreeSet::new(),
            at_risk: BTreeSet::new(),
        }
    }

    /// Makes the change at position `at`.
    pub(super) fn decide_change(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        at: usize,
        change: &CatalogChange,
    ) -> Result<(), DecideError> {
        let (stamp, limits) = (writer.stamp, writer.limits);
        let decision = match &change.change {
            Some(Change::CreateCollection(create)) => {
                let requested = &create.references;
                let references =
                    self.select_declarable_references(writer.overlay, at, &create.name, requested);
                let create = proto::CreateCollection { references, ..create.clone() };
                catalog::create(writer.overlay, &create, stamp, limits)?
            }
            Some(Change::DropCollection(drop)) => return self.drop_collection(writer, at, drop),
            Some(Change::ChangeSettings(change)) => {
                return self.change_settings(writer, at, change);
            }
            Some(Change::CreateIndex(create)) => {
                indexes::create(writer.overlay, create, stamp, limits)?
            }
            Some(Change::DropIndex(drop)) => indexes::drop(writer.overlay, drop, stamp)?,
            Some(Change::ChangePolicies(change)) => {
                let is_created_later = |name: &str| is_later(&self.created, name, at);
                policies::change(writer.overlay, change, stamp, is_created_later)?
            }
            Some(Change::RenameCollections(rename)) => {
                self.effects.extend(super::renames::rename_collections(writer.overlay, rename)?);
                super::renamed_mentions::rename_mentions(writer, &rename.new_names)?;
                return Ok(());
            }
            // SQL definitions are changed last, after the waiting references, which determine how
            // columns are stored.
            Some(Change::ChangeSql(_)) => return Ok(()),
            None => {
                let detail = "this server version does not support the change";
                return Err(refusal("unknown_operation", detail).into());
            }
        };
        self.take_effects(decision);
        Ok(())
    }

    /// Collects the effects of a change. Returns false if it has none.
    fn take_effects(&mut self, decision: OperationDecision) -> bool {
        let OperationDecision::Change { effects, .. } = decision else { return false };
        self.effects.extend(effects);
        true
    }

    fn drop_collection(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        at: usize,
        drop: &proto::DropCollection,
    ) -> Result<(), DecideError> {
        let is_also_dropped = |name: &str| is_later(&self.dropped, name, at);
        let collection = catalog::find_droppable(writer.overlay, &drop.name, is_also_dropped)?;
        self.waiting.retain(|waiting| waiting.collection != drop.name);
        if !self.effects.is_new(collection.id) {
            self.at_risk.insert(collection.id);
        }
        self.effects.extend(snapshots::drop_unless_needed(writer, &collection, &self.needed)?);
        Ok(())
    }

    fn change_settings(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        at: usize,
        change: &proto::ChangeSettings,
    ) -> Result<(), DecideError> {
        let references = change.references.as_ref().map(|requested| proto::NewReferences {
            references: self.select_declarable_references(
                writer.overlay,
                at,
                &change.collection,
                &requested.references,
            ),
        });
        let declarable_change = proto::ChangeSettings { references, ..change.clone() };
        let decision = schema::change_settings(
            writer.overlay,
            &declarable_change,
            writer.stamp,
            writer.limits,
        )?;
        let has_changed = self.take_effects(decision);
        let waits = self.waiting.iter().any(|waiting| waiting.at == at);
        if (has_changed || waits) && snapshots::is_dangerous(change) {
            let found = writer.overlay.catalog().get(&change.collection).map(|found| found.id);
            self.at_risk.extend(found.filter(|id| !self.effects.is_new(*id)));
        }
        Ok(())
    }

    /// Returns the references (foreign keys) in `requested` that can be declared now. If a later
    /// change creates one of their targets, queues the whole list in `waiting`, to be set after the
    /// last change.
    fn select_declarable_references(
        &mut self,
        overlay: &Overlay,
        at: usize,
        collection: &str,
        requested: &[NewReference],
    ) -> Vec<NewReference> {
        self.waiting.retain(|waiting| waiting.collection != collection);
        let waits = |reference: &NewReference| {
            let target = &*reference.collection;
            target != collection
                && overlay.catalog().get(target).is_none()
                && is_later(&self.created, target, at)
        };
        let (later, now): (Vec<_>, Vec<_>) = requested.iter().cloned().partition(waits);
        if !later.is_empty() {
            let (collection, references) = (collection.to_owned(), requested.to_vec());
            self.waiting.push(WaitingReferences { at, collection, references });
        }
        now
    }

    pub(super) fn declare_waiting_references(
        &mut self,
        writer: &mut OverlayWriter<'_>,
    ) -> Result<(), DecideError> {
        for WaitingReferences { at, collection, references } in std::mem::take(&mut self.waiting) {
            let references = Some(proto::NewReferences { references });
            let change = proto::ChangeSettings {
                collection,
                references,
                ..proto::ChangeSettings::default()
            };
            let decision =
                schema::change_settings(writer.overlay, &change, writer.stamp, writer.limits);
            self.take_effects(decision.map_err(|error| error.with_index(at))?);
        }
        Ok(())
    }

    /// Chooses the key encodings of the command's indexes again, because column types are stored
    /// last. `earlier` has the collections as they were before the command.
    pub(super) fn encode_new_indexes(
        &mut self,
        overlay: &mut Overlay,
        earlier: &CollectionsById,
    ) -> Result<(), Error> {
        for record in self.effects.records() {
            let last_id = earlier.get(&record.id).map_or(0, |it| it.next_index_id);
            if key_encodings::encode_new_indexes(record, last_id) {
                overlay.catalog_mut().insert(record.clone())?;
            }
        }
        Ok(())
    }

    /// Finishes the index builds and schema checks of the collections that the command has created.
    pub(super) fn complete_new_collections(
        &mut self,
        writer: &mut OverlayWriter<'_>,
    ) -> Result<(), DecideError> {
        for created in self.effects.created() {
            let completed = mark_built(created.clone(), writer.stamp)?;
            if completed != *created {
                writer.overlay.catalog_mut().insert(completed.clone())?;
                *created = completed;
            }
        }
        Ok(())
    }
}

/// Whether the last change for `name` in `changes` comes after position `at`.
fn is_later(changes: &HashMap<&str, usize>, name: &str, at: usize) -> bool {
    changes.get(name).is_some_and(|last| *last > at)
}

/// Marks the indexes of an empty collection as built, and its schema as checked.
fn mark_built(mut collection: Collection, stamp: CommitStamp) -> Result<Collection, Error> {
    if let Some(next) = collection.next_schema.take() {
        collection.schema = Some(next);
    }
    if let Some(schema) = collection.schema.as_mut().filter(|schema| schema.awaits_check()) {
        schema.checked_documents = Some(0);
    }
    // The first round may create replacement indexes, and the second swaps them in.
    for _ in 0..2 {
        for index in &mut collection.indexes {
            if index.state() == IndexState::Building {
                index.state = IndexState::Ready.into();
                index.ready_revision = stamp.revision;
            }
        }
        index_replacements::settle(&mut collection, stamp.revision)?;
    }
    Ok(collection)
}
