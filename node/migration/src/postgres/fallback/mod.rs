//! Plans the migration of a PostgreSQL project without installing its SQL: checks and defaults
//! become JSON Schemas and native defaults, and simple views become stored queries.

mod checks;
mod collection;
mod defaults;
mod others;
mod queries;
mod syntax;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use aerodb_ddl::{LostChecks, NativeFallback, SourceDatabase};

use collection::FieldDefinitions;

/// Returns the plan, with the `CHECK` constraints that no JSON Schema expresses (`lost_checks`).
pub(super) fn plan_fallback(source: &SourceDatabase) -> NativeFallback {
    let mut definitions = BTreeMap::new();
    let mut lost_checks = LostChecks::new();
    for table in source.list_app_tables() {
        let fields = FieldDefinitions::new(source, table);
        lost_checks.insert(table.key.clone(), fields.lost_checks.clone());
        definitions.insert(table.collection.as_str(), fields);
    }
    let mut plan = source.plan_without_sql(&lost_checks);
    for collection in &mut plan.collections {
        if let Some(fields) = definitions.remove(collection.name.as_str()) {
            fields.add_to(collection);
        }
    }
    others::add_code(source, &mut plan);
    NativeFallback { plan, lost_checks }
}
