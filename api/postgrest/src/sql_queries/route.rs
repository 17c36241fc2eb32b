//! Decides whether a request runs as SQL. Reading documents is faster, and is kept wherever it
//! gives exactly the result of SQL.

use aerodb_engine::Catalog;
use aerodb_engine::order::list_sql_columns;
use aerodb_engine::sql::interpreter::catalog::names::truncate_identifier;
use aerodb_engine::sql::interpreter::{RowType, SqlType, StringType};

use super::clauses::name_output;
use super::is_view;
use super::links::{embeds_by_sql_key, find_computed_link};
use super::source::RowSource;
use crate::column_privileges::is_limited_service_read;
use crate::profiles::split_name;
use crate::relations::find_relation;
use crate::request::{RowSelection, UrlQuery};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{
    AggregateFunction, EmbeddedResource, SelectItem, SelectedAggregate, SelectedColumn,
    has_aggregates, split_order,
};

/// How a request can run. Of the routes that its parts need, the greatest applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueryRoute {
    /// Documents and SQL give the same result.
    Either,
    /// Documents have floating-point aggregates, and compare a `name` as `text`.
    /// They serve a request that exceeds a limit of SQL.
    SqlPreferred,
    /// Its meaning depends on SQL types or functions.
    Sql,
    /// It needs a feature of documents, or has an error that reading them reports.
    Documents,
    /// It involves a view, or a relationship or privilege that only SQL knows.
    SqlOnly,
}

/// The route of a request for the relation `name`.
pub(crate) fn choose_route(
    catalog: &Catalog,
    caller: &Caller,
    name: &str,
    asked: &UrlQuery,
) -> QueryRoute {
    if embeds_by_sql_key(catalog, name, &asked.items) {
        return QueryRoute::SqlOnly;
    }
    route_relation(catalog, caller, name, asked, &asked.items, "", false)
}

/// `place` is the path of an embedded resource, and is empty for the top level.
fn route_relation(
    catalog: &Catalog,
    caller: &Caller,
    name: &str,
    asked: &UrlQuery,
    items: &[SelectItem],
    place: &str,
    is_parent_grouped: bool,
) -> QueryRoute {
    if is_limited_service_read(catalog, caller, name) {
        return QueryRoute::SqlOnly;
    }
    let is_grouped = is_parent_grouped || has_aggregates(items);
    let Some(collection) = catalog.get(name) else {
        return if is_view(catalog, name) { QueryRoute::SqlOnly } else { QueryRoute::Documents };
    };
    let rows = if place.is_empty() { Some(&asked.rows) } else { asked.embedded.get(place) };
    let columns = list_sql_columns(collection);
    let mut route = match catalog.sql().table(collection.id).filter(|_| !columns.is_empty()) {
        Some(table) => {
            // A stored composite value lacks the attributes that its type has gained since. Only
            // SQL knows whether a materialized view is populated, and maps paths in renamed fields.
            let needs_sql = table.has_composite_columns()
                || table.is_materialized()
                || has_name_columns(&table.table.row_type)
                || items.iter().any(has_long_alias)
                || caller.is_key_hidden(collection)
                || columns
                    .iter()
                    .any(|it| !it.field.is_empty() && it.field != "id" && it.name != "id");
            let least = if needs_sql { QueryRoute::Sql } else { QueryRoute::Either };
            let id_name =
                if collection.id_name.is_empty() { "id" } else { collection.id_name.as_str() };
            let table = RoutedTable { catalog, name, row_type: &table.table.row_type, id_name };
            let selected = rows.map(|rows| table.route_rows(rows, items));
            table.route_items(items, is_grouped).max(selected.unwrap_or(least)).max(least)
        }
        // A query on a collection without SQL types keeps the meaning of documents.
        None if rows.is_some() || has_aggregates(items) || items.iter().any(is_system_field) => {
            QueryRoute::Documents
        }
        None => QueryRoute::Either,
    };
    for item in items {
        let SelectItem::Embedded(wanted) = item else { continue };
        if is_view(catalog, &wanted.target) || is_computed_link(catalog, name, wanted) {
            return QueryRoute::SqlOnly;
        }
        let target = if catalog.get(&wanted.target).is_some() {
            wanted.target.clone()
        } else {
            find_relation(catalog, name, wanted, false).map(|found| found.0).unwrap_or_default()
        };
        let place =
            if place.is_empty() { wanted.name.clone() } else { format!("{place}.{}", wanted.name) };
        route = route.max(route_relation(
            catalog,
            caller,
            &target,
            asked,
            &wanted.items,
            &place,
            is_grouped,
        ));
    }
    route
}

/// Whether a column is a `name` or a `"char"`, or has its own collation. Documents can order it as
/// `text`.
fn has_name_columns(row_type: &RowType) -> bool {
    let mut types = row_type.declared_types().iter();
    types.any(|it| {
        it.has_byte_order()
            || it.icu_collation().is_some()
            || matches!(it.string_type(), Some(StringType::Name | StringType::Char))
    })
}

/// Whether SQL truncates the key of `item` in the response.
fn has_long_alias(item: &SelectItem) -> bool {
    match item {
        SelectItem::Everything => false,
        SelectItem::Column(it) => name_output(&it.name, &it.path).len() < it.name.len(),
        SelectItem::Aggregate(it) => truncate_identifier(&it.name).len() < it.name.len(),
        SelectItem::Embedded(it) => name_output(&it.name, &it.target).len() < it.name.len(),
    }
}

fn is_system_field(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Column(column) if column.path.starts_with('_'))
}

/// Whether `column` selects a member of nested objects, without a cast.
fn is_member_path(column: &SelectedColumn) -> bool {
    let mut steps = column.path.split('.').skip(1);
    column.conversion.cast.is_none()
        && column.path.contains('.')
        && steps.all(|step| step.starts_with(char::is_alphabetic))
}

fn is_computed_link(catalog: &Catalog, parent: &str, wanted: &EmbeddedResource) -> bool {
    let (schema, function) = (split_name(catalog, parent).0, split_name(catalog, &wanted.target).1);
    catalog.sql().has_function(schema, function)
        && RowSource::find(catalog, parent)
            .is_some_and(|parent| find_computed_link(catalog, &parent, wanted).is_some())
}

/// A SQL table in a request.
struct RoutedTable<'a> {
    catalog: &'a Catalog,
    name: &'a str,
    row_type: &'a RowType,
    /// The column that can be stored as the document ID.
    id_name: &'a str,
}

impl RoutedTable<'_> {
    fn is_computed(&self, column: &str) -> bool {
        self.catalog.sql().has_function(split_name(self.catalog, self.name).0, column)
            && RowSource::find(self.catalog, self.name)
                .is_some_and(|source| source.functions.iter().any(|it| it.name().1 == column))
    }

    /// The route for a use of `path` that documents serve if the column's type `is_exact`.
    fn route_path(&self, path: &str, is_exact: impl Fn(&SqlType) -> bool) -> QueryRoute {
        let column = path.split('.').next().unwrap_or_default();
        match self.row_type.find(column).map(|at| &self.row_type.fields()[at].1) {
            Some(column_type) if column == path && is_exact(column_type) => QueryRoute::Either,
            None if !self.is_computed(column) => QueryRoute::Documents,
            _ => QueryRoute::Sql,
        }
    }

    /// Whether the stored values of a column sort and group as its SQL values do.
    fn is_ordered(&self, column: &str, column_type: &SqlType) -> bool {
        use SqlType::*;
        match column_type.base() {
            Int2 | Int4 | Int8 | Text | Uuid | Date | Time | Timestamp | TimestampTz => true,
            Bool | Numeric(_) | Float4 | Float8 | Enum(_) => column != self.id_name,
            _ => false,
        }
    }

    /// The same within groups, where a text ID has no collation.
    fn is_ordered_in_groups(&self, column: &str, column_type: &SqlType) -> bool {
        self.is_ordered(column, column_type)
            && (column != self.id_name || column_type.base() != SqlType::Text)
    }

    /// Whether the document ID, which is the key as a string, differs from the key's JSON.
    fn has_converted_id(&self) -> bool {
        use SqlType::*;
        let key = self.row_type.find(self.id_name).map(|at| self.row_type.fields()[at].1.base());
        matches!(key, Some(Bool | Numeric(_) | Float4 | Float8 | Timestamp | TimestampTz))
    }

    fn route_items(&self, items: &[SelectItem], is_grouped: bool) -> QueryRoute {
        let is_to_one = |wanted: &EmbeddedResource| {
            find_relation(self.catalog, self.name, wanted, false).is_ok_and(|it| it.1.is_to_one())
        };
        let routes = items.iter().map(|item| match item {
            SelectItem::Column(column) if !is_grouped && is_member_path(column) => {
                let name = column.path.split('.').next().unwrap_or_default();
                let is_json = |it: &SqlType| matches!(it, SqlType::Json | SqlType::Jsonb);
                self.route_path(name, is_json).max(QueryRoute::SqlPreferred)
            }
            SelectItem::Column(column) => self.route_path(&column.path, |column_type| {
                column.conversion.cast.is_none()
                    && (!is_grouped || self.is_ordered(&column.path, column_type))
            }),
            SelectItem::Aggregate(aggregate) => self.route_aggregate(aggregate),
            _ if !is_grouped => QueryRoute::Either,
            SelectItem::Embedded(it) if !it.is_shown() || is_to_one(it) => QueryRoute::Either,
            _ => QueryRoute::Sql,
        });
        let least = if self.has_converted_id() { QueryRoute::Sql } else { QueryRoute::Either };
        routes.fold(least, Ord::max)
    }

    fn route_aggregate(&self, aggregate: &SelectedAggregate) -> QueryRoute {
        use SqlType::*;
        let has_cast = aggregate.cast.is_some() || aggregate.input.cast.is_some();
        let Some(path) = &aggregate.path else {
            return if has_cast { QueryRoute::Sql } else { QueryRoute::Either };
        };
        let route = self.route_path(path, |column_type| match aggregate.function {
            _ if has_cast => false,
            AggregateFunction::Count => self.is_ordered(path, column_type),
            AggregateFunction::Sum => matches!(column_type, Int2 | Int4),
            AggregateFunction::Avg => false,
            AggregateFunction::Min | AggregateFunction::Max => {
                self.is_ordered_in_groups(path, column_type)
            }
        });
        let is_binary = |it: &SqlType| !has_cast && matches!(it, Int2 | Int4 | Int8 | Float8);
        route.min(self.route_path(path, is_binary).max(QueryRoute::SqlPreferred))
    }

    fn route_rows(&self, rows: &RowSelection, items: &[SelectItem]) -> QueryRoute {
        let is_other = |name: &str| {
            self.row_type.find(name).is_none()
                && !items.iter().any(|it| matches!(it, SelectItem::Embedded(it) if it.name == name))
        };
        let mut route = QueryRoute::Either;
        // Most comparisons of stored columns have exact document filters.
        for condition in rows.conditions.iter().chain(&rows.on_embedded) {
            if condition.has_document_operator()
                || condition.find_column(&|it| is_other(it) && !self.is_computed(it)).is_some()
            {
                return QueryRoute::Documents;
            }
            if condition.find_column(&is_other).is_some()
                || condition.has_json_search(self.row_type)
            {
                route = QueryRoute::Sql;
            } else if condition.has_inexact_filter(self.row_type) {
                route = route.max(QueryRoute::SqlPreferred);
            }
        }
        let Ok(keys) = split_order(rows.order.as_deref().unwrap_or_default()) else {
            return QueryRoute::Documents;
        };
        let routes = keys.iter().map(|key| {
            if key.resource.is_some() {
                QueryRoute::Sql
            } else if has_aggregates(items) {
                let is_group = items
                    .iter()
                    .any(|it| matches!(it, SelectItem::Column(it) if it.path == key.path));
                let is_exact = |it: &SqlType| is_group && self.is_ordered_in_groups(&key.path, it);
                // Only SQL can sort by the name of an aggregate.
                self.route_path(&key.path, is_exact).min(QueryRoute::Sql)
            } else {
                self.route_path(&key.path, |it| self.is_ordered(&key.path, it))
            }
        });
        routes.fold(route, Ord::max)
    }
}
