//! Inserts and upserts: rows that are there already are updated, or left as they are.

use std::collections::BTreeSet;

use aerodb_engine::InCollection;
use aerodb_engine::json::Value;
use aerodb_engine::prepare;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::list_key_columns;
use aerodb_proto::OnConflict;
use axum::response::Response;
use http::StatusCode;

use super::{ROUNDS_MAX, RowWrite, set};
use crate::embed::query;
use crate::embedded_order::{date_time_fields, list_sql_columns};
use crate::error::{RestError, RestFailure};
use crate::request::ConflictResolution;
use crate::row_keys::{RowKey, RowKeys, existing};
use crate::rows::DocumentRow;
use crate::written_rows::WrittenRows;
use aerodb_api_http::error::{Code, Problem};

impl RowWrite<'_> {
    /// Inserts the rows of the body, or updates those that are there.
    pub(super) async fn insert(&self, body: Value) -> Result<Response, RestFailure> {
        let rows = match body {
            Value::Array(rows) => rows,
            row => vec![row],
        };
        let rows = rows.into_iter().map(|row| self.named(row));
        let rows = rows.map(|row| self.build_document(row));
        let rows: Vec<Value> = rows.collect::<Result<_, _>>()?;
        let Some(resolution) = self.preferences.resolution else {
            self.check(rows.len())?;
            if rows.is_empty() {
                return self.answer(StatusCode::CREATED, WrittenRows::none(0)).await;
            }
            let operations = rows.into_iter().map(|row| self.insertion(row)).collect();
            let written = self.transact(operations, 0).await?;
            return self.answer(StatusCode::CREATED, written).await;
        };
        let columns = self.query.on_conflict.clone().filter(|columns| !columns.is_empty());
        if let Some(primary_key) = &self.sql_key {
            let columns =
                columns.or_else(|| self.find_key_columns()).unwrap_or_else(|| primary_key.clone());
            return self.upsert_sql_rows(rows, columns, resolution).await;
        }
        let columns = columns.unwrap_or_else(|| vec!["id".to_owned()]);
        let columns = columns.iter().map(|column| self.types.stored_path(column).to_owned());
        let columns: Vec<String> = columns.collect();
        let rows = self.with_default_keys(rows, &columns)?;
        let rows = each_once(rows, &columns, resolution)?;
        let mut known = None;
        for round in 1.. {
            let keys: RowKeys = rows.iter().filter_map(|row| RowKey::of(row, &columns)).collect();
            let is_ignored = resolution == ConflictResolution::Ignore;
            let (read, existing) =
                existing(self.state, self.caller, self.collection, &columns, keys, is_ignored)
                    .await?;
            let mut operations = Vec::new();
            for row in &rows {
                let found = RowKey::of(row, &columns).and_then(|key| existing.get(&key));
                match (found, resolution) {
                    (Some(_), ConflictResolution::Ignore) => {}
                    (Some(id), ConflictResolution::Merge) => {
                        operations.push(self.operation("patch", Some(id), "patch", set(row)?))
                    }
                    (None, _) => operations.push(self.insertion(row.clone())),
                }
            }
            let checked = self.check(operations.len());
            if operations.is_empty() || checked.is_err() {
                // An earlier attempt may have written the rows that are there.
                if let Some(written) = self.repeated().await? {
                    return self.answer(written.upsert_status(resolution), written).await;
                }
                checked?;
                let written = WrittenRows::none(read);
                return self.answer(written.upsert_status(resolution), written).await;
            }
            // An update of a row that has changed meanwhile is as right as before.
            match self.transact(operations, 0).await {
                // What stands in the way is no row that another client has written meanwhile if the
                // same ones are there as before.
                Err(RestFailure::Problem(problem))
                    if is_race(&problem)
                        && round < ROUNDS_MAX
                        && known.as_ref() != Some(&existing) =>
                {
                    known = Some(existing);
                }
                done => {
                    let written = done?;
                    return self.answer(written.upsert_status(resolution), written).await;
                }
            }
        }
        Err(Problem::internal("the retry loop of an insert exited unexpectedly").into())
    }

    /// The document for `row`. Its ID is absent if the default applies.
    fn build_document(&self, row: Value) -> Result<Value, RestFailure> {
        let document = self.types.row_to_document(row);
        let has_null_key = self.has_null_key(&document);
        let mut document = with_text_id(document, self.sql_key.is_some())?;
        if has_null_key && let Value::Object(members) = &mut document {
            members.push(("id".to_owned(), Value::Null));
        }
        Ok(document)
    }

    /// The columns of the primary key, also if a unique index stands for it.
    fn find_key_columns(&self) -> Option<Vec<String>> {
        let catalog = self.state.catalog();
        catalog.get(self.collection)?.sql_table.as_deref().map(list_key_columns)
    }

    /// Upserts into a SQL table. The leader finds the existing rows, because a default or a trigger
    /// can provide the values of `columns`.
    async fn upsert_sql_rows(
        &self,
        rows: Vec<Value>,
        columns: Vec<String>,
        resolution: ConflictResolution,
    ) -> Result<Response, RestFailure> {
        let fields = columns.iter().map(|column| self.types.stored_path(column).to_owned());
        let fields: Vec<String> = fields.collect();
        let rows = if fields.is_empty() { rows } else { each_once(rows, &fields, resolution)? };
        self.check(rows.len())?;
        let written = if rows.is_empty() {
            WrittenRows::none(0)
        } else {
            let operations = rows.into_iter().map(|row| self.insertion(row)).collect();
            let ignores_duplicates = resolution == ConflictResolution::Ignore;
            let on_conflict = OnConflict { columns, ignores_duplicates };
            self.transact_on_conflict(operations, 0, Some(on_conflict)).await?
        };
        self.answer(written.upsert_status(resolution), written).await
    }

    /// Applies `order`, `offset` and `limit` to the rows that an insert returns.
    pub(super) fn select_inserted(
        &self,
        mut rows: Vec<DocumentRow>,
    ) -> Result<Vec<DocumentRow>, RestFailure> {
        let selection = &self.query.rows;
        if let Some(order) = selection.order.as_deref() {
            let date_times = date_time_fields(self.state, self.collection);
            let order = query(&[], Some(order), &self.types, Vec::new())?.order;
            let columns = list_sql_columns(self.state, self.collection);
            let order = order.comparing_date_times(&date_times).with_column_types(&columns);
            let mut sorted = Vec::with_capacity(rows.len());
            for row in rows {
                let key = order.key(&row.parsed()?);
                let key =
                    key.map_err(|error| Problem::new(Code::InvalidOrder, error.to_string()))?;
                sorted.push(((key, row.id()), row));
            }
            sorted.sort_by(|(a, _), (b, _)| order.compare(a, b));
            rows = sorted.into_iter().map(|(_, row)| row).collect();
        }
        let limit = selection.limit.unwrap_or(usize::MAX);
        Ok(rows.into_iter().skip(selection.offset).take(limit).collect())
    }

    /// `rows` with the defaults of `columns`, by which rows that are there are found. As in SQL, a
    /// default counts before that is looked for. Columns that the request names have none, as in
    /// [`RowWrite::insertion`].
    fn with_default_keys(
        &self,
        rows: Vec<Value>,
        columns: &[String],
    ) -> Result<Vec<Value>, RestFailure> {
        let catalog = self.state.catalog();
        let defaults = catalog.get(self.collection).and_then(|found| found.defaults.as_ref());
        let Some(defaults) = defaults else { return Ok(rows) };
        let defaults = prepare::body(&defaults.json, self.state.limits()).map_err(Problem::from)?;
        let named = self.query.columns.iter().flatten().filter(|_| !self.preferences.has_defaults);
        let named: Vec<&str> = named.map(|name| self.types.stored_path(name)).collect();
        let columns = columns.iter().filter(|column| !named.contains(&column.as_str()));
        let columns: Vec<String> = columns.cloned().collect();
        let user = self.caller.user_id();
        Ok(rows.into_iter().map(|row| with_defaults(row, &columns, &defaults, user)).collect())
    }
}

/// `row` with the default of each of `columns` that it lacks, if that is the user or a value.
fn with_defaults(row: Value, columns: &[String], defaults: &Value, user: Option<&str>) -> Value {
    let Value::Object(mut members) = row else { return Value::Null };
    for column in columns {
        if members.iter().any(|(name, _)| name == column) {
            continue;
        }
        let value = match defaults.get(column) {
            Some(Value::String(text)) if text == "$auth.uid" => user.map(Value::from),
            Some(Value::String(text)) if text.starts_with('$') => None,
            found => found.cloned(),
        };
        members.extend(value.map(|value| (column.clone(), value)));
    }
    Value::Object(members)
}

/// The rows of an upsert, those with one key once.
fn each_once(
    rows: Vec<Value>,
    columns: &[String],
    resolution: ConflictResolution,
) -> Result<Vec<Value>, RestFailure> {
    let (mut met, mut once) = (BTreeSet::new(), Vec::with_capacity(rows.len()));
    for row in rows {
        let is_new = RowKey::of(&row, columns).is_none_or(|key| met.insert(key));
        match (is_new, resolution) {
            (true, _) => once.push(row),
            (false, ConflictResolution::Ignore) => {}
            (false, ConflictResolution::Merge) => {
                return Err(RestError::new(
                    400,
                    sqlstate::CARDINALITY_VIOLATION.as_str(),
                    "ON CONFLICT DO UPDATE command cannot affect row a second time",
                )
                .hint("two rows in the request have the same key: remove one of them")
                .into());
            }
        }
    }
    Ok(once)
}

/// Whether a write failed only because another client wrote first.
fn is_race(problem: &Problem) -> bool {
    matches!(
        problem.code(),
        Code::Conflict | Code::AlreadyExists | Code::UniqueViolation | Code::NotFound
    )
}

/// The row with its id as text: ids of documents are strings.
fn with_text_id(row: Value, is_sql_table: bool) -> Result<Value, RestFailure> {
    let Value::Object(mut members) = row else {
        return Err(RestError::new(400, "PGRST102", "each row must be a JSON object").into());
    };
    if let Some(at) = members.iter().position(|(name, _)| name == "id") {
        match &members[at].1 {
            Value::Null => drop(members.remove(at)),
            Value::Bool(_) | Value::Float(_) if !is_sql_table => {}
            Value::Bool(_)
            | Value::Int(_)
            | Value::UInt(_)
            | Value::Float(_)
            | Value::Decimal(_) => {
                members[at].1 =
                    Value::String(String::from_utf8(members[at].1.to_bytes()).unwrap_or_default());
            }
            _ => {}
        }
    }
    Ok(Value::Object(members))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_an_upsert_have_their_defaults() {
        let read = |text: &str| prepare::body(text.as_bytes(), &Default::default()).unwrap();
        let defaults = read(r#"{"owner":"$auth.uid","kind":"a","at":"$now"}"#);
        let columns = ["owner", "kind", "at"].map(str::to_owned);
        for (row, expected) in [
            (r#"{"n":1}"#, r#"{"n":1,"owner":"ann","kind":"a"}"#),
            (r#"{"owner":null,"kind":"b"}"#, r#"{"owner":null,"kind":"b"}"#),
        ] {
            let filled = with_defaults(read(row), &columns, &defaults, Some("ann"));
            assert_eq!(String::from_utf8(filled.to_bytes()).unwrap(), expected);
        }
    }
}
