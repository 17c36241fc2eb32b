//! Resolves the collection that a write names, and refuses one that is missing or being restored.

use aerodb_proto::{Collection, Refusal};

use super::error::collection_not_found;
use super::file_names::OBJECTS;
use super::overlay::Overlay;
use super::snapshots;
use crate::catalog::credential::USERS;
use crate::catalog::is_system;
use crate::catalog::sql::BUCKETS_COLLECTION;

/// Advice in the error for a missing collection.
pub(super) const CREATE_ADVICE: &str = "create it first";

/// A collection that is written to.
pub(super) struct TargetCollection {
    pub(super) id: u32,
    pub(super) name: String,
    /// The schema version against which the preparing node validated the documents.
    pub(super) checked_version: u64,
    pub(super) integer_ids: bool,
    /// False if no SQL default, check or trigger can apply.
    pub(super) may_run_sql: bool,
}

impl TargetCollection {
    /// The user collection called `name`. `advice` ends the error message if it does not exist.
    pub(super) fn find(overlay: &Overlay, name: &str, advice: &str) -> Result<Self, Refusal> {
        // Callers cannot name system collections.
        match overlay.catalog().get(name).filter(|collection| !is_system(&collection.name)) {
            Some(collection) => Self::open(collection),
            None => Err(collection_not_found(name, advice)),
        }
    }

    /// The collection called `name`, for services: system collections included.
    pub(super) fn find_any(overlay: &Overlay, name: &str, advice: &str) -> Result<Self, Refusal> {
        Self::open(overlay.catalog().get(name).ok_or_else(|| collection_not_found(name, advice))?)
    }

    /// Fails while a restore writes to `collection`, because its contents are incomplete.
    fn open(collection: &Collection) -> Result<Self, Refusal> {
        match collection.restore() {
            Some(_) => Err(snapshots::refuse_during_restore(&collection.name)),
            None => Ok(Self::from(collection)),
        }
    }

    /// This collection, for a document that no node has checked against its schemas.
    pub(super) fn unchecked(&self) -> Self {
        Self { name: self.name.clone(), checked_version: 0, ..*self }
    }
}

impl From<&Collection> for TargetCollection {
    fn from(collection: &Collection) -> Self {
        let (name, integer_ids) = (collection.name.clone(), collection.integer_ids);
        let may_run_sql = collection.sql_table.is_some()
            || [USERS.name, OBJECTS, BUCKETS_COLLECTION].contains(&name.as_str());
        Self { id: collection.id, name, checked_version: 0, integer_ids, may_run_sql }
    }
}
