//! The properties by which the catalog indexes its collections. Few collections have each of them,
//! so commands and background tasks find those without visiting all others.

use std::sync::Arc;

use aerodb_proto::{Collection, IndexState};

use super::collections::is_system;
use super::{file_fields, index_replacements};
use crate::document::index::CompiledIndex;

/// A property of a collection's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CollectionProperty {
    /// It belongs to a service, or is hidden under a system name.
    System,
    /// It is a user collection that SQL did not create.
    Native,
    /// It was dropped, and is kept for a snapshot.
    Dropped,
    /// A restore is writing to it.
    Restoring,
    /// Its size is limited.
    Quota,
    /// Its documents have yet to be validated against a JSON Schema, or have failed that.
    UncheckedSchema,
    /// One of its indexes is being built, or has failed.
    UnfinishedIndex,
    /// One of its indexes may have to be replaced.
    OutdatedIndex,
    /// One of its indexes has `ttl_seconds`.
    ExpiringIndex,
    /// It has a vector index.
    VectorIndex,
    /// Its documents can name files.
    FileFields,
}

impl CollectionProperty {
    pub(super) const ALL: [Self; 11] = [
        Self::System,
        Self::Native,
        Self::Dropped,
        Self::Restoring,
        Self::Quota,
        Self::UncheckedSchema,
        Self::UnfinishedIndex,
        Self::OutdatedIndex,
        Self::ExpiringIndex,
        Self::VectorIndex,
        Self::FileFields,
    ];

    /// Whether `collection`, whose compiled indexes are `indexes`, has this property.
    pub(super) fn applies(self, collection: &Collection, indexes: &[Arc<CompiledIndex>]) -> bool {
        let mut indexes = indexes.iter();
        match self {
            Self::System => is_system(&collection.name),
            Self::Native => !is_system(&collection.name) && !collection.is_sql_table(),
            Self::Dropped => collection.dropped().is_some(),
            Self::Restoring => collection.restore().is_some(),
            Self::Quota => collection.quota_bytes != 0,
            Self::UncheckedSchema => {
                collection.next_schema.is_some()
                    || collection.schema.as_ref().is_some_and(|schema| schema.awaits_check())
            }
            Self::UnfinishedIndex => {
                indexes.any(|it| it.is_building() || it.definition.state() != IndexState::Ready)
            }
            Self::OutdatedIndex => !index_replacements::has_current_indexes(collection),
            Self::ExpiringIndex => indexes.any(|index| index.expires()),
            Self::VectorIndex => indexes.any(|index| index.definition.vector.is_some()),
            Self::FileFields => !file_fields::file_fields(collection).is_empty(),
        }
    }
}
