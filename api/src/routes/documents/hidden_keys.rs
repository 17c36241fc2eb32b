//! Inserts for a role whose column privileges hide the primary key. The outcomes and refusals of
//! document writes contain IDs, so such an insert runs as SQL and returns no document.

use std::collections::BTreeSet;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::interpreter::catalog::names::quote_always;
use aerodb_proto as proto;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use serde_json::Value;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::read_body;
use aerodb_api_core::request::idempotency;
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The size of the rows of one request.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The setting through which the statement receives the rows.
const ROWS_SETTING: &str = "request.written_rows";

/// The quoted name of the table in `collection`, if its key is hidden from `caller`.
pub(super) fn find_table(state: &ApiState, caller: &Caller, collection: &str) -> Option<String> {
    if !caller.is_bound_by_policies() {
        return None;
    }
    let catalog = state.catalog();
    let found = catalog.get(collection).filter(|found| caller.is_key_hidden(found))?;
    // Unlike the API, SQL can reach the tables of schemas that are not exposed.
    let mapped = catalog.sql().table(found.id).filter(|mapped| !mapped.is_internal)?;
    let table = &mapped.table.definition;
    Some(format!("{}.{}", quote_always(&table.schema), quote_always(&table.name)))
}

/// The quoted fields of `rows`, unless they are not objects with the same fields.
fn list_columns(rows: &[Value]) -> Option<String> {
    let list_fields = |row: &Value| {
        Some(row.as_object()?.keys().map(|name| quote_always(name)).collect::<BTreeSet<_>>())
    };
    let first = list_fields(rows.first()?)?;
    let is_uniform = rows.iter().all(|row| list_fields(row).as_ref() == Some(&first));
    is_uniform.then(|| Vec::from_iter(first).join(", "))
}

/// Inserts the rows in `body` into `table`, which is the result of [`find_table`].
pub(super) async fn insert(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    table: &str,
    parts: &Parts,
    body: Body,
) -> Result<Response, Problem> {
    require_json(&parts.headers)?;
    let body = read_body(state, &parts.headers, body, BODY_BYTES_MAX).await?;
    // The statement gets the text, which has all digits of the numbers.
    let text = String::from_utf8_lossy(&body.bytes);
    let (rows, json) = match serde_json::from_str::<Value>(&text).unwrap_or_default() {
        Value::Array(rows) => (rows, text.into_owned()),
        row => (vec![row], format!("[{text}]")),
    };
    let columns = list_columns(&rows).ok_or_else(|| {
        Problem::new(
            Code::BadRequest,
            "expected a JSON object, or an array of objects with the same fields",
        )
    })?;
    caller.meter().count_sql_write(collection, &[AccessOperation::Insert], rows.len() as u64)?;

    // Empty objects insert the defaults, and an empty column list would be a syntax error.
    let target = if columns.is_empty() { String::new() } else { format!("({columns})") };
    let statement = format!(
        "insert into {table} {target} select {columns} from \
         jsonb_populate_recordset(null::{table}, current_setting('{ROWS_SETTING}')::jsonb) given"
    );
    let sql = proto::RunSql {
        statements: vec![statement],
        settings: [(ROWS_SETTING.to_owned(), json)].into(),
        is_generated: true,
        ..Default::default()
    };
    let idempotency = idempotency::with_query(parts, &body.bytes)?;
    let request = SqlRequest { mode: SqlMode::Writing, idempotency, ..SqlRequest::new(sql) };
    let outcome = run_sql(state, caller, request).await?;
    Ok(outcome.at.add_to(StatusCode::CREATED.into_response()))
}
