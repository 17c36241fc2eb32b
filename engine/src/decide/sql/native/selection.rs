//! Runs the query that selects the rows of a `/rest/v1` update or delete.

use aerodb_sql::{SqlResult, SqlSession, SqlStatement};

use crate::catalog::credential::AccessOperation;
use crate::decide::base::error::DecideError;
use crate::decide::sql::with_host;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::{PARSE_UNITS_PER_BYTE, trace_session};

impl OverlayWriter<'_> {
    /// Runs `query`, a `SELECT ... FOR UPDATE`, and returns the document IDs that it selects. If it
    /// reads too many rows, the leader retries the whole command on a worker thread.
    pub(in crate::decide) fn select_row_ids(
        &mut self,
        target: &TargetCollection,
        operation: AccessOperation,
        query: &str,
    ) -> Result<Vec<String>, DecideError> {
        let zone = self.find_request_zone()?;
        with_host(self, None, |schema, host, limits| {
            // `FOR UPDATE` normally applies the update policies. Use the delete policies instead if
            // the rows are about to be deleted.
            host.locked_for_delete = (operation == AccessOperation::Delete).then_some(target.id);
            let mut session = SqlSession::new(schema.catalog(), host, limits);
            session.set_zone(zone.unwrap_or_default());
            let ids = run_query(&mut session, query);
            trace_session(session.meter());
            // `with_host` charges the work units to the caller, even if the query has failed.
            (ids, session.meter().units())
        })
    }
}

fn run_query(session: &mut SqlSession<'_>, query: &str) -> SqlResult<Vec<String>> {
    session.meter().spend(query.len() * PARSE_UNITS_PER_BYTE as usize)?;
    let result = session.execute(&SqlStatement::parse(query)?, &[])?;
    Ok(result.rows.iter().flatten().map(ToString::to_string).collect())
}
