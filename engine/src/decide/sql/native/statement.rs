//! Groups the rows of a document API (*native*) request into a SQL statement, so that triggers fire
//! and keys are checked as they would be for SQL.
//!
//! The writer checks preconditions and builds its response between two rows, so the statement is
//! suspended there. A request is one statement, except that each operation of a transaction is one.

use aerodb_proto::Refusal;
use aerodb_sql::{OpenStatement, RowOperation, SqlMeter, SqlResult, SqlSession};

use crate::catalog::sql::SQL_ERROR;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::sql::host::{HostError, OverlayHost, RunningStatement};
use crate::decide::sql::keys::changes::DocumentVersion;
use crate::decide::sql::keys::constraints::ConstraintScope;
use crate::decide::sql::{WORK_UNITS_PER_SQL_UNIT, with_host};
use crate::decide::write::references::refuse_too_many;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::trace_session;
use crate::storage::state::record::DocumentRecord;

/// How many more rows triggers may read for each additional row of a request.
const READ_ROWS_PER_ROW: u64 = 320;
/// How many more rows triggers may write for each additional row of a request.
const WRITTEN_ROWS_PER_ROW: u64 = 64;

/// A suspended statement.
#[derive(Default)]
pub(super) struct NativeStatement {
    interpreter: OpenStatement,
    pub(super) host: RunningStatement,
}

impl NativeStatement {
    fn create() -> Box<Self> {
        let mut statement = Box::<Self>::default();
        statement.host.constraints.is_native = true;
        statement
    }

    /// Whether triggers or key checks remain for the end of the statement.
    fn has_work(&self) -> bool {
        self.interpreter.has_triggers() || self.host.constraints.has_unchecked_writes()
    }
}

fn raise_row_limits(meter: &mut SqlMeter, rows: u64) {
    meter.raise_row_limits(rows * READ_ROWS_PER_ROW, rows * WRITTEN_ROWS_PER_ROW);
}

impl OverlayHost<'_, '_> {
    /// Counts a row that a foreign key action writes against the request's row limit, and raises
    /// the work budget as for a row of the request itself.
    pub(in crate::decide::sql) fn admit_action_row(
        &mut self,
        collection: u32,
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let rows_max = self.writer.limits.bulk_documents_max;
        let overlay = &mut *self.writer.overlay;
        if !overlay.is_staged(collection, id) {
            // Both counts overestimate the request's rows, so refuse only if both reach the limit.
            // The first includes the writes of triggers, and the second repeated or undone writes.
            if overlay.staged_count() >= rows_max && overlay.sql.budget.rows >= rows_max as u64 {
                return Err(refuse_too_many(self.writer).into());
            }
            overlay.sql.native.cascaded_count += 1;
        }
        let budget = &mut overlay.sql.budget;
        let earlier_budget = budget.steps_max();
        budget.rows += 1;
        let ceiling = self.writer.meter.remaining() / WORK_UNITS_PER_SQL_UNIT;
        meter.raise_work_limit(budget.steps_max() - earlier_budget, ceiling);
        raise_row_limits(meter, 1);
        Ok(())
    }
}

impl OverlayWriter<'_> {
    /// Returns the request's statement, which is created on first use.
    pub(super) fn open_statement(&mut self) -> &mut NativeStatement {
        self.overlay.sql.native.statement.get_or_insert_with(NativeStatement::create)
    }

    /// Fires the statement triggers of a write by filter, which may match no row. Without `patch`,
    /// it is a delete.
    pub(in crate::decide) fn begin_filtered_write(
        &mut self,
        target: &TargetCollection,
        patch: Option<&DocumentPatch>,
    ) -> Result<(), DecideError> {
        if !target.may_run_sql {
            return Ok(());
        }
        let operation = if patch.is_some() { RowOperation::Update } else { RowOperation::Delete };
        let schema = self.overlay.catalog().sql().clone();
        let Some(table) = schema.table(target.id) else { return Ok(()) };
        let names = patch.map(DocumentPatch::list_fields);
        if !schema.has_triggers(target.id, operation) || names.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let assigned: Vec<_> =
            names.iter().flatten().filter_map(|it| table.find_column(it)).collect();
        self.resume_statement(|session, statement| {
            session.begin_rows(statement, &table.table, operation, &assigned)
        })
    }

    /// Records a deletion that has bypassed the interpreter, so that foreign keys are still
    /// enforced.
    pub(in crate::decide) fn record_deletion(
        &mut self,
        collection: u32,
        id: &str,
        old: DocumentRecord,
    ) {
        self.overlay.sql.budget.rows += 1;
        self.open_statement().host.constraints.write_count += 1;
        self.record_change(collection, Some(DocumentVersion::new(id, old)), None);
    }

    /// Records the documents of the statement's last write, which the writer has staged itself.
    pub(super) fn record_change(
        &mut self,
        collection: u32,
        old: Option<DocumentVersion>,
        new: Option<DocumentVersion>,
    ) {
        if let Some(mut statement) = self.overlay.sql.native.statement.take() {
            statement.host.constraints.add(self.overlay.catalog(), collection, old, new);
            self.overlay.sql.native.statement = Some(statement);
        }
    }

    /// Ends the statement of one operation in a transaction request, other than the last.
    pub(in crate::decide) fn end_operation(&mut self) -> Result<(), DecideError> {
        match &mut self.overlay.sql.native.statement {
            Some(statement) if statement.has_work() => {
                statement.host.constraints.scope = ConstraintScope::Operation;
                self.resume_statement(|session, statement| session.finish_rows(statement))
            }
            _ => Ok(()),
        }
    }

    /// Ends the request's last statement: enforces its keys and fires the remaining triggers.
    pub(in crate::decide) fn end_last_statement(&mut self) -> Result<(), DecideError> {
        // Policies can have sent notifications without any other SQL having run.
        if !self.overlay.sql.policy_messages.get_mut().is_empty() {
            self.resume_statement(|_, _| Ok(()))?;
        }
        let Some(statement) = &mut self.overlay.sql.native.statement else { return Ok(()) };
        // In a transaction request, the final key checks also revisit the earlier operations.
        statement.host.constraints.reopen_operations();
        if statement.has_work() {
            // The base limits cover the first row.
            let further_rows = statement.host.constraints.write_count.saturating_sub(1);
            self.resume_statement(|session, statement| {
                raise_row_limits(session.meter(), further_rows as u64);
                session.commit_rows(statement)
            })?;
        }
        self.overlay.sql.native.statement = None;
        Ok(())
    }

    /// Calls `run` in a new interpreter session whose host continues the statement.
    pub(super) fn resume_statement(
        &mut self,
        run: impl FnOnce(&mut SqlSession<'_>, &mut OpenStatement) -> SqlResult<()>,
    ) -> Result<(), DecideError> {
        let zone = self.find_request_zone()?;
        let state = &mut self.overlay.sql;
        let mut statement = state.native.statement.take().unwrap_or_else(NativeStatement::create);
        // Triggers on the auth service's writes run without a caller or its policies. In Supabase,
        // that service has its own database role.
        let is_auth_service = state.native.writes_user && statement.host.requested.is_none();
        let mut writer = OverlayWriter { overlay: &mut *self.overlay, ..*self };
        if is_auth_service {
            writer.principal = None;
            writer.guard = None;
        }

        // The host lasts only for this call, so the suspended state is swapped in and back out.
        let mut units = 0;
        let result = with_host(&mut writer, None, |schema, host, limits| {
            if let Err(error) = host.attempt(|host| host.stage_policy_messages()) {
                return (Err(error), 0);
            }
            std::mem::swap(&mut host.statement, &mut statement.host);
            let mut session = SqlSession::new(schema.catalog(), &mut *host, limits);
            if let Some(zone) = zone {
                session.set_zone(zone);
            }
            let result = run(&mut session, &mut statement.interpreter);
            trace_session(session.meter());
            units = session.meter().units();
            drop(session);
            std::mem::swap(&mut host.statement, &mut statement.host);
            (result, units)
        });

        let native = &mut self.overlay.sql.native;
        native.statement = Some(statement);
        native.has_run = true;
        native.units += units;
        result.map_err(|error| match error {
            // Report a conflict inside a trigger as a generic SQL error. Otherwise the calling
            // service would retry it, or mistake it for a conflict of its own write, such as a
            // duplicate email address.
            DecideError::Refused(refusal) if is_conflict(&refusal) => {
                DecideError::Refused(Refusal { code: SQL_ERROR.to_owned(), ..refusal })
            }
            other => other,
        })
    }
}

fn is_conflict(refusal: &Refusal) -> bool {
    refusal.sql.is_some()
        && ["already_exists", "unique_violation", "reference_violation", "conflict", "not_found"]
            .contains(&refusal.code.as_str())
}
