//! The response to a write, with the written rows if the request asks for them.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::json::Value;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};

use super::RowWrite;
use crate::aggregates::RowGroups;
use crate::csv_types::CsvTypes;
use crate::embed::Embedder;
use crate::error::RestFailure;
use crate::grouped_rows::array;
use crate::json_text::JsonText;
use crate::read::content_range;
use crate::row_formats::respond_with_rows;
use crate::rows::{DocumentRow, OBJECT_TYPE};
use crate::written_rows::WrittenRows;
use aerodb_api_core::postgrest_query::{self, SelectItem, has_aggregates};
use aerodb_api_core::state::FreshnessMode;
use aerodb_api_http::error::Code;
use aerodb_api_http::response::{self, ReadRevision};

impl RowWrite<'_> {
    pub(super) async fn answer(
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
        let WrittenRows { mut revision, mut rows, mut is_forgotten, .. } = written;
        if self.caller.is_bound_by_policies() {
            // A repeated request must not embed rows as they were at the first one.
            revision = revision.max(self.caller.arrival_revision());
        }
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
            let (text, shown) =
                Box::pin(embedding.run(self.state, self.caller, mode, &rows)).await?;
            count = shown;
            text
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
        let types = CsvTypes::of_relation(self.state, form, self.collection, items);
        Ok((respond_with_rows(self.state, status, (text, count), form, &types).await?, count))
    }
}
