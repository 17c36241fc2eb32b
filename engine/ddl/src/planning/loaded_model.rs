//! Keeps the model of a stored catalog, so that the next version of that catalog decodes only the
//! records that differ.

use aerodb_proto::SqlDefinitions;

use super::access_conversion::convert_stored;
use super::load::{has_untyped_definitions, load_similar, load_stored};
use super::stored_collections::{StoredCollection, StoredCollections};
use super::{DefinitionError, StoredCatalog};
use crate::model::{CopyOnWrite, DefinitionModel};

/// Totals over the records of tables.
#[derive(Clone, Copy, Default)]
struct RecordCounts {
    /// The records without a declaration.
    untyped: usize,
    identities: usize,
}

impl RecordCounts {
    fn of<'c>(collections: impl Iterator<Item = &'c StoredCollection>) -> Self {
        let tables = collections.filter(|collection| collection.find_table_key().is_some());
        let mut counts = Self::default();
        for record in tables.filter_map(|collection| collection.table.as_ref()) {
            counts.untyped += usize::from(record.declaration.is_none());
            counts.identities += record.identities.len();
        }
        counts
    }

    /// Whether all records of `stored` are typed, and no two of them define the same object of
    /// `model`. A restored collection can violate either condition.
    fn are_independent(self, stored: &StoredCatalog, model: &DefinitionModel) -> bool {
        // Duplicates collapse into one entry of the model, which makes the counts differ.
        self.untyped == 0
            && self.identities + stored.definitions.identities.len() == model.objects.len()
            && !has_untyped_definitions(stored)
    }
}

/// Whether a model has the access rules that are stored, or those that replace former ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessRules {
    Stored,
    Converted,
}

/// A model, and the records that it was loaded from.
pub(super) struct LoadedModel {
    pub(super) model: DefinitionModel,
    pub(super) collections: StoredCollections,
    pub(super) definitions: CopyOnWrite<SqlDefinitions>,
    counts: RecordCounts,
    /// Whether each record contributes to the model regardless of the others.
    pub(super) is_independent: bool,
}

impl LoadedModel {
    /// Loads `stored`. The result does not depend on `earlier`, which only saves work.
    pub(super) fn new(
        stored: &StoredCatalog,
        rules: AccessRules,
        earlier: Option<&Self>,
    ) -> Result<Self, DefinitionError> {
        // The conversion changes the model, so that it no longer follows from each record alone.
        let is_converted = rules == AccessRules::Converted && stored.awaits_access_conversion();
        if let Some(earlier) = earlier.filter(|it| it.is_independent && !is_converted) {
            let difference = stored.collections.compare_with_earlier(&earlier.collections);
            let added = RecordCounts::of(difference.added.iter().copied());
            let removed = RecordCounts::of(difference.removed.iter().copied());
            let counts = RecordCounts {
                untyped: earlier.counts.untyped + added.untyped - removed.untyped,
                identities: earlier.counts.identities + added.identities - removed.identities,
            };
            let model = load_similar(stored, (&earlier.model, &earlier.definitions), &difference)?;
            if counts.are_independent(stored, &model) {
                return Ok(Self::assemble(stored, model, counts));
            }
        }
        let mut model = load_stored(stored)?;
        if is_converted {
            convert_stored(&mut model, &stored.user_roles);
        }
        let counts = RecordCounts::of(stored.collections.iter().map(|collection| &**collection));
        let loaded = Self::assemble(stored, model, counts);
        Ok(Self { is_independent: loaded.is_independent && !is_converted, ..loaded })
    }

    fn assemble(stored: &StoredCatalog, model: DefinitionModel, counts: RecordCounts) -> Self {
        model.update_index();
        Self {
            is_independent: counts.are_independent(stored, &model),
            model,
            collections: stored.collections.clone(),
            definitions: stored.definitions.clone(),
            counts,
        }
    }
}
