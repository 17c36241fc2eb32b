//! Relates the columns of a result to the catalog. Drivers look up their tables and types there, to
//! decode composite values and to report whether a column is nullable or generated.

use std::sync::Arc;

use aerodb_sql::value::wire::WireColumn;
use aerodb_sql::{RowType, SessionCommand, SqlResult};

use crate::statement::StatementAction;
use crate::{DatabaseSession, SessionStatement, StatementDescription};

/// The columns of a result, as this node's catalog binds them.
pub struct TracedColumns {
    /// The column types. Unlike those that the leader sends, their composite types can be looked up
    /// in the catalog.
    pub row_type: Arc<RowType>,
    /// The source table column of each result column. Empty if none is known.
    pub origins: Vec<Option<WireColumn>>,
}

impl DatabaseSession {
    /// Finds the table columns that `columns`, the result of `statement`, come from. In `SELECT id,
    /// id + 1 FROM t`, only the first column has an origin.
    pub async fn trace_columns(
        &mut self,
        statement: &SessionStatement,
        description: &StatementDescription,
        columns: &Arc<RowType>,
    ) -> SqlResult<TracedColumns> {
        if matches!(statement.action, StatementAction::Command(SessionCommand::Query(_))) {
            let view = self.view()?;
            let prepared = if let Some(prepared) = self.undescribed_read.take() {
                prepared
            } else {
                let StatementDescription { parameters, declared_parameters, .. } = description;
                self.prepare(&view, statement.text(), parameters, declared_parameters).await?
            };
            // The definitions may have changed since the statement was described or run.
            if let Ok(Some(row_type)) = prepared.describe()
                && row_type == *columns
            {
                let origins = prepared.identify_origins(&*view.open_system_catalog()?);
                return Ok(TracedColumns { row_type, origins });
            }
        }
        Ok(TracedColumns { row_type: columns.clone(), origins: Vec::new() })
    }
}
