//! The catalog in which the policies of a migration's source are bound, where no server has
//! compiled its definitions.

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::SqlDefinitions;
use aerodb_sql::names::quote_always;
use aerodb_sql::{
    ColumnDefinition, ColumnSource, SqlCatalog, SqlStatement, SqlType, TableDefinition,
};

use crate::model::names::base_type;
use crate::model::source_schema::{DatabaseSchema, Routine, TableSchema};

pub(super) struct SourceCatalog {
    pub(super) catalog: SqlCatalog,
    /// The functions that `catalog` lacks, or that a skipped statement may have changed.
    pub(super) unknown_routines: Vec<Routine>,
}

impl SourceCatalog {
    /// A type or table that cannot be added is left out, so conditions that use it do not bind.
    /// The tables of services keep their built-in columns.
    pub(super) fn build(schema: &DatabaseSchema) -> Self {
        let services = SqlSchema::compile([], &SqlDefinitions::default(), None);
        let mut catalog = services.catalog().clone();
        for (qualified, labels) in &schema.enums {
            if let Some((namespace, name)) = qualified.split_once('.') {
                let _ = catalog.add_enum(namespace, name, labels.clone());
            }
        }
        for domain in &schema.domains {
            if let Some((namespace, name)) = domain.name.split_once('.') {
                let base = resolve_type(&catalog, schema, &domain.sql_type);
                let _ = catalog.add_type(namespace, name, base);
            }
        }
        for table in &schema.tables {
            let definition = describe_table(&catalog, schema, table);
            let _ = catalog.add_table(definition);
        }
        let mut unknown_routines = Vec::new();
        for routine in &schema.routines {
            catalog.set_default_grantees(routine.executors.iter().cloned().collect());
            let is_defined = !routine.is_skipped
                && SqlStatement::parse(&routine.source.text)
                    .and_then(|statement| catalog.define(&statement))
                    .is_ok();
            if !is_defined || routine.is_uncertain {
                unknown_routines.push(routine.clone());
            }
        }
        Self { catalog, unknown_routines }
    }
}

fn describe_table(
    catalog: &SqlCatalog,
    schema: &DatabaseSchema,
    table: &TableSchema,
) -> TableDefinition {
    let columns = table.columns.iter().map(|column| ColumnDefinition {
        name: column.name.clone(),
        column_type: resolve_type(catalog, schema, &column.sql_type),
        is_not_null: column.not_null,
        source: ColumnSource::Plain,
    });
    TableDefinition {
        schema: table.schema.clone(),
        name: table.name.clone(),
        columns: columns.collect(),
        ..TableDefinition::default()
    }
}

/// An unsupported type binds as `text`. Its declared type still keeps filters from comparing it.
fn resolve_type(catalog: &SqlCatalog, schema: &DatabaseSchema, declared: &str) -> SqlType {
    let base = base_type(declared, schema);
    let element = base_type(base.trim_end_matches("[]"), schema);
    let source = match element.split_once('.') {
        Some((namespace, name)) => format!("{}.{}", quote_always(namespace), quote_always(name)),
        None => element.to_owned(),
    };
    let element = catalog.parse_type(&source).unwrap_or(SqlType::Text);
    if base.ends_with("[]") { element.to_array() } else { element }
}
