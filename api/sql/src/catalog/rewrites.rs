//! Completes the plan of definitions between which the rows of a table are rewritten.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_http::error::Problem;
use aerodb_ddl::{CollectionChange, DefinitionPlan, StoredCatalog, TemporaryColumn};
use aerodb_engine::sql::quote_always;
use aerodb_proto as proto;

use super::stored;

/// The check that refuses writes to a column whose values are moving.
const MOVE_CHECK: &str = "column_is_being_migrated";

/// Adds the `needed` tables that `plan` leaves alone.
pub(crate) fn add_unchanged_tables(
    catalog: &StoredCatalog,
    plan: &mut DefinitionPlan,
    needed: BTreeSet<&str>,
) -> Result<(), Problem> {
    let needed = needed.into_iter().filter_map(|name| catalog.collections.get(name));
    let missing = needed.filter(|collection| {
        let name = &collection.name;
        plan.collections.iter().all(|change| change.name != *name)
            && !stored::is_renamed(plan, name)
    });
    let (missing, mut unchanged): (Vec<_>, _) = (missing.collect(), Vec::new());
    let translated =
        if missing.is_empty() { BTreeMap::new() } else { stored::read_translations(catalog)? };
    for found in missing {
        let name = &found.name;
        if let Some(table) = translated.get(name) {
            unchanged.push(CollectionChange {
                name: name.clone(),
                before: Some(table.clone()),
                after: Some(table.clone()),
                table: found.table.clone(),
                ..CollectionChange::default()
            });
        }
    }
    plan.collections.extend(unchanged);
    Ok(())
}

pub(crate) fn add_temporary_column(table: &mut proto::SqlTableSchema, column: &TemporaryColumn) {
    let expression = format!("{} is null", quote_always(&column.vacated));
    table.checks = vec![proto::SqlCheck { name: MOVE_CHECK.to_owned(), expression }];
    table.domain_columns.clear();
    for other in table.columns.iter_mut().filter(|it| !table.primary_key.contains(&it.name)) {
        other.not_null = false;
    }
    table.columns.push(proto::SqlColumn {
        name: column.name.clone(),
        sql_type: column.sql_type.clone(),
        stores_integer_id: column.stores_integer_id,
        is_exact: true,
        ..Default::default()
    });
}
