//! Authorizes a write request, reads its body, and checks both before anything is written.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::{Value, count_values};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use axum::body::Body;
use http::request::Parts;

use super::json_columns::restore_json_text;
use super::privileges::list_other_privileges;
use super::{RowWrite, rules};
use crate::column_privileges::is_limited_service_write;
use crate::csv_bodies::convert_body;
use crate::embed::Embedder;
use crate::error::{RestError, RestFailure};
use crate::profiles::{build_idempotency_key, get_schema, resolve_embedded};
use crate::query_checks::check_filters;
use crate::read::with_table;
use crate::request::{RequestPreferences, UrlQuery};
use crate::rows::check_columns;
use crate::settings::{AggregateSource, check_aggregates};
use crate::sql_queries::WrittenRowsQuery;
use crate::stored_queries::StoredQuery;
use aerodb_api_core::access::{WriteScope, authorize_table_write};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{SelectItem, TableSchema, has_aggregates, with_own_count};
use aerodb_api_core::request::body;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Whether a write runs as a SQL statement: it is to a view, or needs privileges that only SQL
/// checks, as when the caller cannot read the primary key. One to a stored query is refused.
pub(super) async fn is_sql_write(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    action: AccessOperation,
) -> Result<bool, RestFailure> {
    if is_limited_service_write(&state.catalog(), caller, name, action) {
        return Ok(true);
    }
    if let Some(collection) = state.catalog().get(name) {
        return Ok(caller.is_key_hidden(collection));
    }
    let is_query = StoredQuery::find(state, name).await?.is_some();
    let is_view = crate::sql_queries::is_view(&state.catalog(), name);
    if is_query && !is_view { Err(read_only(name, action)) } else { Ok(is_view) }
}

/// Whether the table `name` has a trigger that fires once for each statement.
pub(super) fn has_statement_triggers(state: &ApiState, name: &str) -> bool {
    let catalog = state.catalog();
    let Some(collection) = catalog.get(name) else { return false };
    if collection.sql_table.is_none() {
        return false;
    }
    let schema = catalog.sql();
    let Some(mapped) = schema.table(collection.id) else { return false };
    schema.catalog().triggers(&mapped.table).iter().any(|trigger| !trigger.is_per_row())
}

impl<'a> RowWrite<'a> {
    pub(super) async fn begin(
        state: &'a ApiState,
        caller: &'a Caller,
        collection: &'a str,
        action: AccessOperation,
        parts: Parts,
        body: Body,
    ) -> Result<Self, RestFailure> {
        if action != AccessOperation::Insert {
            caller.meter().mark_write_by_filter();
        }
        let preferences = RequestPreferences::of(&parts.headers);
        let others = list_other_privileges(action, preferences);
        let scope = authorize_table_write(state, caller, collection, action, others).await;
        let scope = scope.map_err(|problem| with_table(problem, state, caller, collection))?;
        rules::check_rules(state, collection, action, preferences)?;
        state.acquire_write()?;
        let mut query = UrlQuery::parse(&parts)?;
        resolve_embedded(&state.catalog(), get_schema(&parts), &mut query.items)?;
        let find_source = || AggregateSource::of_relation(&state.catalog(), collection);
        check_aggregates(&state.catalog(), &query.items, find_source)?;
        let mut body =
            body::read_body(state, &parts.headers, body, state.limits().command_bytes_max).await?;
        let key = build_idempotency_key(&parts, &body.bytes)?;
        body.bytes =
            convert_body(state, collection, action, &parts.headers, body.bytes.clone()).await?;
        let bytes = match action {
            AccessOperation::Delete if body.bytes.is_empty() => &b"{}"[..],
            _ if body.bytes.is_empty() => {
                return Err(RestError::new(400, "PGRST102", "Empty or invalid json")
                    .hint("the body must be a JSON object")
                    .into());
            }
            _ => &body.bytes,
        };
        check_size(bytes, action, find_rows_max(state, caller), state.limits())?;
        let text = body.bytes.clone();
        let mut body =
            prepare::body(bytes, &state.write_limits(collection)).map_err(Problem::from)?;
        let (types, defaults) = columns_of(state, collection, query.columns.is_some())?;
        check_named(collection, query.columns.as_deref().unwrap_or_default(), &types)?;
        let catalog = state.catalog();
        let table = catalog.get(collection).and_then(|found| found.sql_table.as_ref());
        let table = table.filter(|table| table.defines_table());
        if let Some(table) = table.filter(|_| action != AccessOperation::Delete) {
            check_sql_columns(collection, table, query.columns.as_deref(), &body)?;
        }
        let keeps_json_text = table.is_some()
            && catalog
                .get(collection)
                .and_then(|found| catalog.sql().table(found.id))
                .is_some_and(|mapped| restore_json_text(&mapped.table, &text, &mut body));
        let sql_key = table.map(|table| table.primary_key.clone());
        drop(catalog);
        query.items = with_own_count(std::mem::take(&mut query.items), &types);
        check_groups(&query.items)?;
        check_filters(&query.rows, &query.items, &types)?;
        let mut write = Self {
            state,
            caller,
            collection,
            action,
            scope,
            types,
            query,
            preferences,
            body,
            text,
            keeps_json_text,
            defaults,
            sql_key,
            assigned_id: None,
            sql_embedding: None,
            key,
        };
        if preferences.has_time_zone && !write.has_sql_form() {
            preferences.refuse_time_zone()?;
        }
        if write.returns_rows() && write.sql_key.is_some() {
            let (catalog, asked) = (state.catalog(), &write.query);
            write.sql_embedding =
                WrittenRowsQuery::plan(&catalog, caller, collection, asked, &parts)?;
        }
        if write.sql_embedding.is_none() {
            check_columns(&write.query.items, &write.types)?;
        }
        if write.returns_rows() {
            let embedder = Embedder::new(state, caller, 0, &write.query);
            match &write.sql_embedding {
                Some(embedding) => Box::pin(embedding.check(state, caller)).await?,
                None => embedder.check(collection, &write.query.items, "").await?,
            }
            if matches!(scope, WriteScope::Unread(_)) {
                embedder.check_embedded_privileges(collection, &write.query.items)?;
            } else {
                embedder.check_privileges(collection, &write.query.items)?;
            }
            if action == AccessOperation::Insert {
                // Rejects an invalid order before anything is written.
                write.select_inserted(Vec::new())?;
            }
        }
        Ok(write)
    }
}

/// The rows that one request can write. Anonymous callers cannot make large writes.
pub(super) fn find_rows_max(state: &ApiState, caller: &Caller) -> usize {
    if caller.is_anonymous() {
        state.limits().bulk_documents_max
    } else {
        state.limits().large_documents_max
    }
}

/// Refuses a body that no write can take, before parsing multiplies its size.
fn check_size(
    body: &[u8],
    action: AccessOperation,
    rows_max: usize,
    limits: &Limits,
) -> Result<(), Problem> {
    if action == AccessOperation::Insert && body.trim_ascii_start().starts_with(b"[") {
        return Ok(prepare::check_document_count(body, rows_max)?);
    }
    // Each value takes at least one byte of a document.
    let max = limits.document_bytes_max;
    if body.len() > max && count_values(body) > max {
        let detail = format!("the row exceeds the limit of {max} bytes (document_bytes_max)");
        return Err(Problem::new(Code::DocumentTooLarge, detail));
    }
    Ok(())
}

/// The types of a collection's columns, and with `wants_defaults` those that have a default.
fn columns_of(
    state: &ApiState,
    collection: &str,
    wants_defaults: bool,
) -> Result<(TableSchema, Vec<String>), Problem> {
    let catalog = state.catalog();
    let Some(found) = catalog.get(collection) else { return Ok(Default::default()) };
    let defaults = match found.defaults.as_ref().filter(|_| wants_defaults) {
        Some(defaults) => prepare::body(&defaults.json, state.limits())?,
        None => Value::Null,
    };
    let names = defaults.as_object().unwrap_or_default().iter().map(|(name, _)| name.clone());
    let types = TableSchema::for_filters(&catalog, found, Some(state.now_ms()));
    let columns = found.sql_table.iter().filter(|_| wants_defaults).flat_map(|it| &it.columns);
    let columns = columns.map(|it| it.name.clone()).filter(|name| types.stored_path(name) != "id");
    let names = names.chain(columns).collect();
    Ok((types, names))
}

/// Refuses a column that a SQL table lacks, among those `named` or else those of the first row.
fn check_sql_columns(
    collection: &str,
    table: &proto::SqlTableSchema,
    named: Option<&[String]>,
    body: &Value,
) -> Result<(), RestError> {
    let row = body.as_array().and_then(<[Value]>::first).unwrap_or(body);
    let members = row.as_object().filter(|_| named.is_none()).unwrap_or_default();
    let mut names = named.into_iter().flatten().chain(members.iter().map(|(name, _)| name));
    let is_known = |name: &str| {
        name == "id" || name.starts_with('_') || table.columns.iter().any(|it| it.name == name)
    };
    names.find(|name| !is_known(name)).map_or(Ok(()), |name| Err(no_column(collection, name)))
}

fn no_column(collection: &str, column: &str) -> RestError {
    let message =
        format!("Could not find the '{column}' column of '{collection}' in the schema cache");
    RestError::new(400, "PGRST204", message)
}

/// Refuses columns that no document can have.
fn check_named(collection: &str, columns: &[String], types: &TableSchema) -> Result<(), RestError> {
    match columns.iter().find(|column| types.check(column).is_err()) {
        None => Ok(()),
        Some(column) => Err(no_column(collection, column)),
    }
}

fn read_only(query: &str, action: AccessOperation) -> RestFailure {
    RestError::new(
        405,
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE.as_str(),
        format!("cannot {} rows of view \"{query}\"", action.name()),
    )
    .details("Stored queries are not updatable.")
    .hint("write to the underlying collection")
    .into()
}

/// Refuses figures of written rows that embed others: they are not grouped.
fn check_groups(items: &[SelectItem]) -> Result<(), RestError> {
    let is_embedded = |item: &SelectItem| matches!(item, SelectItem::Embedded(_));
    if !has_aggregates(items) || !items.iter().any(is_embedded) {
        return Ok(());
    }
    // PostgREST returns the same code and message for unsupported combinations.
    Err(RestError::new(400, "PGRST127", "Feature not implemented")
        .details("Aggregates of written rows cannot be combined with embedded collections")
        .hint("run the write first, then a separate query"))
}
