//! Compares the cluster's definitions with those that migration files produce. The files are only
//! planned, on an empty catalog.

use aerodb_ddl::{
    DefinitionPlan, MigrationInputs, POSTGRES_RULES_ON, SchemaDiff, StoredCatalog,
    describe_remainder, diff_catalogs, plan_migration,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::SqlResult;
use aerodb_proto::SqlDefinitions;

use super::super::dump::omissions::list_native_parts;
use super::super::errors::convert_error;
use super::super::stored::{apply_plan, read_catalog};
use super::{SqlMigrationFile, SqlMigrationStatus};
use aerodb_api_http::error::Problem;

/// Returns the fields of the status that describe a diff.
pub(super) fn diff_files(
    view: &StateView,
    files: &[SqlMigrationFile],
) -> Result<SqlMigrationStatus, Problem> {
    let current = read_catalog(view);
    let mut planned = StoredCatalog { definitions: SqlDefinitions::default(), ..current.clone() };
    // Files can refer to schemaless collections, but do not create them.
    planned.collections.retain(|it| it.table.as_ref().is_none_or(|table| table.columns.is_empty()));
    planned.collections.iter_mut().for_each(|collection| collection.table = None);
    let mut inputs = MigrationInputs::default();
    inputs.blocks.now_micros = current.now_micros;
    if current.definitions.postgres_rules {
        simulate(&mut planned, &mut inputs, POSTGRES_RULES_ON).map_err(|it| convert_error(&it))?;
    }
    for file in files {
        simulate(&mut planned, &mut inputs, file.sql.trim_start_matches('\u{feff}'))
            .map_err(|error| convert_error(&error).with("version", file.version.as_str()))?;
    }
    let SchemaDiff { script, mut warnings } =
        diff_catalogs(&planned, &current).map_err(|error| convert_error(&error))?;
    let schemaless = planned.collections.iter().filter(|it| it.table.is_none());
    let names: Vec<_> = schemaless.map(|collection| collection.name.as_str()).collect();
    if !names.is_empty() {
        warnings.push(format!(
            "SQL does not define the collections {}; `aerodb project pull` saves them",
            names.join(", ")
        ));
    }
    for part in list_native_parts(view, &current)? {
        warnings.push(format!("SQL does not define {part}; `aerodb project pull` saves that"));
    }
    inputs.populated.clear();
    let remaining = simulate(&mut planned, &mut inputs, &script)
        .and_then(|()| describe_remainder(&planned, &current));
    match remaining {
        Ok(remaining) => warnings.extend(remaining),
        Err(error) => warnings.push(format!("the migration needs an edit: {}", error.message)),
    }
    Ok(SqlMigrationStatus { script, notices: warnings, ..SqlMigrationStatus::default() })
}

fn simulate(
    catalog: &mut StoredCatalog,
    inputs: &mut MigrationInputs,
    script: &str,
) -> SqlResult<()> {
    let mut review = |before: &StoredCatalog, plan: &DefinitionPlan| Ok(apply_plan(before, plan));
    plan_migration(catalog, inputs, script, &mut review).map(drop)
}
