//! SQL's `DECLARE`, `FETCH`, `MOVE` and `CLOSE`. A cursor is a portal that opens when it is
//! declared.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::syntax::commands::protocol_commands::{
    CursorDeclaration, CursorFetch, FetchedRange,
};
use aerodb_sql::value::wire::WireFormat;
use aerodb_sql::{SqlError, SqlResult, SqlValue};

use super::ClientConnection;
use super::execution::{StatementInput, StatementResult};
use super::portals::{ClientPortal, PortalLifetime, report_missing};
use super::sink::{RowDelivery, RowOutput, SpoolingSink};
use super::statements::ClientStatement;
use crate::wire::errors::ConnectionResult;
use crate::wire::rows::FormatList;

impl ClientConnection<'_> {
    pub(super) async fn declare_cursor(
        &mut self,
        statement: &ClientStatement,
        cursor: &CursorDeclaration,
        input: StatementInput,
    ) -> ConnectionResult<()> {
        // The implicit transaction ends with this statement, which would close the cursor at once.
        if !cursor.is_holdable && input.is_last && !self.is_in_block() {
            let message = "DECLARE CURSOR can only be used in transaction blocks";
            return Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message).into());
        }
        let declared: Vec<_> =
            statement.parameters.iter().map(|it| Some(it.value_type.clone())).collect();
        let details = statement.description.as_ref().map(|it| it.declared_parameters.as_slice());
        let query = self
            .prepare_with_details(&cursor.query, &declared, details.unwrap_or_default())
            .await?;
        let mut portal = self.create_portal(&cursor.name, Arc::new(query), input.parameters)?;
        if cursor.is_holdable {
            portal.lifetime = PortalLifetime::HeldAfterCommit;
        }
        self.open_cursor(&mut portal).await?;
        if cursor.is_binary {
            portal.formats = FormatList::for_all(WireFormat::Binary);
        }
        let row = vec![
            ("statement", SqlValue::text(statement.text())),
            ("is_holdable", SqlValue::Bool(cursor.is_holdable)),
            ("is_binary", SqlValue::Bool(cursor.is_binary)),
            ("is_scrollable", SqlValue::Bool(false)),
            ("creation_time", self.now_value()),
        ];
        portal.memory.grow(statement.text().len())?;
        portal.listed = Some(self.entry.list_row("pg_cursors", &cursor.name, row));
        self.portals.insert(cursor.name.clone(), portal);
        Ok(())
    }

    /// Starts the portal's query, unless that has already happened.
    async fn open_cursor(&mut self, portal: &mut ClientPortal) -> ConnectionResult<()> {
        if portal.columns.is_none() {
            let message = "a cursor needs a statement that returns rows";
            return Err(SqlError::new(sqlstate::INVALID_CURSOR_DEFINITION, message).into());
        }
        if let Some(parameters) = portal.parameters.take() {
            // Only an explicit `COMMIT` computes the remaining rows of a held cursor.
            let can_suspend = portal.lifetime == PortalLifetime::Transaction || self.is_in_block();
            let fetch = can_suspend.then(|| self.allow_suspension(portal, &parameters, 0));
            // The errors of a held cursor must precede the commit.
            let delivery = match portal.lifetime {
                PortalLifetime::Transaction => RowDelivery::Streamed,
                PortalLifetime::HeldAfterCommit | PortalLifetime::Session => RowDelivery::Whole,
            };
            let input = StatementInput {
                parameters,
                output: RowOutput::Packed,
                delivery,
                is_last: false,
                rows_max: None,
                fetch,
            };
            let result = self.run_in_session(&portal.statement, input).await?;
            portal.keep_result(result, &mut self.session);
        }
        Ok(())
    }

    /// Runs `FETCH`, or `MOVE`, which skips the same rows without returning them.
    pub(super) async fn fetch_from_cursor(
        &mut self,
        fetch: &CursorFetch,
        output: RowOutput,
    ) -> ConnectionResult<StatementResult> {
        let missing = || report_missing("cursor", &fetch.name);
        let range =
            FetchedRange::new(fetch, self.portals.get(&fetch.name).ok_or_else(missing)?.position)?;
        // The portal is put back only on success, so a failed read closes the cursor.
        let mut portal = self.portals.remove(&fetch.name).ok_or_else(missing)?;
        self.open_cursor(&mut portal).await?;
        self.resume_portal(&mut portal, range.skipped.saturating_add(range.rows_max)).await?;
        self.skip_rows(&mut portal, range.skipped).await?;
        let result = if fetch.is_move {
            let count = self.skip_rows(&mut portal, range.rows_max).await?;
            StatementResult {
                tag: format!("MOVE {count}"),
                row_count: count,
                rows: SpoolingSink::new(&self.storage, output),
                stream: None,
            }
        } else {
            let rows = self.read_part(&mut portal, range.rows_max, output).await?;
            StatementResult {
                tag: format!("FETCH {}", rows.row_count),
                row_count: rows.row_count,
                rows,
                stream: None,
            }
        };
        self.portals.insert(fetch.name.clone(), portal);
        Ok(result)
    }

    /// `CLOSE`. Returns the command tag.
    pub(super) fn close_cursor(&mut self, name: Option<&str>) -> SqlResult<&'static str> {
        let Some(name) = name else {
            std::mem::take(&mut self.portals).into_values().for_each(ClientPortal::close);
            return Ok("CLOSE CURSOR ALL");
        };
        self.portals.remove(name).ok_or_else(|| report_missing("cursor", name))?.close();
        Ok("CLOSE CURSOR")
    }
}
