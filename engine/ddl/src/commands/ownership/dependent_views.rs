//! The views that follow a rename or a cascading drop of what they read. As in PostgreSQL, the
//! statement's author need not own them. Otherwise any reader of a table could block its owner.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::CatalogObject;
use aerodb_sql::{FullName, SqlResult};

use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;

/// The views that one statement has changed without naming them.
#[derive(Clone, Default)]
pub(crate) struct DependentViews {
    /// Their queries were rewritten to keep their meaning.
    pub(crate) rewritten: BTreeSet<FullName>,
    /// This includes materialized views.
    pub(crate) dropped: BTreeSet<FullName>,
}

impl DependentViews {
    /// Returns `before` with the changes that these views have in `after`, so that a comparison of
    /// both shows only the other changes.
    pub(super) fn apply(
        &self,
        before: &DefinitionModel,
        after: &DefinitionModel,
    ) -> SqlResult<DefinitionModel> {
        let mut reader = DefinitionReader::new(before.clone());
        for key in &self.rewritten {
            if let Some(view) = reader.model.objects.views_mut().get_mut(key)
                && let Some(rewritten) = after.views().get(key)
            {
                view.query.clone_from(&rewritten.query);
            }
        }
        let dropped: Vec<_> = self.dropped.iter().cloned().map(CatalogObject::Relation).collect();
        reader.remove_objects(&dropped, true)?;
        reader.collect_routines();
        Ok(reader.model)
    }
}
