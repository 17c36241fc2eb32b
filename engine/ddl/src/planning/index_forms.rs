//! Decides which new index keys get a special *form*, in which the index stores a computed value
//! such as `lower(name)` or trigrams; see `derivation::index_forms`.
//!
//! A key is *marked* for a form by giving it an operator class, such as `gin_trgm_ops`. Only new
//! indexes are marked, so that existing ones are not rebuilt.

use super::stored_state::StoredState;
use crate::derivation::index_forms::{find_form, is_marked};
use crate::model::DefinitionModel;

/// Marks the keys of new indexes, and removes the marks that the cluster cannot support.
/// `is_incremental` is true for statements, and false for project files, which restate all indexes.
pub(super) fn choose_forms(
    old: &StoredState<'_>,
    model: &mut DefinitionModel,
    is_incremental: bool,
) {
    // The model is borrowed during the search, so the changes are applied afterwards.
    let mut chosen = Vec::new();
    for (name, table) in &model.tables {
        for (position, index) in table.indexes.iter().enumerate() {
            // Only an index that the current statements define has an origin.
            if index.origin.is_none() {
                continue;
            }
            let mut stored_indexes =
                old.model.tables.get(name).into_iter().flat_map(|it| &it.indexes);
            // Deploying unchanged project files must not change an index.
            if !is_incremental
                && stored_indexes.any(|it| it.name == index.name && it.keys == index.keys)
            {
                continue;
            }
            let is_supported = !old.stored.is_below_level_9 && !index.is_constraint;
            let mut keys = index.keys.clone();
            for key in &mut keys {
                let form = if is_supported { find_form(model, table, index, key) } else { None };
                match form {
                    Some((class, _)) => class.clone_into(&mut key.operator_class),
                    None if is_marked(key) => key.operator_class.clear(),
                    None => {}
                }
                key.is_collated &= is_supported;
            }
            chosen.push((name.clone(), position, keys));
        }
    }
    for (name, position, keys) in chosen {
        if let Some(table) = model.tables.get_mut(&name) {
            table.indexes[position].keys = keys;
        }
    }
}
