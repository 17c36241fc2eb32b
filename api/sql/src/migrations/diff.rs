//! Compares the definitions that migration files produce with those of the cluster, or of
//! declarative schema files. Files are only planned, on an empty catalog.

use aerodb_api_http::error::Problem;
use aerodb_ddl::CollectionSet;
use aerodb_ddl::{
    DefinitionPlan, MigrationInputs, SchemaDiff, StoredCatalog, StoredCollection,
    describe_remainder, diff_catalogs, plan_migration,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult};
use aerodb_proto::SqlDefinitions;

use super::{SqlMigrationFile, SqlMigrationStatus};
use crate::base::errors::convert_error;
use crate::catalog::stored::{apply_plan, read_catalog};
use crate::dump::omissions::list_native_parts;

/// The state that files would leave in a new cluster.
struct ReplayedFiles {
    catalog: StoredCatalog,
    inputs: MigrationInputs,
}

/// Returns the fields of the status that describe the diff from `files` to the cluster.
pub(super) fn diff_files(
    view: &StateView,
    files: &[SqlMigrationFile],
) -> Result<SqlMigrationStatus, Problem> {
    let current = read_catalog(view);
    let mut status = ReplayedFiles::plan(&current, files)?.diff(&current)?;
    let schemaless = current.collections.iter().filter(|it| is_schemaless(it));
    let names: Vec<_> = schemaless.map(|collection| collection.name.as_str()).collect();
    if !names.is_empty() {
        status.notices.push(format!(
            "SQL does not define the collections {}; `aerodb project pull` saves them",
            names.join(", ")
        ));
    }
    for part in list_native_parts(view, &current)? {
        status
            .notices
            .push(format!("SQL does not define {part}; `aerodb project pull` saves that"));
    }
    Ok(status)
}

/// Like [`diff_files`], for the diff from `files` to `schemas`.
pub(super) fn diff_schemas(
    view: &StateView,
    files: &[SqlMigrationFile],
    schemas: &[SqlMigrationFile],
) -> Result<SqlMigrationStatus, Problem> {
    let current = read_catalog(view);
    let wanted = ReplayedFiles::plan(&current, schemas)?;
    ReplayedFiles::plan(&current, files)?.diff(&wanted.catalog)
}

fn is_schemaless(collection: &StoredCollection) -> bool {
    collection.table.as_ref().is_none_or(|table| !table.defines_table())
}

impl ReplayedFiles {
    fn plan(current: &StoredCatalog, files: &[SqlMigrationFile]) -> Result<Self, Problem> {
        let mut catalog =
            StoredCatalog { definitions: SqlDefinitions::default().into(), ..current.clone() };
        // Files can refer to schemaless collections, but do not create them.
        catalog.collections.retain(|collection| is_schemaless(collection));
        catalog.collections.iter_mut().for_each(|collection| collection.table = None);
        let mut replayed = Self { catalog, inputs: MigrationInputs::default() };
        replayed.inputs.blocks.now_micros = current.now_micros;
        for file in files {
            replayed
                .simulate(&file.sql)
                .map_err(|error| convert_error(&error).with("version", file.version.as_str()))?;
        }
        Ok(replayed)
    }

    fn diff(mut self, wanted: &StoredCatalog) -> Result<SqlMigrationStatus, Problem> {
        let SchemaDiff { script, mut warnings } =
            diff_catalogs(&self.catalog, wanted).map_err(|error| convert_error(&error))?;
        self.inputs.populated = CollectionSet::default();
        match self.simulate(&script).and_then(|()| describe_remainder(&self.catalog, wanted)) {
            Ok(remaining) => warnings.extend(remaining),
            Err(error) => warnings.push(format!("the migration needs an edit: {}", error.message)),
        }
        Ok(SqlMigrationStatus { script, notices: warnings, ..SqlMigrationStatus::default() })
    }

    fn simulate(&mut self, script: &str) -> SqlResult<()> {
        let mut review =
            |before: &StoredCatalog, plan: &DefinitionPlan| Ok(apply_plan(before, plan));
        if plan_migration(&mut self.catalog, &mut self.inputs, script, &mut review)?.is_partial {
            let what =
                "comparing a file whose definitions depend on a temporary object or a setting";
            return Err(SqlError::unsupported(what, "Use permanent tables and qualified names."));
        }
        Ok(())
    }
}
