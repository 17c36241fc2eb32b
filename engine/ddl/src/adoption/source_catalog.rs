//! Builds a SQL catalog of the types, tables and functions of a PostgreSQL database that is being
//! migrated (the *source*). Policy translation uses it to resolve (*bind*) the names in policy
//! conditions without a running server.

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::SqlDefinitions;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::{
    ColumnDefinition, ColumnSource, FullName, SqlCatalog, SqlStatement, SqlType, TableDefinition,
};

use super::source::SourceDatabase;
use super::tables::SourceTable;
use crate::translation::columns::describe_type;
use crate::translation::policies::UnknownFunction;

pub(super) struct SourceCatalog {
    pub(super) catalog: SqlCatalog,
    /// The functions that `catalog` lacks, or that a skipped statement may have changed.
    pub(super) unknown_functions: Vec<UnknownFunction>,
}

impl SourceCatalog {
    /// Builds the catalog. A type or table that cannot be added is left out, so conditions that use
    /// it do not bind. Built-in tables such as `auth.users` keep AeroDB's columns.
    pub(super) fn build(source: &SourceDatabase) -> Self {
        let model = &source.lenient.reader.model;
        let services = SqlSchema::compile(&[], &SqlDefinitions::default(), None);
        let mut catalog = services.catalog().clone();
        for (FullName { schema, name }, labels) in model.enums() {
            let _ = catalog.add_enum(schema, name, labels.clone());
        }
        for (FullName { schema, name }, domain) in model.domains() {
            let base = resolve_type(&catalog, &describe_type(&domain.base));
            let _ = catalog.add_type(schema, name, base);
        }
        for table in &source.tables {
            let definition = describe_table(&catalog, table);
            let _ = catalog.add_table(definition);
        }
        let mut unknown_functions = Vec::new();
        for routine in &source.routines {
            // `define` grants `EXECUTE` on the new function to the default grantees.
            catalog.set_default_grantees(routine.executors.iter().cloned().collect());
            let is_defined = !routine.is_skipped
                && SqlStatement::parse(&routine.source.text)
                    .and_then(|statement| catalog.define(&statement))
                    .is_ok();
            if !is_defined || routine.is_uncertain {
                unknown_functions.push(UnknownFunction {
                    name: routine.name.name.clone(),
                    executors: routine.executors.clone(),
                });
            }
        }
        Self { catalog, unknown_functions }
    }
}

fn describe_table(catalog: &SqlCatalog, table: &SourceTable) -> TableDefinition {
    let columns = table.columns.iter().zip(&table.fields).map(|(column, field)| ColumnDefinition {
        name: column.name.clone(),
        column_type: resolve_type(catalog, &field.type_name),
        is_not_null: column.is_not_null,
        source: ColumnSource::Plain,
    });
    TableDefinition {
        schema: table.key.schema.clone(),
        name: table.key.name.clone(),
        columns: columns.collect(),
        ..TableDefinition::default()
    }
}

/// Resolves a type name such as `app.status[]`. An unsupported type becomes `text`, which is safe
/// because policy translation checks a column's declared type before comparing it.
fn resolve_type(catalog: &SqlCatalog, type_name: &str) -> SqlType {
    let element = type_name.trim_end_matches("[]");
    let source = match element.split_once('.') {
        Some((namespace, name)) => format!("{}.{}", quote_always(namespace), quote_always(name)),
        None => element.to_owned(),
    };
    let element = catalog.parse_type(&source).unwrap_or(SqlType::Text);
    if type_name.ends_with("[]") { element.to_array() } else { element }
}
