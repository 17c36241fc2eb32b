//! Runs the query that selects the rows of a `/rest/v1` update or delete.

use aerodb_sql::{SqlResult, SqlSession, SqlStatement};

use crate::catalog::credential::AccessOperation;
use crate::decide::error::DecideError;
use crate::decide::sql::with_host;
use crate::decide::target::TargetCollection;
use crate::decide::writer::OverlayWriter;
use crate::query::sql::{PARSE_STEPS_PER_BYTE, trace_session};

impl OverlayWriter<'_> {
    /// The document IDs that `query` returns. Its `FOR UPDATE` applies the policies of `operation`.
    /// If it reads too many rows, the command is decided again as a detached run.
    pub(in crate::decide) fn select_row_ids(
        &mut self,
        target: &TargetCollection,
        operation: AccessOperation,
        query: &str,
    ) -> Result<Vec<String>, DecideError> {
        let zone = self.find_request_zone()?;
        with_host(self, None, |schema, host, limits| {
            host.locked_for_delete = (operation == AccessOperation::Delete).then_some(target.id);
            let mut session = SqlSession::new(schema.catalog(), host, limits);
            session.set_zone(zone.unwrap_or_default());
            let ids = run_query(&mut session, query);
            trace_session(session.meter());
            (ids, session.meter().steps())
        })
    }
}

fn run_query(session: &mut SqlSession<'_>, query: &str) -> SqlResult<Vec<String>> {
    session.meter().spend(query.len() * PARSE_STEPS_PER_BYTE as usize)?;
    let result = session.execute(&SqlStatement::parse(query)?, &[])?;
    Ok(result.rows.iter().flatten().map(ToString::to_string).collect())
}
