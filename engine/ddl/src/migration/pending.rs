//! Collects the definitions of a step, until one of them needs a rewrite of rows.
//!
//! Only a plan can say that it does, but planning all collected statements after each new one takes
//! quadratic time. So each statement is applied once to a draft of the schema, and comparing the
//! draft's tables with the stored ones rules out most rewrites without translating any policy.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{CollectionSet, PlacedStatement};
use crate::commands::reader::DefinitionReader;
use crate::derivation::ModelCompilation;
use crate::derivation::partitions::list_partition_checks;
use crate::model::ModelTable;
use crate::planning::StoredCatalog;
use crate::planning::stored_state::StoredState;
use crate::planning::table_changes::{TableComparison, WantedTable};

/// Consecutive definitions that are not yet part of a step.
#[derive(Default)]
pub(super) struct PendingDefinitions {
    pub(super) statements: Vec<PlacedStatement>,
    draft: Option<SchemaDraft>,
}

/// The stored definitions after the first `applied_count` pending statements.
struct SchemaDraft {
    reader: DefinitionReader,
    applied_count: usize,
}

impl PendingDefinitions {
    /// Whether the statements since the previous call may need a rewrite of one of the `populated`
    /// collections. It is true in case of doubt. `catalog` must be the same in every call.
    pub(super) fn may_need_rewrite(
        &mut self,
        catalog: &StoredCatalog,
        populated: &CollectionSet,
    ) -> bool {
        let Ok(old) = StoredState::load(catalog) else { return true };
        let start = || SchemaDraft { reader: old.start_reader(), applied_count: 0 };
        let SchemaDraft { mut reader, applied_count } = self.draft.take().unwrap_or_else(start);
        let previous = reader.model.clone();
        for (index, (text, _)) in self.statements.iter().enumerate().skip(applied_count) {
            reader.origin = Some(index);
            if reader.apply(text).is_err() {
                return true;
            }
        }
        let has_new_keys =
            reader.model.list_edited_tables(&previous).into_iter().any(|(key, table)| {
                previous.tables().get(key).is_some_and(|previous| may_change_keys(previous, table))
                    && populated.contains(&table.name_collection(key))
            });
        let may_rewrite = has_new_keys
            || !list_partition_checks(&previous, &reader.model).is_empty()
            || may_change_rows(&old, &mut reader, populated);
        self.draft = Some(SchemaDraft { reader, applied_count: self.statements.len() });
        may_rewrite
    }
}

/// Whether a unique or exclusion constraint is new, or may have lost its index. Only translation
/// shows whether a trigger then enforces it, in which case the rows must be verified.
fn may_change_keys(before: &ModelTable, after: &ModelTable) -> bool {
    if before == after {
        return false;
    }
    let has_same_inputs =
        after.columns.starts_with(&before.columns) && after.foreign_keys == before.foreign_keys;
    let mut keys = after.indexes.iter().filter(|index| index.restricts_rows());
    keys.any(|index| !has_same_inputs || !before.indexes.contains(index))
}

/// Whether the rows of a `populated` collection may not fit the definitions in `reader`.
fn may_change_rows(
    old: &StoredState<'_>,
    reader: &mut DefinitionReader,
    populated: &CollectionSet,
) -> bool {
    let has_renames = !reader.renamed_collections.is_empty()
        || reader
            .model
            .list_edited_tables(&old.model)
            .iter()
            .any(|(_, it)| it.stored_key.is_some());
    if has_renames {
        return true;
    }
    let Ok(compilation) = reader.update_compilation() else { return true };
    let ModelCompilation { model, compiled, collections } = &*compilation;
    let comparison = TableComparison {
        old,
        model,
        compiled,
        origins: &BTreeMap::new(),
        recorded: &BTreeMap::new(),
        unverified: &BTreeMap::new(),
        is_incremental: true,
    };
    for key in collections.list_differences(&old.collections, Arc::ptr_eq) {
        let Some((table, collection)) = model.tables().get(key).zip(collections.get(key)) else {
            continue;
        };
        let Some(stored) = old.tables.get(key) else { continue };
        let Some(record) = collection.sql_table.as_deref() else { continue };
        if !populated.contains(&collection.name) {
            continue;
        }
        // The stored translation stands in for the new one, so it cannot show these changes.
        if collection.id_name != stored.collection.id_name
            || collection.integer_ids != stored.collection.integer_ids
            || !stored.translation.row_constraints.is_empty()
        {
            return true;
        }
        let wanted = WantedTable { key, table, record, plan: &stored.translation.native };
        if comparison.compare(wanted).is_some_and(|change| change.requires_empty.is_some()) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::script::classify_script;
    use crate::planning::{apply_plan, plan_statements, run_guarded};
    use crate::syntax::cursor::START;

    #[test]
    fn only_changes_that_concern_existing_rows_need_a_plan() {
        let empty = StoredCatalog::default();
        let schema = "create table books (id int primary key, title text unique, tags text[])";
        let plan = plan_statements(&empty, &classify_script(schema).unwrap()).unwrap();
        let catalog = apply_plan(&empty, &plan);
        let populated = CollectionSet::matching(|name| name == "books");
        let harmless = [
            "alter table books add pages int not null default 1",
            "alter table books add check (pages > 0)",
            "create index on books (pages)",
            "create table authors (id int primary key, name text)",
            "alter table authors alter name set not null",
        ];
        for rewrite in [
            "alter table books alter title set not null",
            "alter table books add check (title <> '')",
            "alter table books add score float8 default random()",
            "alter table books add unique (tags)",
            "alter table books alter id type text",
        ] {
            let mut pending = PendingDefinitions::default();
            for text in harmless.into_iter().chain([rewrite]) {
                pending.statements.push((text.to_owned(), START));
                let found = run_guarded(|| Ok(pending.may_need_rewrite(&catalog, &populated)));
                assert_eq!(found.unwrap(), text == rewrite, "{text}");
            }
        }
    }
}
