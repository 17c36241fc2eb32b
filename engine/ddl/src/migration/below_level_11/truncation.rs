//! Plans `TRUNCATE` as `DELETE` statements, for leaders below feature level 11.

use aerodb_sql::{FullName, SourcePosition};

use crate::derivation::records::describe_table;
use crate::migration::rewrite::has_text_key;
use crate::migration::truncation::list_referencing;
use crate::migration::{MigrationPlanner, RowSelection, StepAction};
use crate::model::{DefinitionModel, ModelTable};
use crate::rendering::{quote_always, quote_key};

/// Whether one of `tables` has a foreign key that forbids deleting referenced rows of `key`.
fn is_deletion_blocked(model: &DefinitionModel, key: &FullName, tables: &[FullName]) -> bool {
    let others = tables.iter().filter(|other| *other != key);
    let mut foreign_keys =
        others.filter_map(|other| model.tables.get(other)).flat_map(|it| &it.foreign_keys);
    foreign_keys
        .any(|it| it.table == *key && !matches!(it.on_delete.as_str(), "cascade" | "set null"))
}

/// Empties `tables` in one statement. This works even if they reference each other, because
/// foreign keys are checked when the statement ends. A `Load` step fires no triggers.
fn delete_together(tables: &[FullName]) -> StepAction {
    let deletions = tables.iter().enumerate();
    let deletions: Vec<_> = deletions
        .map(|(at, key)| format!("aerodb_deleted_{at} as (delete from {})", quote_key(key)))
        .collect();
    StepAction::Load(vec![format!("with {} select 1", deletions.join(", "))])
}

/// Empties one table in batches.
fn delete_all_rows(model: &DefinitionModel, key: &FullName, table: &ModelTable) -> StepAction {
    // Rows that can reference each other must be deleted in a single batch.
    let references_itself = table.foreign_keys.iter().any(|it| it.table == *key);
    let batch_column = if references_itself { None } else { table.primary_key.first() };
    let FullName { name, .. } = key;
    let rows = RowSelection {
        table: quote_key(key),
        alias: quote_always(name),
        key: batch_column.map(|column| quote_always(column)),
        is_key_text: has_text_key(&describe_table(model, key, table)),
        filter: "true".to_owned(),
    };
    let head = format!("delete from {}", quote_key(key));
    StepAction::Write { rows, head, fires_triggers: false }
}

impl MigrationPlanner<'_, '_> {
    /// Adds the steps that delete all rows of `partitions` and `tables`, referencing tables first.
    pub(in crate::migration) fn push_deletions(
        &mut self,
        model: &DefinitionModel,
        tables: &[FullName],
        partitions: &[FullName],
        position: SourcePosition,
    ) {
        if !partitions.is_empty() {
            self.push(position, delete_together(partitions));
        }
        let mut pending = tables.to_vec();
        while !pending.is_empty() {
            let key = self.take_next_table(model, &mut pending, position);
            if let Some(table) = model.tables.get(&key) {
                self.push(position, delete_all_rows(model, &key, table));
            }
        }
    }

    /// Removes the table to empty next from `pending`: one that no other pending table references.
    /// If there is none, the foreign keys form a cycle, and this may add a step that empties all
    /// pending tables at once.
    fn take_next_table(
        &mut self,
        model: &DefinitionModel,
        pending: &mut Vec<FullName>,
        position: SourcePosition,
    ) -> FullName {
        let is_unreferenced =
            |key: &FullName| list_referencing(model, key).iter().all(|it| !pending.contains(it));
        if let Some(index) = pending.iter().position(is_unreferenced) {
            return pending.remove(index);
        }
        // One statement must fit into one transaction, so a migration prefers batches if the
        // foreign keys allow them. Below feature level 9, it has no `Load` step to use instead.
        if self.inputs.is_transaction
            || (!self.catalog.is_below_level_9 && is_deletion_blocked(model, &pending[0], pending))
        {
            self.push_internal(position, delete_together(pending));
        }
        pending.remove(0)
    }
}
