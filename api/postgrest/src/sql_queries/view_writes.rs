//! Inserts, updates and deletes through views, and on tables whose primary key the caller cannot
//! read. Each request is one generated statement, which the leader runs with the caller's rights.

use aerodb_engine::Catalog;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::list_key_columns;
use aerodb_engine::view::CountMode;
use aerodb_proto as proto;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{StatusCode, header};
use serde_json::Value;

use super::select::{QueryBuilder, WRITTEN_ROWS_SETTING};
use super::source::{RowSource, find_source};
use super::{check_readable, read_page};
use crate::csv_bodies::convert_body;
use crate::csv_types::CsvTypes;
use crate::error::{RestError, RestFailure};
use crate::profiles::{build_idempotency_key, get_schema, resolve_embedded, split_name};
use crate::read::content_range;
use crate::request::{ConflictResolution, RequestPreferences, RowFormat, UrlQuery, find_time_zone};
use crate::row_formats::respond_with_rows;
use crate::settings::{AggregateSource, check_aggregates};
use crate::sql_calls::describe_request;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{QueryParameters, SelectItem, quote_name, split_order};
use aerodb_api_core::request::body::read_body;
use aerodb_api_core::sql::{SqlMode, SqlOutcome, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;

/// The maximum size of a request body.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The quoted names of the rows of the body, and of those that the write returns.
const GIVEN: &str = "\"given rows\"";
const WRITTEN: &str = "\"written rows\"";

/// The rows of a request body.
#[derive(Default)]
struct GivenRows {
    /// A JSON array of objects.
    json: String,
    /// The columns that the request writes.
    columns: Vec<String>,
    /// The number of rows.
    count: u64,
}

/// A write to a view, as the request describes it.
struct ViewWrite {
    action: AccessOperation,
    asked: UrlQuery,
    preferences: RequestPreferences,
    given: GivenRows,
}

/// Refuses a part of a request that one generated statement cannot express.
fn refuse(what: &str) -> RestError {
    let message = format!(
        "{what} is not supported in a write to a view, or without SELECT on the primary key"
    );
    RestError::new(400, sqlstate::FEATURE_NOT_SUPPORTED.as_str(), message)
}

fn list_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}

impl ViewWrite {
    fn read_rows(&self, body: &[u8]) -> Result<GivenRows, RestError> {
        let invalid = |message: &'static str| RestError::new(400, "PGRST102", message);
        let text = String::from_utf8_lossy(body);
        let (rows, json) = match serde_json::from_slice::<Value>(body) {
            Ok(Value::Array(rows)) if self.action == AccessOperation::Insert => {
                (rows, text.into_owned())
            }
            Ok(row @ Value::Object(_)) => (vec![row], format!("[{text}]")),
            _ => return Err(invalid("Empty or invalid json")),
        };
        let rows: Option<Vec<_>> = rows.iter().map(Value::as_object).collect();
        let rows = rows.ok_or_else(|| invalid("each row must be a JSON object"))?;
        let columns: Vec<String> = match &self.asked.columns {
            Some(columns) => columns.clone(),
            None => rows.iter().take(1).flat_map(|row| row.keys().cloned()).collect(),
        };
        let are_complete = rows.iter().all(|row| columns.iter().all(|it| row.contains_key(it)));
        if self.asked.columns.is_none()
            && (!are_complete || rows.iter().any(|row| row.len() != columns.len()))
        {
            return Err(invalid("All object keys must match"));
        }
        if self.preferences.has_defaults && !are_complete {
            return Err(refuse("missing=default").hint("give each row the same columns"));
        }
        Ok(GivenRows { json, columns, count: rows.len() as u64 })
    }

    fn is_single(&self) -> bool {
        matches!(self.preferences.form, RowFormat::Object { .. })
    }

    fn returns_rows(&self) -> bool {
        self.preferences.returns_rows || self.is_single()
    }

    /// `SET` of the given columns to those of the relation `source`.
    fn render_assignments(&self, source: &str) -> String {
        let names = self.given.columns.iter().map(|name| quote_name(name));
        names.map(|name| format!("{name} = {source}.{name}")).collect::<Vec<_>>().join(", ")
    }

    fn render_conflict(&self, catalog: &Catalog, source: &RowSource) -> String {
        let Some(resolution) = self.preferences.resolution else { return String::new() };
        let find_key = || -> Option<Vec<String>> {
            let table = catalog.sql().table(source.origins.iter().flatten().next()?.0)?;
            catalog.get(&table.collection)?.sql_table.as_deref().map(list_key_columns)
        };
        let key = self.asked.on_conflict.clone().or_else(find_key).unwrap_or_default();
        if key.is_empty() {
            // Without a key, PostgREST only inserts too.
            String::new()
        } else if resolution == ConflictResolution::Ignore || self.given.columns.is_empty() {
            format!(" on conflict ({}) do nothing", list_names(&key))
        } else {
            let assignments = self.render_assignments("excluded");
            format!(" on conflict ({}) do update set {assignments}", list_names(&key))
        }
    }

    /// The list of `RETURNING` for a table, whose other columns can be hidden. `None` if the
    /// response needs whole rows. `prefix` qualifies a column.
    fn list_returned_columns(&self, source: &RowSource, prefix: &str) -> Option<String> {
        let order = split_order(self.asked.rows.order.as_deref().unwrap_or_default()).ok()?;
        let mut paths: Vec<&str> = order.iter().map(|key| key.path.as_str()).collect();
        for item in &self.asked.items {
            let SelectItem::Column(column) = item else { return None };
            paths.push(&column.path);
        }
        let mut columns = Vec::new();
        for name in paths.into_iter().filter_map(|path| path.split('.').next()) {
            source.row_type.find(name)?;
            columns.push(format!("{prefix}{}", quote_name(name)));
        }
        columns.sort();
        columns.dedup();
        (!columns.is_empty()).then(|| columns.join(", "))
    }

    /// The statement, and the collections that it embeds.
    fn render(
        &self,
        catalog: &Catalog,
        caller: &Caller,
        name: &str,
        parameters: &mut QueryParameters,
    ) -> Result<(String, Vec<String>), RestError> {
        let source = find_source(catalog, name, !caller.is_bound_by_policies())?;
        let columns = &self.given.columns;
        if let Some(column) = columns.iter().find(|it| source.row_type.find(it).is_none()) {
            let message =
                format!("Could not find the '{column}' column of '{name}' in the schema cache");
            return Err(RestError::new(400, "PGRST204", message));
        }
        if self.asked.rows.limit.is_some() || self.asked.rows.offset > 0 {
            return Err(refuse("a range").hint("select the rows with a filter"));
        }
        if self.action != AccessOperation::Insert && !self.asked.is_filtered {
            let verb = self.action.name().to_uppercase();
            let message = format!("{verb} requires a WHERE clause: add a filter");
            return Err(RestError::new(400, sqlstate::CARDINALITY_VIOLATION.as_str(), message));
        }
        let mut builder = QueryBuilder::new(catalog, &self.asked, caller);
        builder.parameters = std::mem::take(parameters);
        let (filter, selection) = builder.build_for_view_write(&source, WRITTEN)?;
        *parameters = builder.parameters;
        let (view, alias) = (&source.sql_name, quote_name(name));
        let rows = format!(
            "jsonb_populate_recordset(null::{view}, \
             current_setting('{WRITTEN_ROWS_SETTING}')::jsonb) {GIVEN}"
        );
        let prefix = if self.action == AccessOperation::Insert {
            String::new()
        } else {
            format!("{alias}.")
        };
        let is_table = catalog.get(name).is_some();
        let returned = if is_table { self.list_returned_columns(&source, &prefix) } else { None };
        let returned = returned.unwrap_or_else(|| format!("{prefix}*"));
        let returning =
            if self.returns_rows() { format!(" returning {returned}") } else { String::new() };
        let write = match self.action {
            AccessOperation::Insert => {
                let (names, conflict) =
                    (list_names(columns), self.render_conflict(catalog, &source));
                let target = if columns.is_empty() { String::new() } else { format!("({names})") };
                format!(
                    "insert into {view} {target} select {names} from {rows} where true\
                     {conflict}{returning}"
                )
            }
            AccessOperation::Update if columns.is_empty() => {
                format!("select {returned} from {view} as {alias} where false")
            }
            AccessOperation::Update => {
                let assignments = self.render_assignments(GIVEN);
                format!(
                    "update {view} as {alias} set {assignments} from {rows} \
                     where {filter}{returning}"
                )
            }
            _ => format!("delete from {view} as {alias} where {filter}{returning}"),
        };
        let statement = if self.returns_rows() {
            format!("with {WRITTEN} as ({write}) {selection}")
        } else {
            write
        };
        Ok((statement, builder.embedded_tables))
    }

    async fn respond(
        &self,
        state: &ApiState,
        name: &str,
        outcome: SqlOutcome,
    ) -> Result<Response, RestFailure> {
        let (text, count, _) = read_page(outcome.results.results)?;
        let status = match self.action {
            AccessOperation::Insert => StatusCode::CREATED,
            _ if self.returns_rows() => StatusCode::OK,
            _ => StatusCode::NO_CONTENT,
        };
        let mut response = if self.returns_rows() {
            let form = self.preferences.form;
            let types = CsvTypes::of_relation(state, form, name, &self.asked.items);
            respond_with_rows(state, status, (text, count), form, &types).await?
        } else {
            status.into_response()
        };
        let counted = (self.preferences.count != CountMode::None).then_some(count as u64);
        response.headers_mut().insert(header::CONTENT_RANGE, content_range(0, count, counted));
        Ok(outcome.at.add_to(response))
    }
}

/// Renders an `UPDATE` of `columns`, or a `DELETE`, that matches no row of the table `name`.
/// Returns `None` for an update without columns, for which PostgREST runs no write.
pub(crate) fn render_empty_write(
    catalog: &Catalog,
    name: &str,
    action: AccessOperation,
    columns: &[&str],
) -> Option<String> {
    let source = RowSource::find(catalog, name)?;
    let table = &source.sql_name;
    if action == AccessOperation::Delete {
        return Some(format!("delete from {table} where false"));
    }
    let names = source.row_type.fields().iter().map(|(name, _)| name.as_str());
    let assigned = names.filter(|name| columns.contains(name));
    let assignments: Vec<_> = assigned.map(|it| format!("{} = default", quote_name(it))).collect();
    if assignments.is_empty() {
        return None;
    }
    Some(format!("update {table} set {} where false", assignments.join(", ")))
}

/// Responds to a write to the view `name`.
pub(crate) async fn write_view(
    state: &ApiState,
    caller: &Caller,
    (name, action): (&str, AccessOperation),
    parts: Parts,
    body: Body,
) -> Result<Response, RestFailure> {
    if action != AccessOperation::Insert {
        caller.meter().mark_write_by_filter();
    }
    let (mut asked, preferences) =
        (UrlQuery::parse(&parts)?, RequestPreferences::of(&parts.headers));
    resolve_embedded(&state.catalog(), get_schema(&parts), &mut asked.items)?;
    check_aggregates(&state.catalog(), &asked.items, || AggregateSource::Sql)?;
    let body = read_body(state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let mut write = ViewWrite { action, asked, preferences, given: GivenRows::default() };
    if action != AccessOperation::Delete {
        let json = convert_body(state, name, action, &parts.headers, body.bytes.clone()).await?;
        write.given = write.read_rows(&json)?;
    }
    if state.catalog().get(name).is_some() {
        let mut operations = vec![action];
        if preferences.resolution == Some(ConflictResolution::Merge) {
            operations.push(AccessOperation::Update);
        }
        caller.meter().count_sql_write(name, &operations, write.given.count)?;
    }
    let mut parameters = QueryParameters::starting_at(1);
    let (statement, tables) = write.render(&state.catalog(), caller, name, &mut parameters)?;
    check_readable(state, caller, &tables).await?;
    let path = format!("/{}", split_name(&state.catalog(), name).1);
    let time_zone = find_time_zone(&parts.headers);
    let mut settings = describe_request(caller, &parts, &path, time_zone);
    settings.push((WRITTEN_ROWS_SETTING.to_owned(), std::mem::take(&mut write.given.json)));
    let sql = proto::RunSql {
        statements: vec![statement],
        parameters: parameters.into_values(),
        settings: settings.into_iter().collect(),
        is_generated: true,
        expects_one_row: write.is_single(),
        affected_rows_max: preferences.affected_max,
        ..Default::default()
    };
    let idempotency = build_idempotency_key(&parts, &body.bytes)?;
    let request = SqlRequest { mode: SqlMode::Writing, idempotency, ..SqlRequest::new(sql) };
    let outcome = run_sql(state, caller, request).await?;
    write.respond(state, name, outcome).await.map_err(RestFailure::after_write)
}
