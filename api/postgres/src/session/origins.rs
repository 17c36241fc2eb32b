//! Finds the table columns that a result copies. Drivers look them up in the catalog, to report
//! whether a column is nullable or generated, and to update result sets.

use aerodb_sql::wire::WireColumn;
use aerodb_sql::{RowType, SessionCommand, SqlResult, SqlType};

use super::statement::StatementAction;
use super::{DatabaseSession, SessionStatement};

impl DatabaseSession {
    /// The origins of `columns`, the result of `statement`. The list is empty if they are unknown.
    pub async fn identify_origins(
        &self,
        statement: &SessionStatement,
        parameters: &[SqlType],
        columns: &RowType,
    ) -> SqlResult<Vec<Option<WireColumn>>> {
        if !matches!(statement.action, StatementAction::Command(SessionCommand::Query(_))) {
            return Ok(Vec::new());
        }
        let view = self.view()?;
        let prepared = self.prepare(&view, statement.text(), parameters).await?;
        // The definitions may have changed since the statement was described or run.
        if !prepared.describe().is_ok_and(|current| current.as_deref() == Some(columns)) {
            return Ok(Vec::new());
        }
        Ok(prepared.identify_origins(&*view.open_system_catalog()?))
    }
}
