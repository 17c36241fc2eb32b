//! Compares each *wanted* table, as the statements leave it, with the stored one. The result says
//! whether its collection is created, altered, renamed or recreated, and whether it must be empty.
//!
//! After `ALTER TABLE a RENAME TO b`, the *origin* of `b` is `a`: the collection that has its rows.

use std::collections::BTreeMap;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{FORMER_TABLE, NativeTable, SqlTableSchema};
use aerodb_sql::FullName;

use super::CollectionChange;
use super::column_edits::{EditedTable, follow_edits};
use super::rewrites::{ExistingRows, TableVersion, describe_rewrite};
use super::stored_state::StoredState;
use crate::model::{DefinitionModel, ModelTable};

/// For the collection of a wanted table, the stored collection that has its rows.
pub type CollectionOrigins = BTreeMap<String, String>;

/// The origins of the tables that statements have renamed. There are none if one of them takes the
/// name of a table that is dropped, because a plan has one change for each name.
pub(super) fn list_renamed(old: &StoredState<'_>, model: &DefinitionModel) -> CollectionOrigins {
    let renamed = model.list_edited_tables(&old.model).into_iter().filter_map(|(key, table)| {
        let stored_key = table.stored_key.as_ref()?;
        Some((table.name_collection(key), old.model.name_collection(stored_key)))
    });
    let origins: CollectionOrigins = renamed.collect();
    let displaces =
        |name: &String| old.find_record(name).is_some() && origins.values().all(|it| it != name);
    if origins.keys().any(displaces) {
        return CollectionOrigins::new();
    }
    origins
}

/// The stored and the wanted definitions.
#[derive(Clone, Copy)]
pub(crate) struct TableComparison<'c> {
    pub(crate) old: &'c StoredState<'c>,
    pub(crate) model: &'c DefinitionModel,
    pub(crate) compiled: &'c SqlSchema,
    pub(crate) origins: &'c CollectionOrigins,
    /// The stored translations, by collection.
    pub(crate) recorded: &'c BTreeMap<String, NativeTable>,
    /// Why a table with a new constraint must be empty.
    pub(crate) unverified: &'c BTreeMap<FullName, String>,
    /// The wanted definitions come from statements, and not from files.
    pub(crate) is_incremental: bool,
}

/// A wanted table in each of its forms.
#[derive(Clone, Copy)]
pub(crate) struct WantedTable<'c> {
    pub(crate) key: &'c FullName,
    pub(crate) table: &'c ModelTable,
    pub(crate) record: &'c SqlTableSchema,
    pub(crate) plan: &'c NativeTable,
}

impl<'c> TableComparison<'c> {
    /// The stored table whose collection is `name`.
    pub(super) fn find_stored(self, name: &str) -> Option<(&'c FullName, &'c ModelTable)> {
        self.old.model.tables().get_key_value(self.old.find_table(name)?.0)
    }

    /// The name that the stored collection `name` gets, if a wanted table has it as its origin.
    pub(super) fn find_new_name(self, name: &str) -> Option<&'c String> {
        self.origins.iter().find(|(_, origin)| *origin == name).map(|(new, _)| new)
    }

    /// The native form of the stored collection `name`, with the new names of what it references.
    fn describe_stored(self, name: &str) -> Option<NativeTable> {
        let (_, derived) = self.old.find_table(name)?;
        let mut plan = self.recorded.get(name).unwrap_or(&derived.native).clone();
        for reference in &mut plan.references {
            if let Some(new) = self.find_new_name(&reference.collection) {
                reference.collection.clone_from(new);
            }
        }
        Some(plan)
    }

    /// The change that the table needs, or `None` if it stays as it is.
    pub(crate) fn compare(self, wanted: WantedTable<'_>) -> Option<CollectionChange> {
        let WantedTable { key, table, record, plan: after } = wanted;
        let name = &after.name;
        let origin = self.origins.get(&after.name);
        let mut change = CollectionChange {
            name: name.clone(),
            after: Some(after.clone()),
            table: Some(record.clone()),
            renamed_from: origin.filter(|origin| *origin != name).cloned(),
            ..CollectionChange::default()
        };
        // A new table takes the name of a collection that is being renamed.
        if let Some(successor) = self.find_new_name(name)
            && origin.is_none()
        {
            // During a change of the primary key, it is the replacement of the same table, and so
            // keeps the indexes and policies that were added through the admin API.
            let former = FullName::new(key.schema.clone(), FORMER_TABLE);
            if *successor == self.model.name_collection(&former) {
                change.before = self.describe_stored(name);
                change.is_recreated = true;
            }
            return Some(change);
        }
        let stored_name = origin.unwrap_or(name);
        change.before = self.describe_stored(stored_name);
        let stored = match origin {
            Some(origin) => self.find_stored(origin).map(|(_, table)| table),
            None if self.is_incremental && table.is_new => None,
            None => self.old.model.tables().get(key),
        };
        let (Some(before), Some(stored), Some(stored_record)) =
            (change.before.clone(), stored, self.old.find_record(stored_name))
        else {
            // The table is new. It replaces any stored collection of the same name.
            change.is_recreated = change.before.is_some();
            // Another table maps to the same collection, whose rows a file must not discard.
            if change.is_recreated && !self.is_incremental {
                change.requires_empty = Some(format!("collection {name} must be empty"));
            }
            return Some(change);
        };
        // Rows need no validation if a revert restores them, or if they are only about to be
        // copied.
        if origin.is_none() || (self.is_incremental && key.name != FORMER_TABLE) {
            self.compare_rows(wanted, (stored, stored_record), &mut change);
        }
        let renames_id = before.id_name != after.id_name;
        let retypes_id = before.integer_ids != after.integer_ids;
        let maps_names = origin.is_some() || self.is_incremental;
        if renames_id && !retypes_id && maps_names && change.requires_empty.is_none() {
            change.columns.get_or_insert_default().id_name = Some(after.id_name.clone());
        } else if renames_id || retypes_id {
            let reason = || format!("changing the primary key requires table {name} to be empty");
            change.requires_empty.get_or_insert_with(reason);
            change.is_recreated = true;
        }
        let is_same = stored_record == record
            && before == *after
            && change.requires_empty.is_none()
            && change.columns.is_none()
            && change.renamed_from.is_none();
        (!is_same).then_some(change)
    }

    /// Sets the column changes of `change`, and whether it requires an empty table.
    fn compare_rows(
        self,
        WantedTable { key, table, record, .. }: WantedTable<'_>,
        (stored_table, stored): (&ModelTable, &SqlTableSchema),
        change: &mut CollectionChange,
    ) {
        let compiled = self.compiled;
        let session = &self.old.stored.describe_session();
        let mut followed = None;
        let mut initial = None;
        // Only statements can add, rename and drop columns without rewriting rows.
        if self.is_incremental {
            let edited = EditedTable { key, table, stored, wanted: record, compiled, session };
            let (columns, values) = edited.plan_columns();
            change.columns = columns;
            initial = Some(values);
            let mut stored = stored.clone();
            for target in stored.foreign_keys.iter_mut().map(|key| &mut key.collection) {
                if let Some(new) = self.find_new_name(target) {
                    target.clone_from(new);
                }
            }
            followed = Some(follow_edits(self.model, key, stored));
        }
        let known = followed.as_ref().unwrap_or(stored);
        let from = TableVersion { model: &self.old.model, table: stored_table, record: known };
        let to = TableVersion { model: self.model, table, record };
        let rows = ExistingRows { initial: initial.as_ref(), compiled, session };
        let rewrite = describe_rewrite(key, from, to, rows);
        change.requires_empty = rewrite.or_else(|| self.unverified.get(key).cloned());
    }
}

impl CollectionChange {
    /// The name that its collection has before the change.
    pub fn stored_name(&self) -> &str {
        self.renamed_from.as_deref().unwrap_or(&self.name)
    }
}
