//! Inserts, upserts, updates and deletes of rows. Each request is one transaction: all rows change,
//! or none.
//!
//! Where the documents of a collection are known only after a read (a filter, `on_conflict`), the
//! transaction names the revision that was read. If a row has changed since, nothing is written and
//! the request reads again.
//!
//! What can refuse a request is checked before it writes: a client takes an error for a write that
//! did not happen.

mod filtered;
mod inserts;
mod json_columns;
mod key_updates;
mod null_keys;
mod preparation;
mod privileges;
mod refusals;
mod responses;
mod rules;
mod transactions;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::Value;
use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use proto::bulk_write::Action;

use self::preparation::{has_statement_triggers, is_sql_write};
use super::error::{RestError, RestFailure};
use super::profiles::attach_request;
use super::profiles::resolve_relation;
use super::request::{RequestPreferences, RowFormat, UrlQuery};
use super::rows::DocumentRow;
use super::sql_queries::{WrittenRowsQuery, write_view};
use aerodb_api_core::access::WriteScope;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::request::path::{CollectionPath, RelationPath};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::{DocumentShape, ProblemResponses};

/// How often a write reads again because rows changed meanwhile.
const ROUNDS_MAX: usize = 20;

/// Inserts a row or an array of rows. Existing rows are updated with `Prefer:
/// resolution=merge-duplicates` and skipped with `resolution=ignore-duplicates`. `on_conflict`
/// lists the columns that identify duplicates; the default is `id`.
#[utoipa::path(
    post, path = "/rest/v1/{collection}", tag = "rest", operation_id = "insertRows",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("select" = Option<String>, Query, description = "Columns to return"),
        ("on_conflict" = Option<String>, Query, description = "Columns of the unique index that detects duplicates"),
        ("Prefer" = Option<String>, Header, description = "`return=representation`, `resolution=merge-duplicates` or `resolution=ignore-duplicates`"),
    ),
    request_body(content((DocumentShape = "application/json"), (String = "text/csv"))),
    responses((status = 201, body = Vec<DocumentShape>), (status = 200, description = "All rows already existed and were merged"), ProblemResponses)
)]
pub(super) async fn insert(
    State(state): State<ApiState>,
    caller: Caller,
    RelationPath(name): RelationPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let caller = attach_request(&state.catalog(), caller, &parts, &name);
    let action = AccessOperation::Insert;
    if is_sql_write(&state, &caller, &name, action).await.map_err(|it| it.for_caller(&caller))? {
        let written =
            Box::pin(write_view(&state, &caller, (name.as_str(), action), parts, body)).await;
        return written.map_err(|failure| failure.for_caller(&caller));
    }
    let parts_for_triggers = has_statement_triggers(&state, &name).then(|| Box::new(parts.clone()));
    let begun = RowWrite::begin(&state, &caller, &name, action, parts, body).await;
    let mut write = begun.map_err(|failure| failure.for_caller(&caller))?;
    // A native transaction cannot be empty, so an insert without rows fires its triggers as SQL.
    if let Some(mut parts) = parts_for_triggers
        && matches!(&write.body, Value::Array(rows) if rows.is_empty())
    {
        // The original body may have been CSV.
        parts.headers.remove(http::header::CONTENT_TYPE);
        parts.headers.remove(http::header::CONTENT_LENGTH);
        let writing = Box::pin(write_view(
            &state,
            &caller,
            (name.as_str(), action),
            *parts,
            Body::from("[]"),
        ));
        return writing.await.map_err(|failure| failure.for_caller(&caller));
    }
    // Moved and not cloned: parsed rows take up to sixteen times the memory of their text.
    let rows = std::mem::replace(&mut write.body, Value::Null);
    write.insert(rows).await.map_err(|failure| {
        // Error messages quote the row.
        write.body = prepare::body(&write.text, &write.build_limits()).unwrap_or(Value::Null);
        write.in_words(failure)
    })
}

/// Updates the rows that match the filters. Each column in the body replaces the stored value.
#[utoipa::path(
    patch, path = "/rest/v1/{collection}", tag = "rest", operation_id = "updateRows",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("select" = Option<String>, Query, description = "Columns to return"),
        ("Prefer" = Option<String>, Header, description = "`return=representation`; `handling=strict,max-affected=5`"),
    ),
    request_body = DocumentShape,
    responses((status = 204, description = "Success; no rows are returned"), (status = 200, body = Vec<DocumentShape>), ProblemResponses)
)]
pub(super) async fn update(
    State(state): State<ApiState>,
    caller: Caller,
    RelationPath(name): RelationPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let caller = attach_request(&state.catalog(), caller, &parts, &name);
    let action = AccessOperation::Update;
    if is_sql_write(&state, &caller, &name, action).await.map_err(|it| it.for_caller(&caller))? {
        let written =
            Box::pin(write_view(&state, &caller, (name.as_str(), action), parts, body)).await;
        return written.map_err(|failure| failure.for_caller(&caller));
    }
    let begun = RowWrite::begin(&state, &caller, &name, action, parts, body).await;
    let mut write = begun.map_err(|failure| failure.for_caller(&caller))?;
    let row = write.with_nulls(write.named(write.body.clone()), |_| true);
    let document = write.types.row_to_document(row);
    write.assigned_id = write.find_assigned_id(&document)?;
    let patch = set(&document)?;
    let assigned = (&patch, write.assigned_id.is_some());
    crate::column_privileges::check_assigned(&state, &caller, &name, assigned)
        .map_err(|problem| write.in_words(problem.into()))?;
    let all =
        prepare::patch_many(&patch.to_bytes(), &write.build_limits()).map_err(Problem::from)?;
    let change =
        |row: &DocumentRow| write.operation("patch", Some(&row.id()), "patch", patch.clone());
    let changed = write.selected(Action::Patch(all), change).await;
    changed.map_err(|failure| write.in_words(failure))
}

/// Deletes the rows that match the filters.
#[utoipa::path(
    delete, path = "/rest/v1/{collection}", tag = "rest", operation_id = "deleteRows",
    security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("select" = Option<String>, Query, description = "Columns to return"),
        ("Prefer" = Option<String>, Header, description = "`return=representation`; `handling=strict,max-affected=5`"),
    ),
    responses((status = 204, description = "Success; no rows are returned"), (status = 200, body = Vec<DocumentShape>), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    RelationPath(name): RelationPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let caller = attach_request(&state.catalog(), caller, &parts, &name);
    let action = AccessOperation::Delete;
    if is_sql_write(&state, &caller, &name, action).await.map_err(|it| it.for_caller(&caller))? {
        let written =
            Box::pin(write_view(&state, &caller, (name.as_str(), action), parts, body)).await;
        return written.map_err(|failure| failure.for_caller(&caller));
    }
    let begun = RowWrite::begin(&state, &caller, &name, action, parts, body).await;
    let write = begun.map_err(|failure| failure.for_caller(&caller))?;
    let change = |row: &DocumentRow| write.operation("delete", Some(&row.id()), "", Value::Null);
    let deleted = write.selected(Action::Delete(true), change).await;
    deleted.map_err(|failure| write.in_words(failure))
}

/// A write that is under way.
struct RowWrite<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    collection: &'a str,
    /// What the request does.
    action: AccessOperation,
    scope: WriteScope,
    types: TableSchema,
    query: UrlQuery,
    preferences: RequestPreferences,
    body: Value,
    /// The body as it was sent.
    text: Bytes,
    /// Whether `body` has the values of `json` columns as they were sent.
    keeps_json_text: bool,
    /// The columns that have a default, or that a trigger may fill.
    defaults: Vec<String>,
    /// The primary key of a table that has SQL columns.
    sql_key: Option<Vec<String>>,
    /// The value that an update gives the single-column primary key of such a table.
    assigned_id: Option<String>,
    /// Set if the selection of the returned rows needs SQL.
    sql_embedding: Option<WrittenRowsQuery>,
    key: Option<proto::IdempotencyKey>,
}

impl RowWrite<'_> {
    /// The limits for the rows of this table.
    fn build_limits(&self) -> Limits {
        let limits = self.state.limits();
        Limits {
            transaction_operations_max: self.count_rows_max(),
            allows_any_nested_names: self.sql_key.is_some(),
            keeps_digits: self.sql_key.is_some(),
            keeps_verbatim: self.keeps_json_text,
            ..limits.clone()
        }
    }

    /// The rows that the request can write by one operation each. The operations of an update or
    /// a delete must fit in one command.
    fn count_rows_max(&self) -> usize {
        /// The size of an operation besides its collection and its patch, with a UUID as its ID.
        const OPERATION_BYTES: usize = 56;
        let limits = self.state.limits();
        let rows_max = preparation::find_rows_max(self.state, self.caller);
        if self.action == AccessOperation::Insert {
            return rows_max;
        }
        let bytes = OPERATION_BYTES + self.collection.len() + self.text.len();
        let fitting = rows_max.min(limits.command_bytes_max / bytes);
        fitting.max(limits.bulk_documents_max)
    }

    /// Whether the answer has the rows that were written.
    fn returns_rows(&self) -> bool {
        self.preferences.returns_rows || self.is_single()
    }

    /// Whether the answer is one row, not a list.
    fn is_single(&self) -> bool {
        matches!(self.preferences.form, RowFormat::Object { .. })
    }

    /// A row of the body with the columns that the request names, or with all.
    fn named(&self, row: Value) -> Value {
        match (&self.query.columns, row) {
            (Some(columns), Value::Object(mut members)) => {
                members.retain(|(name, _)| columns.contains(name));
                Value::Object(members)
            }
            (_, row) => row,
        }
    }

    /// `row` with null in the named columns that it lacks, of those that are `wanted`.
    fn with_nulls(&self, mut row: Value, wanted: impl Fn(&String) -> bool) -> Value {
        if let Value::Object(members) = &mut row {
            for name in self.query.columns.iter().flatten().filter(|name| wanted(name)) {
                // An insert completes a document, and an update a row.
                let is_document = self.action == AccessOperation::Insert;
                let name = if is_document && self.types.stored_path(name) != "id" {
                    self.types.stored_path(name)
                } else {
                    name.as_str()
                };
                if !members.iter().any(|(known, _)| known == name) {
                    members.push((name.to_owned(), Value::Null));
                }
            }
        }
        row
    }

    /// The insert of a document. Clients name the columns of all rows: what one of them lacks is
    /// null, not the default, unless they say otherwise.
    fn insertion(&self, row: Value) -> Value {
        let is_wanted =
            |name: &String| !self.preferences.has_defaults && self.defaults.contains(name);
        self.operation("insert", None, "document", self.with_nulls(row, is_wanted))
    }

    /// An operation as `/transactions` takes it.
    fn operation(&self, op: &str, id: Option<&str>, member: &str, value: Value) -> Value {
        let text = |text: &str| Value::String(text.to_owned());
        let mut members = vec![("op", text(op)), ("collection", text(self.collection))];
        members.extend(id.map(|id| ("id", text(id))));
        if !member.is_empty() {
            members.push((member, value));
        }
        Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    fn check(&self, rows: usize) -> Result<(), RestFailure> {
        if let Some(max) = self.preferences.affected_max.filter(|max| rows as u64 > *max) {
            let details = format!("The query affects {rows} rows, but the limit is {max}");
            return Err(too_many_affected().details(details).into());
        }
        self.check_single(rows)
    }

    /// Refuses another number of rows than one for an answer that is one row.
    fn check_single(&self, rows: usize) -> Result<(), RestFailure> {
        match self.is_single() && rows != 1 {
            true => Err(RestError::not_single(rows).into()),
            false => Ok(()),
        }
    }
}

fn too_many_affected() -> RestError {
    let message = "Query result exceeds max-affected preference constraint";
    RestError::new(400, "PGRST124", message)
}

/// The update that replaces the columns of `row` whole, and stores null as such.
fn set(row: &Value) -> Result<Value, RestFailure> {
    let Value::Object(members) = row else {
        return Err(
            RestError::new(400, "PGRST102", "an update must be a JSON object of columns").into()
        );
    };
    let members: Vec<_> = members
        .iter()
        .filter(|(name, _)| name != "id" && !name.starts_with('_'))
        .cloned()
        .collect();
    Ok(match members.is_empty() {
        true => Value::Object(Vec::new()),
        false => Value::Object(vec![("$set".to_owned(), Value::Object(members))]),
    })
}
