//! Updates and deletes of the rows that filters select.
//!
//! The leader selects and writes the rows of a SQL table in one command, so concurrent requests
//! never conflict. The documents of a collection are read first if the response or a range needs
//! them, and the write is retried if they have changed.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::bulk_write::Action;
use aerodb_proto::{ListedRows, RunSql};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{StatusCode, header};

use super::preparation::{find_rows_max, has_statement_triggers};
use super::{ROUNDS_MAX, RowWrite, set, too_many_affected};
use crate::embed::{Embedder, query, query_time};
use crate::embedding_budget::EMBEDDED_BYTES_MAX;
use crate::error::{RestError, RestFailure};
use crate::read::content_range;
use crate::request::{ROWS_MAX, RowSelection};
use crate::rows::DocumentRow;
use crate::sql_queries::{
    QueryBuilder, QueryRoute, check_readable, choose_route, render_empty_write,
};
use crate::written_rows::WrittenRows;
use aerodb_api_core::access::{BulkOutcome, BulkSelection, CallerWriter, WriteScope, WriteTarget};
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::ReadRevision;

/// Bytes of an argument in a command that an error names.
const ARGUMENT_BYTES_MAX: usize = 1_000;
/// Attempts of a large write that returns its rows, if other writes keep changing them.
const LARGE_ROUNDS_MAX: usize = 2;

impl<'a> RowWrite<'a> {
    /// Changes the rows that the filters select: by `all`, or, where they are wanted, each by the
    /// operation that `change` makes for it.
    pub(super) async fn selected(
        &self,
        all: Action,
        change: impl Fn(&DocumentRow) -> Value,
    ) -> Result<Response, RestFailure> {
        if !self.query.is_filtered {
            let name = if self.action == AccessOperation::Delete { "DELETE" } else { "UPDATE" };
            return Err(RestError::new(
                400,
                sqlstate::CARDINALITY_VIOLATION.as_str(),
                format!("{name} requires a WHERE clause: add a filter"),
            )
            .hint("`id=not.is.null` selects all rows")
            .into());
        }
        if let WriteScope::Nothing(revision) | WriteScope::Unread(revision) = self.scope {
            self.check(0)?;
            let revision = Box::pin(self.fire_statement_triggers()).await?.unwrap_or(revision);
            return self.answer(StatusCode::NO_CONTENT, WrittenRows::none(revision)).await;
        }
        let RowSelection { limit, offset, .. } = self.query.rows;
        // A bulk write takes a maximum of 0 as no maximum.
        let may_change_rows = self.preferences.affected_max != Some(0);
        let has_range = limit.is_some() || offset > 0;
        let is_whole = !has_range && self.assigned_id.is_none();
        let needs_query = has_range
            || self.query.rows.order.is_some()
            || self.query.choose_zone(&self.state.catalog()).is_some();
        let can_list = self.sql_key.is_some();
        if can_list && (needs_query || self.has_inexact_filter()) && self.has_sql_form() {
            let query = self.build_row_query().await?;
            return self.write_listed(all, query).await;
        }
        if !self.returns_rows() && is_whole && may_change_rows {
            return self.write_counted(all).await;
        }
        if can_list && !needs_query {
            return self.write_listed(all, String::new()).await;
        }
        self.read_and_write(change).await
    }

    /// Fires the statement triggers of a write that no policy allows for any row. Returns the
    /// revision after them, unless nothing had to run.
    async fn fire_statement_triggers(&self) -> Result<Option<u64>, RestFailure> {
        if !has_statement_triggers(self.state, self.collection) {
            return Ok(None);
        }
        let members = self.body.as_object().unwrap_or_default();
        let columns: Vec<&str> = match &self.query.columns {
            Some(named) => named.iter().map(String::as_str).collect(),
            None => members.iter().map(|(name, _)| name.as_str()).collect(),
        };
        let statement =
            render_empty_write(&self.state.catalog(), self.collection, self.action, &columns);
        let Some(statement) = statement else { return Ok(None) };
        let sql = RunSql {
            statements: vec![statement],
            settings: self.caller.request_settings.as_deref().cloned().unwrap_or_default(),
            is_generated: true,
            ..RunSql::default()
        };
        let idempotency = self.key.clone();
        let request = SqlRequest { mode: SqlMode::Writing, idempotency, ..SqlRequest::new(sql) };
        Ok(Some(run_sql(self.state, self.caller, request).await?.at.revision))
    }

    /// Whether the request means the same in SQL. It can use system fields or document operators.
    pub(super) fn has_sql_form(&self) -> bool {
        let route = choose_route(&self.state.catalog(), self.caller, self.collection, &self.query);
        self.sql_key.is_some() && route != QueryRoute::Documents
    }

    /// Whether a document filter could select other rows than SQL.
    fn has_inexact_filter(&self) -> bool {
        let catalog = self.state.catalog();
        let Some(collection) = catalog.get(self.collection) else { return false };
        let Some(table) = catalog.sql().table(collection.id) else { return false };
        self.query.rows.conditions.iter().any(|it| it.has_inexact_filter(&table.table.row_type))
    }

    /// The query with which the leader selects the rows.
    async fn build_row_query(&self) -> Result<String, RestFailure> {
        let rows_max = find_rows_max(self.state, self.caller);
        let (query, tables) = QueryBuilder::new(&self.state.catalog(), &self.query, self.caller)
            .build_for_row_ids(self.collection, rows_max)?;
        check_readable(self.state, self.caller, &tables).await?;
        Ok(query)
    }

    /// Changes the rows on the leader, which returns them. Without a `query`, it uses the filter.
    async fn write_listed(
        &self,
        mut action: Action,
        query: String,
    ) -> Result<Response, RestFailure> {
        if let Action::Patch(patch) = &mut action {
            self.add_assigned_id(patch)?;
        }
        let listed = ListedRows {
            query,
            is_read_back: self.returns_rows(),
            expects_one_row: self.is_single(),
            affected_rows_max: self.preferences.affected_max,
        };
        let done = self.submit_bulk(action, Some(listed)).await?;
        let written = self.complete_rows(WrittenRows::of(done.revision, done.rows)).await?;
        self.answer(StatusCode::NO_CONTENT, written).await
    }

    /// Changes the rows on the leader, which only counts them.
    async fn write_counted(&self, action: Action) -> Result<Response, RestFailure> {
        let done = self.submit_bulk(action, None).await?;
        let counted = (self.preferences.count != Default::default()).then_some(done.matched);
        let mut response = StatusCode::NO_CONTENT.into_response();
        response.headers_mut().insert(header::CONTENT_RANGE, content_range(0, 0, counted));
        Ok(ReadRevision::revision(done.revision).add_to(response))
    }

    async fn read_and_write(
        &self,
        change: impl Fn(&DocumentRow) -> Value,
    ) -> Result<Response, RestFailure> {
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
            let is_large = rows.len() > self.state.limits().bulk_documents_max;
            let rounds_max = if is_large { LARGE_ROUNDS_MAX } else { ROUNDS_MAX };
            match self.transact(operations, read).await {
                Err(RestFailure::Problem(problem))
                    if matches!(problem.code(), Code::Conflict | Code::NotFound)
                        && round < rounds_max => {}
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

    async fn build_filter(&self, target: &WriteTarget<'_>) -> Result<Filter, RestFailure> {
        let types = TableSchema::for_filters(
            &self.state.catalog(),
            target.collection(),
            Some(self.state.now_ms()),
        );
        let mut embedder = Embedder::new(self.state, self.caller, target.revision(), &self.query);
        let joined = embedder.inner_join_filters(self.collection, &self.query.items, "").await?;
        Ok(query(&self.query.rows.conditions, None, &types, joined)?.filter.unwrap_or_default())
    }

    async fn submit_bulk(
        &self,
        action: Action,
        listed: Option<ListedRows>,
    ) -> Result<BulkOutcome, RestFailure> {
        let has_query = listed.as_ref().is_some_and(|listed| !listed.query.is_empty());
        let target = self.open_target(None).await?;
        let filter = if has_query { Filter::default() } else { self.build_filter(&target).await? };
        let text = filter.to_value().to_bytes().into();
        let max_affected = self.preferences.affected_max.unwrap_or(0);
        let which = BulkSelection { filter, text, max_affected, part: None, listed };
        let writer = CallerWriter {
            state: self.state,
            caller: self.caller,
            key: self.key.clone(),
            minimal: which.listed.is_none(),
        };
        let done = writer.bulk(target, &which, action).await;
        done.map_err(|problem| match problem.code() {
            Code::TooManyAffected => too_many_affected().details(problem.detail()).into(),
            Code::TooLarge if has_query => {
                let refused = RestError::new(
                    400,
                    sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(),
                    problem.detail(),
                );
                refused.hint("narrow the filter, or add a limit").into()
            }
            Code::TooLarge => self.too_large(problem.detail(), &which.filter).into(),
            _ => problem.into(),
        })
    }

    /// Opens the table for this write, at the latest revision or at `as_of`.
    async fn open_target(&self, as_of: Option<u64>) -> Result<WriteTarget<'a>, Problem> {
        WriteTarget::open(self.state, self.caller, self.collection, self.action, as_of).await
    }

    /// The rows that the filters select, and the revision that they were read at.
    pub(super) async fn rows(
        &self,
        as_of: Option<u64>,
    ) -> Result<(u64, Vec<DocumentRow>), RestFailure> {
        let documents = self.open_target(as_of).await?.apply_policies(self.caller).await?;
        let types = TableSchema::for_filters(
            &self.state.catalog(),
            documents.collection(),
            Some(self.state.now_ms()),
        );
        let revision = documents.at().revision;
        let RowSelection { conditions, order, limit, offset, .. } = &self.query.rows;
        let (limit, max) = (limit.unwrap_or(usize::MAX), self.count_rows_max());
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
        let catalog = self.state.catalog();
        let mut references = catalog.iter().flat_map(|it| &it.indexes).flat_map(|it| &it.reference);
        let is_referenced = references.any(|it| it.collection == name);
        let command = match (self.action, set(&row)) {
            (AccessOperation::Update, Ok(patch)) => {
                let patch = quoted(patch.to_string());
                format!("aerodb update {name} --filter {filter} --patch {patch}")
            }
            _ if is_referenced => format!("aerodb delete {name} --filter {filter} --cascade"),
            _ => format!("aerodb delete {name} --filter {filter}"),
        };
        RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), detail)
            .hint(format!("to run it in batches, use: {command}"))
    }
}
