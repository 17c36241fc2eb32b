//! Lists the constraints that a restore of rows bypasses, because SQL enforces them instead of an
//! index or a reference. They are verified afterwards, as a migration verifies new ones.

use aerodb_sql::SqlResult;
use serde::{Deserialize, Serialize};

use super::RowSelection;
use super::rewrite::TableState;
use crate::derivation::foreign_keys::render_violation;
use crate::derivation::row_constraints::list_triggered;
use crate::planning::rewrites::list_new_keys;
use crate::planning::stored_state::StoredState;
use crate::planning::{StoredCatalog, run_guarded};
use crate::rendering::quote_key;

/// A constraint that restored rows can violate.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreCheck {
    /// The collection of its table.
    pub collection: String,
    /// Its name.
    pub constraint: String,
    /// Whether it is a foreign key. Any other constraint compares the rows of one table.
    pub is_foreign_key: bool,
    /// The rows that violate it.
    pub violations: RowSelection,
}

/// The checks for the tables among `collections`, and for the foreign keys that reference them.
///
/// # Errors
/// If the stored definitions cannot be read.
pub fn list_restore_checks(
    stored: &StoredCatalog,
    collections: &[&str],
) -> SqlResult<Vec<RestoreCheck>> {
    let list = || {
        let derivation = StoredState::load(stored)?.derivation;
        let mut checks = Vec::new();
        let model = &derivation.model;
        for name in model.tables().keys() {
            let collection = model.name_collection(name);
            let collection: &str = &collection;
            let is_restored = collections.contains(&collection);
            let Some(state) = TableState::find(model, collection) else { continue };
            let TableState { key, table, record, .. } = &state;
            let mut add = |name: &str, is_foreign_key, filter| {
                checks.push(RestoreCheck {
                    collection: collection.to_owned(),
                    constraint: name.to_owned(),
                    is_foreign_key,
                    violations: state.select(filter),
                });
            };
            if is_restored {
                for constraint in list_triggered(key, table, &derivation.tables[key].translation) {
                    add(&constraint.index.name, false, constraint.render_violation());
                }
            }
            for foreign_key in list_new_keys(None, record) {
                if !is_restored && !collections.contains(&foreign_key.collection.as_str()) {
                    continue;
                }
                let declared = table.foreign_keys.iter().find(|it| it.name == foreign_key.name);
                let Some(declared) = declared else { continue };
                let target = quote_key(&declared.table);
                add(
                    &foreign_key.name,
                    true,
                    render_violation(table, foreign_key, &key.name, &target),
                );
            }
        }
        Ok(checks)
    };
    run_guarded(list).map_err(|failure| failure.error)
}
