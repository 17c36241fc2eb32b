//! What a generated query can read: tables, views and the rows of functions.

use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::field_access::has_field_policies;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{RowType, SqlFunction, SqlType, UNDECLARED_FIELDS};
use aerodb_engine::sql::{TableKind, list_key_columns};

use crate::error::RestError;
use crate::profiles::{is_exposed, split_name};
use crate::relations::no_table;
use aerodb_api_core::postgrest_query::{SqlRelation, quote_name};
use aerodb_api_core::sql::EXPOSED_SCHEMA;

/// A table or a view in an exposed schema, or the result of a function.
#[derive(Clone)]
pub(super) struct RowSource {
    pub(super) name: String,
    /// The quoted name of the relation and of its row type. Empty if the rows are of no relation.
    pub(super) sql_name: String,
    pub(super) row_type: Arc<RowType>,
    /// For each column that copies one of a table, the collection's ID and that column's name.
    pub(super) origins: Vec<Option<(u32, String)>>,
    /// The functions in its schema that take its row: computed columns and relationships.
    pub(super) functions: Vec<Arc<SqlFunction>>,
}

/// The SQL for the table or view `name`.
pub(super) fn quote_relation(catalog: &Catalog, name: &str) -> String {
    let (schema, name) = split_name(catalog, name);
    format!("{}.{}", quote_name(schema), quote_name(name))
}

/// Whether `sql_type` is this very row type, and not one with the same columns.
fn is_row_of(sql_type: &SqlType, row_type: &Arc<RowType>) -> bool {
    matches!(sql_type, SqlType::Row(row) if Arc::ptr_eq(row, row_type))
}

impl RowSource {
    pub(super) fn find(catalog: &Catalog, name: &str) -> Option<Self> {
        let (schema, (schema_name, own_name)) = (catalog.sql(), split_name(catalog, name));
        if !is_exposed(catalog, schema_name) {
            return None;
        }
        let (row_type, origins) = if let Some(view) = schema.catalog().view(schema_name, own_name) {
            (view.row_type.clone(), view.origins.clone())
        } else {
            let table = schema.catalog().table(schema_name, own_name)?;
            let mapped = schema.mapped(table).ok().filter(|it| it.kind == TableKind::Collection)?;
            let fields = table.row_type.fields().iter();
            let origins = fields.map(|(column, _)| Some((mapped.id(), column.clone())));
            (table.row_type.clone(), origins.collect())
        };
        let functions = schema.catalog().functions().filter(|function| {
            let mut inputs = function.inputs();
            inputs.next().is_some_and(|(_, input, _)| is_row_of(input, &row_type))
                && inputs.all(|(_, _, has_default)| has_default)
                && function.name().0 == schema_name
        });
        let (functions, sql_name) = (functions.cloned().collect(), quote_relation(catalog, name));
        Some(Self { name: name.to_owned(), sql_name, row_type, origins, functions })
    }

    /// The table or view whose rows have this type.
    pub(super) fn find_by_type(catalog: &Catalog, sql_type: &SqlType) -> Option<Self> {
        let schema = catalog.sql();
        let name = match schema.tables().find(|it| is_row_of(sql_type, &it.table.row_type)) {
            Some(table) => table.collection.clone(),
            None => {
                let view = catalog.sql_definitions()?.views.iter().find(|view| {
                    let compiled = schema.catalog().view(&view.schema, &view.name);
                    compiled.is_some_and(|it| is_row_of(sql_type, &it.row_type))
                })?;
                if view.schema == EXPOSED_SCHEMA {
                    view.name.clone()
                } else {
                    format!("{}.{}", view.schema, view.name)
                }
            }
        };
        Self::find(catalog, &name).filter(|source| is_row_of(sql_type, &source.row_type))
    }

    /// The rows of the function `name`.
    pub(super) fn of_result(catalog: &Catalog, name: &str, row_type: &Arc<RowType>) -> Self {
        Self::find_by_type(catalog, &SqlType::Row(row_type.clone())).unwrap_or_else(|| Self {
            name: name.to_owned(),
            sql_name: String::new(),
            row_type: row_type.clone(),
            origins: Vec::new(),
            functions: Vec::new(),
        })
    }

    /// The sort keys that make the pages of a table stable, as those of documents are. Rows that
    /// are not sorted anyway get only a key in whose order they are stored.
    pub(super) fn list_tie_breakers(
        &self,
        catalog: &Catalog,
        alias: &str,
        is_sorted: bool,
    ) -> Vec<String> {
        use SqlType::{Int2, Int4, Int8, Uuid};
        let Some(collection) = catalog.get(&self.name) else { return Vec::new() };
        let Some(table) = &collection.sql_table else { return Vec::new() };
        let is_usable = match &table.primary_key[..] {
            [only] => self.row_type.find(only).is_some_and(|at| {
                is_sorted || matches!(self.row_type.fields()[at].1, Int2 | Int4 | Int8 | Uuid)
            }),
            // Only a key of one column that is the document ID is readable without a privilege.
            _ => is_sorted && !has_field_policies(collection),
        };
        let key = if is_usable { list_key_columns(table) } else { Vec::new() };
        key.iter().map(|name| format!("{}.{}", quote_name(alias), quote_name(name))).collect()
    }

    pub(super) fn to_relation<'r>(
        &'r self,
        alias: &'r str,
        now_ms: u64,
        zone_offset_ms: i64,
    ) -> SqlRelation<'r> {
        let Self { row_type, sql_name, functions, .. } = self;
        SqlRelation { alias, row_type, type_name: sql_name, functions, now_ms, zone_offset_ms }
    }

    /// The names under which it shows a column of a table.
    pub(super) fn list_copies(&self, column: &(u32, String)) -> Vec<String> {
        let fields = || self.row_type.fields().iter().zip(&self.origins);
        let copies = fields().filter(|(_, origin)| origin.as_ref() == Some(column));
        let mut names: Vec<_> = copies.map(|((name, _), _)| name.clone()).collect();
        let has_undeclared = fields().any(|((name, _), origin)| {
            name == UNDECLARED_FIELDS && origin.as_ref().is_some_and(|it| it.0 == column.0)
        });
        if names.is_empty() && has_undeclared {
            names.push(column.1.clone());
        }
        names
    }
}

/// The source `name`. With `may_suggest`, a refusal names a similar table.
pub(super) fn find_source(
    catalog: &Catalog,
    name: &str,
    may_suggest: bool,
) -> Result<RowSource, RestError> {
    if let Some(source) = RowSource::find(catalog, name) {
        return Ok(source);
    }
    let (schema, own_name) = split_name(catalog, name);
    let Some(problem) = catalog.sql().find_view_problem(schema, own_name) else {
        return Err(no_table(catalog, name, may_suggest));
    };
    let error = RestError::new(
        500,
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE.as_str(),
        format!("view \"{name}\" does not compile"),
    )
    .hint("create the object that it needs, or replace or drop the view");
    Err(if may_suggest { error.details(problem.message.as_str()) } else { error })
}
