//! Continues portals whose query locks rows or has side effects. The leader suspends such a query,
//! and computes each row when the client fetches it.

use aerodb_api_session::TransactionStatus;
use aerodb_proto::SqlPortalFetch;
use aerodb_sql::SqlValue;

use super::ClientConnection;
use super::execution::{StatementInput, StatementResult};
use super::portals::{ClientPortal, PortalLifetime};
use super::sink::{RowDelivery, RowOutput};
use super::statements::ClientStatement;
use crate::wire::errors::{ConnectionError, ConnectionResult};

/// What the next fetch of a suspended portal needs.
pub(super) struct PortalSuspension {
    id: u64,
    fetch_count: u64,
    parameters: Vec<SqlValue>,
}

impl ClientPortal {
    fn runs_at_commit(&self) -> bool {
        self.lifetime == PortalLifetime::HeldAfterCommit && self.suspension.is_some()
    }
}

impl ClientConnection<'_> {
    /// Lets the leader suspend the query of `portal`, and returns the request for its first rows.
    pub(super) fn allow_suspension(
        &mut self,
        portal: &mut ClientPortal,
        parameters: &[SqlValue],
        row_count: u64,
    ) -> SqlPortalFetch {
        self.last_portal_id += 1;
        let parameters = parameters.to_vec();
        let suspension = PortalSuspension { id: self.last_portal_id, fetch_count: 0, parameters };
        self.build_fetch(portal.suspension.insert(suspension), row_count)
    }

    fn build_fetch(&self, suspension: &PortalSuspension, row_count: u64) -> SqlPortalFetch {
        let others = self.portals.values().filter_map(|portal| portal.suspension.as_ref());
        let mut open_ids: Vec<_> = others.map(|it| it.id).chain([suspension.id]).collect();
        open_ids.sort_unstable();
        SqlPortalFetch { id: suspension.id, number: suspension.fetch_count, row_count, open_ids }
    }

    /// Begins a later fetch from `portal`. If that is suspended, computes its next `row_count`
    /// rows, which must all be read before the next call.
    pub(super) async fn resume_portal(
        &mut self,
        portal: &mut ClientPortal,
        row_count: u64,
    ) -> ConnectionResult<()> {
        if let Some(stream) = &mut portal.stream {
            self.session.begin_fetch(&mut stream.read, &self.cancel);
        }
        let Some(suspension) = &mut portal.suspension else { return Ok(()) };
        suspension.fetch_count += 1;
        let input = StatementInput {
            parameters: suspension.parameters.clone(),
            output: RowOutput::Packed,
            delivery: RowDelivery::Whole,
            is_last: false,
            rows_max: None,
            fetch: Some(self.build_fetch(suspension, row_count)),
        };
        let result = Box::pin(self.run_in_session(&portal.statement, input)).await;
        self.send_notices();
        portal.keep_result(result?, &mut self.session);
        Ok(())
    }

    /// Whether `statement` commits a transaction that has a suspended `WITH HOLD` cursor.
    pub(super) fn must_complete_cursors(&self, statement: &ClientStatement) -> bool {
        statement.source.as_ref().is_some_and(|source| source.is_commit())
            && self.session.status() == TransactionStatus::InBlock
            && self.portals.values().any(ClientPortal::runs_at_commit)
    }

    /// Computes the remaining rows of the `WITH HOLD` cursors, and runs the statement `commit`.
    pub(super) async fn commit_with_cursors(
        &mut self,
        commit: &ClientStatement,
        input: StatementInput,
    ) -> ConnectionResult<StatementResult> {
        let mut completed = Ok(());
        while completed.is_ok()
            && let Some((name, mut portal)) = self.take_held_cursor()
        {
            completed = self.resume_portal(&mut portal, u64::MAX).await;
            self.portals.insert(name, portal);
        }
        match completed {
            Ok(()) => self.run_in_session(commit, input).await,
            Err(error @ ConnectionError::Statement(_)) => {
                // In a failed transaction, `COMMIT` rolls back.
                self.session.fail();
                self.run_in_session(commit, input).await?;
                Err(error)
            }
            Err(error) => Err(error),
        }
    }

    fn take_held_cursor(&mut self) -> Option<(String, ClientPortal)> {
        self.portals.extract_if(|_, portal| portal.runs_at_commit()).next()
    }
}
