//! Decides which new index keys get a special *form*, in which the index stores a computed value
//! such as `lower(name)` or trigrams; see `derivation::index_forms`.
//!
//! A key is *marked* for a form by giving it an operator class, such as `gin_trgm_ops`. Only new
//! indexes are marked, so that existing ones are not rebuilt.

use crate::derivation::index_forms::{find_form, is_marked};
use crate::model::{DefinitionModel, ModelTable};
use crate::rendering::render_type;
use crate::syntax::tokens::tokenize;
use crate::translation::indexes::{changes_case, is_json_key, split_computed_column};

/// Whether `condition` may test a JSON or array column of `table` for null. An ordinary filter
/// would also accept JSON `null`, and an array that contains a null.
fn tests_container_for_null(model: &DefinitionModel, table: &ModelTable, condition: &str) -> bool {
    let tokens = tokenize(condition);
    let mut columns = tokens.iter().filter_map(|token| table.find_column(token.name()?));
    tokens.iter().any(|token| token.is("null") || token.is("isnull") || token.is("notnull"))
        && columns.any(|column| {
            let type_name = render_type(model.resolve_type(&column.column_type));
            type_name == "json" || type_name == "jsonb" || type_name.ends_with("[]")
        })
}

/// Whether the index expression `source` changes the case of a column with the collation `C`.
fn is_ascii_key(model: &DefinitionModel, table: &ModelTable, source: &str) -> bool {
    let Some((name, functions)) = split_computed_column(source) else { return false };
    changes_case(&functions) && table.find_column(&name).is_some_and(|it| model.has_c_collation(it))
}

/// Whether a unique key of `table` has an interval, a JSON path, or such a null test or expression.
/// Equal values of these kinds can be stored differently, like `1 day` and `24 hours`, so the index
/// must *normalize* them to detect duplicates.
fn needs_normalized_keys(model: &DefinitionModel, table: &ModelTable) -> bool {
    let is_interval = |name: &String| {
        let column = table.find_column(name);
        let type_name = column.map(|it| render_type(model.resolve_type(&it.column_type)));
        type_name.is_some_and(|it| it.starts_with("interval") && !it.ends_with("[]"))
    };
    let unique = || table.indexes.iter().filter(|it| it.is_unique);
    let mut keys = unique().flat_map(|it| &it.keys);
    let mut conditions = unique().filter_map(|it| it.condition.as_deref());
    table.primary_key.iter().any(is_interval)
        || conditions.any(|condition| tests_container_for_null(model, table, condition))
        || keys.any(|key| {
            if key.is_expression {
                is_json_key(&key.source) || is_ascii_key(model, table, &key.source)
            } else {
                is_interval(&key.source)
            }
        })
}

/// Whether `table` has keys from below feature level 10 that are not yet normalized.
pub(super) fn has_outdated_keys(model: &DefinitionModel, table: &ModelTable) -> bool {
    !table.has_normalized_keys && needs_normalized_keys(model, table)
}

/// Sets `has_normalized_keys` on the changed tables that need it. A table with such keys from below
/// feature level 10 is left to the upgrade, because its rows could make a rebuild fail.
fn choose_normalized_keys(
    old: &DefinitionModel,
    model: &mut DefinitionModel,
    is_incremental: bool,
) {
    let mut chosen = Vec::new();
    // A table has an origin only if the current statements define or change it.
    for (key, table) in
        model.list_edited_tables(old).into_iter().filter(|(_, it)| it.origin.is_some())
    {
        // Find the previous version of the table. `stored_key` is its name before a rename. A table
        // that was dropped and created again has no previous version.
        let stored = match &table.stored_key {
            Some(stored_key) => old.tables().get(stored_key),
            None if is_incremental && table.is_new => None,
            None => old.tables().get(key),
        };
        let is_normalized = needs_normalized_keys(model, table)
            && stored.is_none_or(|it| !has_outdated_keys(old, it));
        if is_normalized != table.has_normalized_keys {
            chosen.push((key.clone(), is_normalized));
        }
    }
    for (key, is_normalized) in chosen {
        if let Some(table) = model.objects.tables_mut().get_mut(&key) {
            table.has_normalized_keys = is_normalized;
        }
    }
}

/// Marks the keys of new indexes, and removes the marks that a key cannot have.
/// `is_incremental` is true for statements, and false for project files, which restate all indexes.
pub(super) fn choose_forms(
    old: &DefinitionModel,
    model: &mut DefinitionModel,
    is_incremental: bool,
) {
    choose_normalized_keys(old, model, is_incremental);
    // The model is borrowed during the search, so the changes are applied afterwards.
    let mut chosen = Vec::new();
    for (name, table) in model.list_edited_tables(old) {
        for (position, index) in table.indexes.iter().enumerate() {
            // Only an index that the current statements define has an origin.
            if index.origin.is_none() {
                continue;
            }
            let mut stored_indexes = old.tables().get(name).into_iter().flat_map(|it| &it.indexes);
            // Deploying unchanged project files must not change an index.
            if !is_incremental
                && stored_indexes.any(|it| it.name == index.name && it.keys == index.keys)
            {
                continue;
            }
            let mut keys = index.keys.clone();
            for key in &mut keys {
                let form =
                    if index.is_constraint { None } else { find_form(model, table, index, key) };
                match form {
                    Some((class, _)) => class.clone_into(&mut key.operator_class),
                    None if is_marked(key) => key.operator_class.clear(),
                    None => {}
                }
                // Sorting by a linguistic `COLLATE` clause has the same requirements as a form.
                key.is_collated &= !index.is_constraint;
            }
            chosen.push((name.clone(), position, keys));
        }
    }
    for (name, position, keys) in chosen {
        if let Some(table) = model.objects.tables_mut().get_mut(&name) {
            table.indexes[position].keys = keys;
        }
    }
}
