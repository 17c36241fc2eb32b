//! Enables the special index forms, such as those for `lower(name)` and trigrams, on new indexes.
//!
//! A key has such a form only if an operator class marks it; see `derivation::index_forms`. Marking
//! only new indexes keeps the existing ones from being rebuilt.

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
        for (at, index) in table.indexes.iter().enumerate().filter(|it| it.1.origin.is_some()) {
            let mut known = old.model.tables.get(name).into_iter().flat_map(|it| &it.indexes);
            // Pushing the files that were pulled must change nothing.
            if !is_incremental && known.any(|it| it.name == index.name && it.keys == index.keys) {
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
            chosen.push((name.clone(), at, keys));
        }
    }
    for (name, at, keys) in chosen {
        if let Some(table) = model.tables.get_mut(&name) {
            table.indexes[at].keys = keys;
        }
    }
}
