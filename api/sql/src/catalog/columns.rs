//! Prepares the catalog change for tables and columns that change without a rewrite of their rows.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_http::error::Problem;
use aerodb_ddl::{CollectionChange, DefinitionPlan};
use aerodb_engine::StateView;
use aerodb_engine::column_changes::{
    COLUMN_CHANGES_BYTES_MAX, COLUMN_CHANGES_MAX, ColumnChangeError, change_columns,
};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use proto::catalog_change::Change;

use crate::base::errors::sql_problem;

/// The collections that give up their names before any other change is made.
pub(crate) struct ReplacedNames<'p> {
    /// Those that are dropped, because another one takes the name.
    pub(crate) dropped: BTreeSet<&'p str>,
    /// The new names of those that are renamed.
    pub(crate) renamed: BTreeMap<String, String>,
}

impl<'p> ReplacedNames<'p> {
    pub(crate) fn list(view: &StateView, plan: &'p DefinitionPlan) -> Self {
        let changes = plan.collections.iter();
        let renamed: BTreeMap<_, _> = changes
            .clone()
            .filter_map(|it| Some((it.renamed_from.clone()?, it.name.clone())))
            .collect();
        let replacing = changes.filter(|it| {
            it.is_recreated || (it.renamed_from.is_some() && view.collection(&it.name).is_some())
        });
        let names = replacing.map(|it| it.name.as_str());
        Self { dropped: names.filter(|name| !renamed.contains_key(*name)).collect(), renamed }
    }
}

/// A table after the renames and its column changes, which the leader makes first. The wanted
/// definitions are compared with this, so that indexes and references are not built again.
pub(crate) struct RemappedTable {
    pub(crate) live: proto::Collection,
    /// `live` without its references to the collections that are dropped first.
    pub(crate) released: proto::Collection,
    /// What SQL defines in `live`.
    pub(crate) before: proto::NativeTable,
    columns: Option<proto::ChangeColumns>,
}

impl RemappedTable {
    pub(crate) fn new(
        view: &StateView,
        stored: &proto::Collection,
        before: &proto::NativeTable,
        change: &CollectionChange,
        names: &ReplacedNames<'_>,
    ) -> Result<Self, Problem> {
        let mut live = proto::Collection { name: change.name.clone(), ..stored.clone() };
        let mut before = before.clone();
        // A revert may have nothing to undo.
        let mut columns = change.columns.clone().filter(|it| {
            let is_idle = it.changes.is_empty() && it.id_name.is_none() && !it.rewrites_rows;
            !(change.is_recreated || (is_idle && stored.column_changes.is_empty()))
        });
        if let Some(columns) = &mut columns {
            columns.oldest_revision = find_obsolete_revision(view, stored)?;
            change_columns(&mut live, columns, view.revision() + 1).map_err(
                |error| match error {
                    ColumnChangeError::TooMany(_) => {
                        sql_problem(sqlstate::TOO_MANY_COLUMNS, error.to_string())
                    }
                    ColumnChangeError::Storage(_) => Problem::internal(error),
                },
            )?;
        }
        // References are identified by their field, and indexes keep their positions.
        let indexes = stored.indexes.iter().zip(&live.indexes);
        let fields = indexes.filter_map(|(old, new)| old.fields.first().zip(new.fields.first()));
        for reference in &mut before.references {
            if let Some((_, new)) = fields.clone().find(|(old, _)| reference.field == old.path) {
                reference.field.clone_from(&new.path);
            }
        }
        let mut released = live.clone();
        released.indexes.retain(|index| {
            index
                .reference
                .as_ref()
                .is_none_or(|it| !names.dropped.contains(it.collection.as_str()))
        });
        let indexes = live.indexes.iter_mut().chain(&mut released.indexes);
        for reference in indexes.filter_map(|index| index.reference.as_mut()) {
            if let Some(name) = names.renamed.get(&reference.collection) {
                reference.collection.clone_from(name);
            }
        }
        Ok(Self { live, released, before, columns })
    }

    /// Adds the column changes to the table's other `changes`, of which its settings are the first.
    pub(crate) fn add_to(self, changes: &mut Vec<Change>) {
        let Some(columns) = self.columns else { return };
        if !matches!(changes.first(), Some(Change::ChangeSettings(_))) {
            let collection = self.live.name.clone();
            let settings = proto::ChangeSettings { collection, ..Default::default() };
            changes.insert(0, Change::ChangeSettings(settings));
        }
        if let Some(Change::ChangeSettings(settings)) = changes.first_mut() {
            settings.columns = Some(Box::new(columns));
        }
    }
}

/// The revision up to which no version needs the table's column changes. It takes a scan, so it is
/// 0 until their list is half full. The newer half always stays, because a revert may need it.
fn find_obsolete_revision(view: &StateView, live: &proto::Collection) -> Result<u64, Problem> {
    let changes = &live.column_changes;
    let bytes: usize = changes.iter().map(|it| it.from.len() + it.to.len() + it.value.len()).sum();
    if changes.len() <= COLUMN_CHANGES_MAX / 2 && bytes <= COLUMN_CHANGES_BYTES_MAX / 2 {
        return Ok(0);
    }
    Ok(view.find_oldest_revision(live)?.min(changes[changes.len() / 2].revision - 1))
}
