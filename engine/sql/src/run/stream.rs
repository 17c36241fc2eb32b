//! Sends the rows of a statement to a [`ResultSink`] as they are computed, so that a result of any
//! size needs only the memory of one batch of rows.

use std::sync::Arc;

use super::{QueryContext, QueryFrame};
use crate::base::SqlResult;
use crate::plan::BoundQuery;
use crate::plan::host::QueryResult;
use crate::run::SqlSession;
use crate::value::{RowType, SqlMeter, SqlValue};

/// Receives the result of a statement. Its methods may block, and their errors fail the statement.
/// A statement can still fail after it has sent rows.
pub trait ResultSink {
    /// Receives the columns before the first row. It is not called for a statement without a
    /// result, such as a write without `RETURNING`.
    fn begin_result(&mut self, row_type: &Arc<RowType>) -> SqlResult<()>;

    /// Receives a row, and returns whether it wants more. A write always runs to its end.
    fn push_row(&mut self, row: &[SqlValue], meter: &mut SqlMeter) -> SqlResult<bool>;

    /// Whether the sink only stores the rows that the statement would otherwise return. Portals and
    /// the connection's row limit then apply as they do without a sink.
    fn stores_result(&self) -> bool {
        false
    }
}

impl SqlSession<'_> {
    /// Computes the rows that the connection has requested.
    fn read_whole_result(
        &mut self,
        frame: &mut QueryFrame<'_>,
        query: &BoundQuery,
        store: Option<&mut dyn ResultSink>,
    ) -> SqlResult<QueryResult> {
        if let Some(fetch) = self.portal_fetch.take()
            && (fetch.number > 0 || query.has_effects || query.locks_rows)
        {
            return self.fetch_from_portal(frame, query, &fetch);
        }
        let rows_max = self.connection.and_then(|it| it.rows_max).unwrap_or(usize::MAX);
        let read = self.read_result(frame, query, rows_max, store)?;
        // PostgreSQL also runs a write to its end before it returns the first row.
        if let Some(connection) = &mut self.connection
            && !query.is_write
        {
            connection.last_writing_row = read.last_writing_row;
        }
        Ok(read.result)
    }

    /// Runs a top-level query. Its rows go to `sink` if there is one, and otherwise into the
    /// result.
    pub(crate) fn run_query_into(
        &mut self,
        context: &QueryContext<'_>,
        sink: Option<&mut dyn ResultSink>,
    ) -> SqlResult<QueryResult> {
        // A top-level statement has only one query.
        let query_id = 0;
        let sink = match sink {
            Some(sink) if !sink.stores_result() => sink,
            store => {
                return self.with_query(context, query_id, |session, query, frame| {
                    session.read_whole_result(frame, query, store)
                });
            }
        };
        self.with_query(context, query_id, |session, query, frame| {
            if query.returns_rows {
                sink.begin_result(&query.row_type)?;
            }
            let mut wants_more = query.returns_rows;
            let mut row = Vec::with_capacity(query.outputs.len());
            let mut row_count: u64 = 0;
            let earlier_effects = session.effect_count;
            let mut known_effects = earlier_effects;
            let mut last_effect_row: u64 = 0;
            session.drain_plan(frame, &query.plan, &mut |session, frame| {
                session.eval_into(frame, &query.outputs, &mut row)?;
                row_count += 1;
                if known_effects != session.effect_count {
                    known_effects = session.effect_count;
                    last_effect_row = row_count;
                }
                if wants_more {
                    session.meter.reserve(SqlValue::count_bytes(&row))?;
                    wants_more = sink.push_row(&row, &mut session.meter)?;
                }
                row.clear();
                // The sink can stop only a read. Other statements must finish for their effects.
                Ok(wants_more || query.is_write || !query.returns_rows)
            })?;
            if session.effect_count != earlier_effects
                && let Some(connection) = &mut session.connection
            {
                let last_row = if session.effect_count == known_effects {
                    // A buffered input has the effects of all its rows before the first one.
                    last_effect_row.max(known_effects - earlier_effects).min(row_count)
                } else {
                    row_count + 1
                };
                connection.last_writing_row = last_row as usize;
            }
            Ok(QueryResult { row_type: query.row_type.clone(), rows: Vec::new(), row_count })
        })
    }
}
