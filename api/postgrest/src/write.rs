//! Inserts, upserts, updates and deletes of rows. Each request is one transaction: all rows change,
//! or none.
//!
//! Where the rows are known only after a read (a filter, `on_conflict`), the transaction names the
//! revision that was read. If a row has changed since, nothing is written and the request reads
//! again.
//!
//! What can refuse a request is checked before it writes: a client takes an error for a write that
//! did not happen.

mod inserts;
mod key_updates;
mod privileges;
mod refusals;
mod rules;

use std::collections::BTreeSet;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::{Value, count_values};
use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::request::Parts;
use http::{StatusCode, header};
use proto::bulk_write::Action;

use self::privileges::list_other_privileges;
use super::aggregates::RowGroups;
use super::embed::{Embedder, FETCHED_MAX, query, query_time};
use super::embedding_budget::EMBEDDED_BYTES_MAX;
use super::error::{RestError, RestFailure};
use super::grouped_rows::array;
use super::json_text::JsonText;
use super::profiles::{build_idempotency_key, get_schema, resolve_embedded, resolve_relation};
use super::query_checks::check_filters;
use super::read::{content_range, with_table};
use super::request::{ROWS_MAX, RequestPreferences, RowFormat, RowSelection, UrlQuery};
use super::row_formats::respond_with_rows;
use super::rows::{DocumentRow, OBJECT_TYPE, check_columns};
use super::sql_views::WrittenRowsQuery;
use super::stored_queries::StoredQuery;
use super::written_rows::WrittenRows;
use aerodb_api_core::access::{
    BulkSelection, CallerWriter, DocumentReader, WriteScope, authorize_table_write, new_id,
};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::{
    self, SelectItem, TableSchema, has_aggregates, with_own_count,
};
use aerodb_api_core::request::body;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::{DocumentShape, ProblemResponses};
use aerodb_api_http::response::{self, ReadRevision};

/// How often a write reads again because rows changed meanwhile.
const ROUNDS_MAX: usize = 20;
/// Bytes of an argument in a command that an error names.
const ARGUMENT_BYTES_MAX: usize = 1_000;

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
    request_body = DocumentShape,
    responses((status = 201, body = Vec<DocumentShape>), (status = 200, description = "All rows already existed and were merged"), ProblemResponses)
)]
pub(super) async fn insert(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let begun = RowWrite::begin(&state, &caller, &name, AccessOperation::Insert, parts, body).await;
    let mut write = begun.map_err(|failure| failure.for_caller(&caller))?;
    // Moved and not cloned: parsed rows take up to sixteen times the memory of their text.
    let rows = std::mem::replace(&mut write.body, Value::Null);
    write.insert(rows).await.map_err(|failure| {
        // Error messages quote the row.
        write.body = prepare::body(&write.text, state.limits()).unwrap_or(Value::Null);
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
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let begun = RowWrite::begin(&state, &caller, &name, AccessOperation::Update, parts, body).await;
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
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, RestFailure> {
    let (mut parts, body) = request.into_parts();
    let name = resolve_relation(&state, &caller, &mut parts, name).await?;
    let begun = RowWrite::begin(&state, &caller, &name, AccessOperation::Delete, parts, body).await;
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
    /// The columns that have a default, or that a trigger may fill.
    defaults: Vec<String>,
    /// The primary key of a table that has SQL columns.
    sql_key: Option<Vec<String>>,
    /// The value that an update gives the single-column primary key of such a table.
    assigned_id: Option<String>,
    /// Set if the returned rows embed something that only SQL can relate to them.
    sql_embedding: Option<WrittenRowsQuery>,
    key: Option<proto::IdempotencyKey>,
}

impl<'a> RowWrite<'a> {
    async fn begin(
        state: &'a ApiState,
        caller: &'a Caller,
        collection: &'a str,
        action: AccessOperation,
        parts: Parts,
        body: Body,
    ) -> Result<Self, RestFailure> {
        if state.catalog().get(collection).is_none() {
            let is_query = StoredQuery::find(state, collection).await?.is_some();
            if crate::sql_views::is_view(&state.catalog(), collection) {
                return Err(crate::sql_views::refuse_write(collection, action.name()));
            }
            if is_query {
                return Err(read_only(collection, action));
            }
        }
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
        let body =
            body::read_body(state, &parts.headers, body, state.limits().command_bytes_max).await?;
        let key = build_idempotency_key(&parts, &body.bytes)?;
        let bytes = match action {
            AccessOperation::Delete if body.bytes.is_empty() => &b"{}"[..],
            _ if body.bytes.is_empty() => {
                return Err(RestError::new(400, "PGRST102", "Empty or invalid json")
                    .hint("the body must be a JSON object")
                    .into());
            }
            _ => &body.bytes,
        };
        check_size(bytes, action, state.limits())?;
        let text = body.bytes.clone();
        let body = prepare::body(bytes, state.limits()).map_err(Problem::from)?;
        let (types, defaults) = columns_of(state, collection, query.columns.is_some())?;
        check_named(collection, query.columns.as_deref().unwrap_or_default(), &types)?;
        let catalog = state.catalog();
        let table = catalog.get(collection).and_then(|found| found.sql_table.as_ref());
        let table = table.filter(|table| !table.columns.is_empty());
        if let Some(table) = table.filter(|_| action != AccessOperation::Delete) {
            check_sql_columns(collection, table, query.columns.as_deref(), &body)?;
        }
        let sql_key = table.map(|table| table.primary_key.clone());
        drop(catalog);
        query.items = with_own_count(std::mem::take(&mut query.items), &types);
        check_columns(&query.items, &types)?;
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
            defaults,
            sql_key,
            assigned_id: None,
            sql_embedding: None,
            key,
        };
        if write.returns_rows() {
            if write.sql_key.is_some() {
                let (catalog, asked) = (state.catalog(), &write.query);
                write.sql_embedding =
                    WrittenRowsQuery::plan(&catalog, caller, collection, asked, &parts)?;
            }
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

    /// The limits for the rows of this table.
    fn build_limits(&self) -> Limits {
        let limits = self.state.limits();
        Limits {
            // An insert can have as many rows as a change by filter.
            transaction_operations_max: limits.bulk_documents_max,
            allows_any_nested_names: self.sql_key.is_some(),
            ..limits.clone()
        }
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
                let name = if is_document && name == "id" {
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

    /// Does `operations`, all or none, if no document that they name has changed since
    /// `read_revision`.
    async fn transact(
        &self,
        operations: Vec<Value>,
        read_revision: u64,
    ) -> Result<WrittenRows, RestFailure> {
        self.transact_on_conflict(operations, read_revision, None).await
    }

    /// Like [`Self::transact`]. With `on_conflict`, the leader resolves the inserts' conflicts.
    async fn transact_on_conflict(
        &self,
        operations: Vec<Value>,
        read_revision: u64,
        on_conflict: Option<proto::OnConflict>,
    ) -> Result<WrittenRows, RestFailure> {
        let mut members = vec![("operations".to_owned(), Value::Array(operations))];
        if read_revision > 0 {
            members.push(("read_revision".to_owned(), Value::UInt(read_revision)));
        }
        let asked = Value::Object(members).to_bytes();
        let mut transaction = prepare::transaction(&asked, &mut new_id, &self.build_limits())
            .map_err(Problem::from)?;
        self.add_assigned_id(&mut transaction.operations)?;
        // One request is one SQL statement: no row may authorize another.
        let is_one_statement = true;
        // `RETURNING` and `ON CONFLICT` read the new row.
        let is_read_back = self.sql_key.is_some()
            && self.action != AccessOperation::Delete
            && (self.returns_rows() || on_conflict.is_some());
        let transaction =
            proto::Transaction { is_one_statement, on_conflict, is_read_back, ..transaction };
        let writer = CallerWriter {
            state: self.state,
            caller: self.caller,
            key: self.key.clone(),
            minimal: false,
        };
        let (revision, mut operated) = writer.transact(transaction).await?;
        if self.action == AccessOperation::Delete {
            // See `remembering`: a row that a trigger kept was read, but not deleted.
            let half = operated.len() / 2;
            let (reads, deletes) = operated.split_at_mut(half);
            for (read, _) in reads.iter_mut().zip(deletes).filter(|(_, it)| it.is_skipped) {
                read.document = None;
            }
        }
        let written = WrittenRows::of(revision, operated);
        // Only a repeated request is answered with versions that history no longer has.
        if self.key.is_none() || !written.is_incomplete() {
            return Ok(written);
        }
        let is_deleted = self.action == AccessOperation::Delete;
        let read = written.read_again(self.state, self.caller, self.collection, is_deleted).await;
        read.map_err(|problem| RestFailure::from(problem).after_write())
    }

    /// What an earlier attempt with the same `Idempotency-Key` has written, if one has. This one
    /// may not find the rows any more that it changed.
    async fn repeated(&self) -> Result<Option<WrittenRows>, RestFailure> {
        if self.key.is_none() {
            return Ok(None);
        }
        // No document has a new id: without an earlier attempt this is refused, and a refusal uses
        // no key up.
        let absent = self.operation("get", Some(&new_id()), "if_exists", Value::Bool(true));
        let written = match self.transact(vec![absent], 0).await {
            Err(RestFailure::Problem(problem))
                if matches!(
                    problem.code(),
                    Code::Conflict | Code::NotFound | Code::Forbidden | Code::Unauthorized
                ) =>
            {
                return Ok(None);
            }
            done => done?,
        };
        self.with_deleted(written).await.map(Some).map_err(RestFailure::after_write)
    }

    /// The answer to a repeated request, with the rows that it deleted. Where they were too many to
    /// be named in one transaction, they are those that the filters selected before and that were
    /// gone behind it.
    async fn with_deleted(&self, mut written: WrittenRows) -> Result<WrittenRows, RestFailure> {
        if self.action == AccessOperation::Delete && written.rows.is_empty() {
            let (_, rows) = self.rows(Some(written.revision - 1)).await?;
            let freshness =
                Freshness { mode: FreshnessMode::Linearizable, as_of: Some(written.revision) };
            let documents =
                DocumentReader::open_table(self.state, self.caller, freshness, self.collection)
                    .await?;
            let mut left = BTreeSet::new();
            let ids: Vec<String> = rows.iter().map(DocumentRow::id).collect();
            for ids in ids.chunks(FETCHED_MAX) {
                let found = documents.get_many(ids).await?;
                left.extend(found.into_iter().map(|document| DocumentRow::new(document).id()));
            }
            written.rows = rows.into_iter().filter(|row| !left.contains(&row.id())).collect();
        }
        Ok(written)
    }

    /// Changes the rows that the filters select: by `all`, or, where they are wanted, each by the
    /// operation that `change` makes for it.
    async fn selected(
        &self,
        all: Action,
        change: impl Fn(&DocumentRow) -> Value,
    ) -> Result<Response, RestFailure> {
        if !self.query.is_filtered {
            let name = if self.action == AccessOperation::Delete { "DELETE" } else { "UPDATE" };
            return Err(RestError::new(
                400,
                "21000",
                format!("{name} requires a WHERE clause: add a filter"),
            )
            .hint("`id=not.is.null` selects all rows")
            .into());
        }
        if let WriteScope::Nothing(revision) | WriteScope::Unread(revision) = self.scope {
            self.check(0)?;
            return self.answer(StatusCode::NO_CONTENT, WrittenRows::none(revision)).await;
        }
        let RowSelection { limit, offset, .. } = self.query.rows;
        // A bulk write takes a maximum of 0 as no maximum.
        let may_change_rows = self.preferences.affected_max != Some(0);
        // The leader would compare such IDs by code point.
        let has_id_range = self.types.has_text_id()
            && query(&self.query.rows.conditions, None, &self.types, Vec::new())?
                .filter
                .is_some_and(|filter| filter.has_text_id_range());
        let is_whole =
            limit.is_none() && offset == 0 && self.assigned_id.is_none() && !has_id_range;
        if !self.returns_rows() && is_whole && may_change_rows {
            return self.bulk(all).await;
        }
        for round in 1.. {
            let (read, rows) = self.rows(None).await?;
            let checked = self.check(rows.len());
            if rows.is_empty() || checked.is_err() {
                // An earlier attempt may have changed them already.
                if let Some(written) = self.repeated().await? {
                    return self.answer(StatusCode::NO_CONTENT, written).await;
                }
                checked?;
                return self.answer(StatusCode::NO_CONTENT, WrittenRows::none(read)).await;
            }
            let operations = self.remembering(&rows, rows.iter().map(&change).collect());
            match self.transact(operations, read).await {
                Err(RestFailure::Problem(problem))
                    if matches!(problem.code(), Code::Conflict | Code::NotFound)
                        && round < ROUNDS_MAX => {}
                done => {
                    let mut written = done?;
                    // Deleted rows are shown with their last values.
                    match self.action {
                        AccessOperation::Delete
                            if written.revision > read || written.skipped.contains(&true) =>
                        {
                            // The deletes are the last operations.
                            let first = written.skipped.len().saturating_sub(rows.len());
                            let is_deleted =
                                |at: usize| written.skipped.get(first + at) != Some(&true);
                            let deleted =
                                rows.into_iter().enumerate().filter(|(at, _)| is_deleted(*at));
                            written.rows = deleted.map(|(_, row)| row).collect();
                        }
                        _ => {
                            let answered = self.with_deleted(written).await;
                            written = answered.map_err(RestFailure::after_write)?;
                        }
                    }
                    return self.answer(StatusCode::NO_CONTENT, written).await;
                }
            }
        }
        Err(Problem::internal("the retry loop of a write exited unexpectedly").into())
    }

    /// The deletions `deletes` of `rows`, with a read of each before them: the answer that is kept
    /// for an `Idempotency-Key` names only documents that were read or written. Without them where
    /// one transaction cannot have so many.
    fn remembering(&self, rows: &[DocumentRow], deletes: Vec<Value>) -> Vec<Value> {
        let limits = self.state.limits();
        let bytes: usize = rows.iter().map(|row| row.document.len()).sum();
        if self.action != AccessOperation::Delete
            || self.key.is_none()
            || 2 * rows.len() > limits.transaction_operations_max
            || bytes > limits.transaction_bytes_max
        {
            return deletes;
        }
        let reads = rows.iter().map(|row| self.operation("get", Some(&row.id()), "", Value::Null));
        reads.chain(deletes).collect()
    }

    async fn bulk(&self, action: Action) -> Result<Response, RestFailure> {
        let documents = self.open(None).await?;
        let types = TableSchema::of(documents.collection());
        let revision = documents.at().revision;
        let mut embedder = Embedder::new(self.state, self.caller, revision, &self.query);
        let joined = embedder.inner_join_filters(self.collection, &self.query.items, "").await?;
        let filter =
            query(&self.query.rows.conditions, None, &types, joined)?.filter.unwrap_or_default();
        let text = filter.to_value().to_bytes().into();
        let max_affected = self.preferences.affected_max.unwrap_or(0);
        let which = BulkSelection { filter, text, max_affected, part: None };
        let writer = CallerWriter {
            state: self.state,
            caller: self.caller,
            key: self.key.clone(),
            minimal: true,
        };
        let done = match writer.bulk(self.collection, &which, action).await {
            Err(problem) if problem.code() == Code::TooManyAffected => {
                return Err(too_many_affected().details(problem.detail()).into());
            }
            Err(problem) if problem.code() == Code::TooLarge => {
                return Err(self.too_large(problem.detail(), &which.filter).into());
            }
            done => done?,
        };
        let counted = (self.preferences.count != Default::default()).then_some(done.matched);
        let mut response = StatusCode::NO_CONTENT.into_response();
        response.headers_mut().insert(header::CONTENT_RANGE, content_range(0, 0, counted));
        Ok(ReadRevision::revision(done.revision).add_to(response))
    }

    /// The documents that the caller may read and change in this way, now or at a former revision.
    async fn open(&self, as_of: Option<u64>) -> Result<DocumentReader<'a>, Problem> {
        let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of };
        DocumentReader::open_for(self.state, self.caller, freshness, self.collection, self.action)
            .await
    }

    /// The rows that the filters select, and the revision that they were read at.
    async fn rows(&self, as_of: Option<u64>) -> Result<(u64, Vec<DocumentRow>), RestFailure> {
        let documents = self.open(as_of).await?;
        let types = TableSchema::of(documents.collection());
        let revision = documents.at().revision;
        let RowSelection { conditions, order, limit, offset, .. } = &self.query.rows;
        let (limit, max) = (limit.unwrap_or(usize::MAX), self.state.limits().bulk_documents_max);
        let mut rows = Vec::new();
        if limit == 0 {
            return Ok((revision, rows));
        }
        let mut embedder = Embedder::new(self.state, self.caller, revision, &self.query);
        let joined = embedder.inner_join_filters(self.collection, &self.query.items, "").await?;
        let mut query = query(conditions, order.as_deref(), &types, joined)?;
        (query.as_of, query.offset) = (Some(revision), *offset);
        let mut bytes = 0;
        loop {
            // One more than may change tells that there are too many.
            query.limit = (limit.min(max + 1) - rows.len()).min(ROWS_MAX);
            let page = documents.page(&query, query_time(self.state)).await?;
            let page_bytes = page.items.iter().map(Bytes::len).sum::<usize>();
            bytes += page_bytes;
            rows.extend(page.items.into_iter().map(DocumentRow::new));
            if rows.len() > max || bytes > EMBEDDED_BYTES_MAX {
                let bound = if rows.len() > max {
                    format!("{max} rows")
                } else {
                    format!("{} MiB", EMBEDDED_BYTES_MAX >> 20)
                };
                let detail = format!("the filter matches more than {bound}: nothing was changed");
                let filter = query.filter.unwrap_or_default();
                return Err(self.too_large(&detail, &filter).into());
            }
            embedder.admit_rows(page_bytes).await?;
            if page.next_cursor.is_none() || rows.len() >= limit {
                return Ok((revision, rows));
            }
            (query.cursor, query.offset) = (page.next_cursor, 0);
        }
    }

    /// Refuses to change more at once than one command may, with the command that works in parts.
    fn too_large(&self, detail: &str, filter: &Filter) -> RestError {
        let quoted = |json: String| match json.len() <= ARGUMENT_BYTES_MAX {
            true => format!("'{}'", json.replace('\'', r"'\''")),
            false => "'…'".to_owned(),
        };
        let (name, filter) = (self.collection, quoted(filter.to_value().to_string()));
        let row = self.types.row_to_document(self.named(self.body.clone()));
        let command = match (self.action, set(&row)) {
            (AccessOperation::Update, Ok(patch)) => {
                let patch = quoted(patch.to_string());
                format!("aerodb update {name} --filter {filter} --patch {patch}")
            }
            _ => format!("aerodb delete {name} --filter {filter}"),
        };
        RestError::new(400, "54000", detail).hint(format!("to run it in batches, use: {command}"))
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

    async fn answer(
        &self,
        status: StatusCode,
        written: WrittenRows,
    ) -> Result<Response, RestFailure> {
        let (revision, count) = (written.revision, written.rows.len());
        if count == 0 && written.skipped.contains(&true) {
            self.check_single(0)?;
        }
        let (mut response, shown) = if self.returns_rows() {
            let status = if status == StatusCode::NO_CONTENT { StatusCode::OK } else { status };
            let shown = self.shown(status, written).await;
            if count > 0 { shown.map_err(RestFailure::after_write)? } else { shown? }
        } else {
            (status.into_response(), count)
        };
        let counted = (self.preferences.count != Default::default()).then_some(count as u64);
        let first = if self.is_paged_insert() { self.query.rows.offset } else { 0 };
        response.headers_mut().insert(header::CONTENT_RANGE, content_range(first, shown, counted));
        Ok(if revision > 0 { ReadRevision::revision(revision).add_to(response) } else { response })
    }

    /// Whether `order`, `offset` and `limit` apply to the returned rows instead of the written
    /// ones.
    fn is_paged_insert(&self) -> bool {
        self.action == AccessOperation::Insert
            && self.returns_rows()
            && !has_aggregates(&self.query.items)
    }

    /// The response with the selected columns and embedded rows as they were after the write, and
    /// its number of rows.
    async fn shown(
        &self,
        status: StatusCode,
        written: WrittenRows,
    ) -> Result<(Response, usize), RestFailure> {
        let WrittenRows { revision, mut rows, mut is_forgotten, .. } = written;
        if self.is_single() && rows.is_empty() {
            // It was written, and the caller may not read it.
            return Ok((response::typed(status, OBJECT_TYPE, "null"), 0));
        }
        if self.is_paged_insert() {
            rows = self.select_inserted(rows)?;
        }
        let items = &self.query.items;
        let mut embedder = Embedder::new(self.state, self.caller, revision, &self.query);
        embedder.left.add_other(rows.iter().map(DocumentRow::bytes).sum());
        if !is_forgotten && self.sql_embedding.is_none() {
            match embedder.embed(self.collection, &mut rows, items, "").await {
                Err(RestFailure::Problem(problem)) if problem.code() == Code::Compacted => {
                    is_forgotten = true;
                }
                embedded => embedded?,
            }
        }
        let mut count = rows.len();
        let text = if is_forgotten {
            let known = postgrest_query::items("id,_revision")?;
            embedder.write_array(rows, &known, &self.types).await?
        } else if let Some(embedding) = &self.sql_embedding {
            let columns = [SelectItem::Everything];
            let rows = embedder.write_array(rows, &columns, &self.types).await?.into_bytes();
            let mode = FreshnessMode::Session { min_revision: revision };
            Box::pin(embedding.run(self.state, self.caller, mode, &rows)).await?
        } else if has_aggregates(items) {
            let rows = rows.iter().map(DocumentRow::parsed);
            let rows = rows.map(|row| row.map(|row| self.types.document_to_row(row)));
            let rows: Vec<Value> = rows.collect::<Result<_, _>>()?;
            let groups = RowGroups::of_rows(rows.iter(), items).into_rows();
            count = groups.len();
            JsonText::from(array(&groups))
        } else {
            embedder.write_array(rows, items, &self.types).await?
        };
        let form = self.preferences.form;
        Ok((respond_with_rows(self.state, status, (text, count), form).await?, count))
    }
}

/// Refuses a body that no write can take, before parsing multiplies its size.
fn check_size(body: &[u8], action: AccessOperation, limits: &Limits) -> Result<(), Problem> {
    if action == AccessOperation::Insert && body.trim_ascii_start().starts_with(b"[") {
        return Ok(prepare::check_document_count(body, limits.bulk_documents_max)?);
    }
    // Each value takes at least one byte of a document.
    let max = limits.document_bytes_max;
    if body.len() > max && count_values(body) > max {
        let detail = format!("the row exceeds the document size limit of {max} bytes");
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
    let types = TableSchema::of(found);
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

fn too_many_affected() -> RestError {
    let message = "Query result exceeds max-affected preference constraint";
    RestError::new(400, "PGRST124", message)
}

fn read_only(query: &str, action: AccessOperation) -> RestFailure {
    RestError::new(405, "55000", format!("cannot {} rows of view \"{query}\"", action.name()))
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
    // PostgREST answers so, too, where it does not support a combination.
    Err(RestError::new(400, "PGRST127", "Feature not implemented")
        .details("Aggregates of written rows cannot be combined with embedded collections")
        .hint("run the write first, then a separate query"))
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
