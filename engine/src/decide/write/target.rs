//! Resolves the collection that a write names, and refuses one that is missing or being restored.

use aerodb_proto::{Collection, Refusal};

use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::is_system;
use crate::catalog::sql::BUCKETS_COLLECTION;
use crate::decide::access::file_names::OBJECTS;
use crate::decide::base::error::collection_not_found;
use crate::decide::overlay::Overlay;

/// Advice in the error for a missing collection.
pub(in crate::decide) const CREATE_ADVICE: &str = "create it first";

/// A collection that is written to.
pub(in crate::decide) struct TargetCollection {
    pub(in crate::decide) id: u32,
    pub(in crate::decide) name: String,
    /// The schema version against which the preparing node validated the documents.
    pub(in crate::decide) checked_version: u64,
    pub(in crate::decide) integer_ids: bool,
    /// False if no SQL default, check or trigger can apply.
    pub(in crate::decide) may_run_sql: bool,
}

impl TargetCollection {
    /// The user collection called `name`. `advice` ends the error message if it does not exist.
    pub(in crate::decide) fn find(
        overlay: &Overlay,
        name: &str,
        advice: &str,
    ) -> Result<Self, Refusal> {
        // Callers cannot name system collections.
        match overlay.catalog().get(name).filter(|collection| !is_system(&collection.name)) {
            Some(collection) => Self::open(collection),
            None => Err(collection_not_found(name, advice)),
        }
    }

    /// The collection called `name`, for services: system collections included.
    pub(in crate::decide) fn find_any(
        overlay: &Overlay,
        name: &str,
        advice: &str,
    ) -> Result<Self, Refusal> {
        Self::open(overlay.catalog().get(name).ok_or_else(|| collection_not_found(name, advice))?)
    }

    /// Fails while a restore writes to `collection`, because its contents are incomplete.
    fn open(collection: &Collection) -> Result<Self, Refusal> {
        match collection.restore() {
            Some(_) => Err(crate::decide::base::error::refuse_during_restore(&collection.name)),
            None => Ok(Self::from(collection)),
        }
    }

    /// This collection, for a document that no node has checked against its schemas.
    pub(in crate::decide) fn unchecked(&self) -> Self {
        Self { name: self.name.clone(), checked_version: 0, ..*self }
    }
}

impl From<&Collection> for TargetCollection {
    fn from(collection: &Collection) -> Self {
        let (name, integer_ids) = (collection.name.clone(), collection.integer_ids);
        let may_run_sql = collection.sql_table.is_some()
            || [USERS.name, SESSIONS.name, OBJECTS, BUCKETS_COLLECTION].contains(&name.as_str());
        Self { id: collection.id, name, checked_version: 0, integer_ids, may_run_sql }
    }
}
